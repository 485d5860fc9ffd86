// An operation requested by the workflow method. Each kind has a class in `commands`, which holds its state.
// That state comes only from the journal, so a replay sees the same state as the first run.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { Redact } from '../../core/outcome/redaction.js';
import type {
  AwaitedPermit,
  CommandAwaits,
  CommandEntry,
  CommandKind,
  CompensationWord,
  JournalError,
  KeptKey,
  WorkflowWait,
} from '../../core/formats/workflow-journal.js';
import type { AwaitedChildren } from './sagas/awaited-children.js';
import type { CancellationScope } from './cancellation-scope.js';
import type { ResolvedCompensation } from './command-specs.js';
import type { JournalFormat } from './journal-format.js';
import type { RuleAdoption } from '../old-formats/rule-adoption.js';
import type { StepDefaults } from './step-defaults.js';

/** What the commands of one run share. */
export interface CommandContext extends Pick<JournalFormat, 'has'> {
  readonly record: { readonly seed: string };
  readonly workflow: { readonly options: StepDefaults };
  readonly ruleAdoption: RuleAdoption;
  readonly sagaRule: RuleAdoption;
  readonly doubtRule: RuleAdoption;
  readonly awaitedChildren: AwaitedChildren;
  /** Whether a failure could undo something: the code has used `compensate`, or an ancestor has. */
  readonly isSaga: boolean;
  /** Whether the run has passed its point of no return. */
  readonly hasIrreversibleWork: boolean;
  /** False once the run is ending. */
  readonly isMethodRunning: boolean;
  /** Also false while the code has yet to receive a cancellation. */
  readonly acceptsUpdates: boolean;
  /** Applied to errors before they are recorded. */
  readonly redact: Redact | undefined;
  idempotencyKeyOf(at: number): string;
}

/** A stop that is not the failure of another branch. */
export type OvertakingCause = 'cancellation' | 'timeout';

function ignore(): void {
  // The journal records the failure.
}

export abstract class Command {
  abstract readonly kind: CommandKind;
  readonly at: number;
  readonly name: string;
  readonly context: CommandContext;
  readonly promise: Promise<unknown>;
  /**
   * `withdrawn` means that the workflow no longer waits for the command. Change it only through the methods below. It has
   * no getter, because each turn reads it many times for every open command.
   */
  state: 'open' | 'settled' | 'withdrawn' = 'open';
  /** The journal's entry, once the command is recorded. */
  recorded: CommandEntry | undefined;
  /** The turn in which the method issued the command. */
  turn = 0;
  /** In a retry or fork, identifies the earlier command that this one repeats. */
  place: number | undefined;
  /** In a retry, the key of an attempt that may have had its effect before a termination. */
  keptKey: KeptKey | undefined;
  /** The innermost scope of the code that issued the command. */
  scope: CancellationScope | undefined;
  /** A signal or update handler issued the command. */
  isOfHandler = false;
  #stopReason: Error | undefined;
  #overtakenBy: OvertakingCause | undefined;
  #isAbandoned = false;
  #hasLostRace = false;
  #owesCancellation = false;
  #resolve!: (value: unknown) => void;
  #reject!: (error: Error) => void;

  constructor(at: number, name: string, context: CommandContext) {
    this.at = at;
    this.name = name;
    this.context = context;
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.promise.catch(ignore);
  }

  /** Its scope has stopped the command, which rejects with this error whatever its result is. */
  get stopReason(): Error | undefined {
    return this.#stopReason;
  }

  /** A cancellation or a timeout has stopped the command, and not the failure of another branch. */
  get isOvertaken(): boolean {
    return this.#overtakenBy !== undefined;
  }

  get isStoppedByTimeout(): boolean {
    return this.#overtakenBy === 'timeout';
  }

  /** The promise has rejected, but the command stays open until its result is recorded. */
  get isAbandoned(): boolean {
    return this.#isAbandoned;
  }

  /** `flow.race` has withdrawn the wait, which opens again if the code awaits it again. */
  get hasLostRace(): boolean {
    return this.#hasLostRace;
  }

  /** The command outlived a cancellation, which the code that awaits it must still receive. */
  get owesCancellation(): boolean {
    return this.#owesCancellation;
  }

  /** No option has asked for it, but the step or child outlives its stop, because the saga needs to know its end. */
  get isAwaitedBySaga(): boolean {
    return false;
  }

  /** Whether the command is withdrawn at the end of a grace period, although a cancellation would await it. */
  get endsWithGracePeriod(): boolean {
    return false;
  }

  /** Whether the code receives the workflow's cancellation in place of the command's end, whatever that is. */
  get endsAsCancelled(): boolean {
    return this.isAwaitedBySaga && this.owesCancellation && this.stopReason === undefined;
  }

  /** The fields of the command's journal entry that depend on its kind. */
  abstract entryFields(atMs: number): Partial<CommandEntry> | undefined;

  /** Returns the error that the code receives for a recorded failure. */
  abstract toFailure(error: JournalError): Error;

  /** When the method issued the command. */
  get issuedMs(): number {
    return this.recorded?.atMs ?? 0;
  }

  /** When a sleep ends, or a signal wait or remote step times out. */
  get dueMs(): number | undefined {
    return this.recorded?.dueMs;
  }

  /** Number of attempts started. */
  get attempts(): number {
    return 0;
  }

  /** Distinguishes calls that issue the same kind of command. */
  get awaits(): CommandAwaits {
    return undefined;
  }

  get compensate(): ResolvedCompensation | undefined {
    return undefined;
  }

  /** Set if `compensate` is `'impossible'` or `'unnecessary'`. */
  get word(): CompensationWord | undefined {
    return undefined;
  }

  /** The schema for a signal payload, or for the result of a remote step or child. */
  get resultSchema(): StandardSchemaV1 | undefined {
    return undefined;
  }

  /** Whether the command can be withdrawn without side effects. */
  get isWait(): boolean {
    return false;
  }

  /** Whether the command starts and finishes in spite of any cancellation. */
  get isCleanup(): boolean {
    return this.scope?.isWithinCleanup === true && this.stopReason === undefined;
  }

  /** Whether the command is a timer of a scope. */
  get isDeadline(): boolean {
    return false;
  }

  /** The first reason stays. @returns that reason */
  onScopeStopped(reason: Error): Error {
    return (this.#stopReason ??= reason);
  }

  /** The scope has taken back its timeout. */
  forgetStopReason(): void {
    this.#stopReason = undefined;
  }

  /** A timeout counts, whether it comes before or after a cancellation. */
  onOvertaken(cause: OvertakingCause): void {
    if (this.#overtakenBy !== 'timeout') this.#overtakenBy = cause;
  }

  oweCancellation(): void {
    this.#owesCancellation = true;
  }

  /** The run has passed its point of no return, so the cancellation came too late. */
  forgetCancellation(): void {
    this.#owesCancellation = false;
  }

  withdraw(): void {
    this.state = 'withdrawn';
  }

  loseRace(): void {
    this.state = 'withdrawn';
    this.#hasLostRace = true;
  }

  reopen(): void {
    this.state = 'open';
    this.#hasLostRace = false;
  }

  /** Closes the command, but leaves its promise pending until `reject` is called. */
  settleBeforeRejection(): void {
    this.state = 'settled';
  }

  resolve(value: unknown): void {
    this.state = 'settled';
    if (this.stopReason === undefined) this.#resolve(value);
    else this.#reject(this.stopReason);
  }

  abandon(error: Error): void {
    this.#isAbandoned = true;
    this.#reject(error);
  }

  reject(error: Error): void {
    this.state = 'settled';
    this.#reject(error);
  }
}

const KIND_LABELS: Readonly<Partial<Record<CommandKind, string>>> = {
  compensate: 'compensation of',
  patched: 'patch',
  publish: 'publish to',
};

/** Formats a command for messages, for example `step "charge"`. */
export function describeCommand({ kind, name }: { readonly kind: CommandKind; readonly name: string }): string {
  return `${KIND_LABELS[kind] ?? kind} ${JSON.stringify(name)}`;
}

const CALL_BY_AWAITS = {
  start: 'flow.startChild()',
  result: 'result()',
  condition: 'flow.condition()',
  token: 'flow.callback()',
  callback: 'flow.callback()',
  batch: 'flow.collect()',
} as const;

/** Names the call behind a child or signal command. */
export function describeCall(kind: CommandKind, awaits: CommandAwaits): string {
  return awaits === undefined ? `flow.${kind}()` : CALL_BY_AWAITS[awaits];
}

export type WaitFlags = Pick<WorkflowWait, 'isCondition' | 'isCallback'>;

/** Marks the `signal` commands that read no signal. */
export function waitFlagsOf(awaits: CommandAwaits): WaitFlags | undefined {
  if (awaits === 'condition') return { isCondition: true };
  return awaits === 'token' || awaits === 'callback' ? { isCallback: true } : undefined;
}

export function waitsForSignal({ command, isCondition, isCallback }: WorkflowWait): boolean {
  return command === 'signal' && isCondition !== true && isCallback !== true;
}

export function isQueuedStep(wait: WorkflowWait): wait is WorkflowWait & { readonly permit: AwaitedPermit } {
  return wait.permit !== undefined && wait.permit.isRunning !== true;
}

/** Formats a wait for messages, for example `condition "paid"`. */
export function describeWait(wait: WorkflowWait): string {
  const { command, name, isCondition, isCallback, limiter, isStartDelay } = wait;
  if (isQueuedStep(wait)) {
    return `the limit ${JSON.stringify(wait.permit.limit)} of ${describeCommand({ kind: command, name })}`;
  }
  if (wait.isAwaitedForCompensation === true) return `the reply to step ${JSON.stringify(name)}, to compensate it`;
  if (wait.isStoppedChild === true) return `child ${JSON.stringify(name)} to stop, before it undoes anything`;
  if (limiter !== undefined || isStartDelay === true) return name;
  if (isCallback === true) return `callback ${JSON.stringify(name)}`;
  return isCondition === true ? `condition ${JSON.stringify(name)}` : describeCommand({ kind: command, name });
}
