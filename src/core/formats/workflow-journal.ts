// The workflow journal: append-only, JSON-safe entries. Replaying the workflow method against it restores the state.
import { formatMarkerName } from '../base/released-texts.js';
import { truncateErrorText, errorLogFields } from '../outcome/failure-report.js';
import { redactText, type Redact } from '../outcome/redaction.js';
import { isError } from '../base/errors.js';
import { FORMAT_BY_FEATURE, UNMARKED_FORMAT, type JournalFeature } from './journal-features.js';
import type { RecordedMessage } from './recorded-outcome.js';

/**
 * Only `retry` reopens an ended workflow. `blocked` means that the code has a bug or does not match the journal; deploy
 * a fix to continue. `stuck` means that a step, a compensation or a rollback waits for an operator; the run's `error`
 * has the question and the commands.
 */
export type WorkflowStatus = 'running' | 'blocked' | 'stuck' | WorkflowEndStatus;
export type WorkflowEndStatus = 'completed' | 'failed' | 'cancelled' | 'terminated';

export const WORKFLOW_STATUSES = [
  'running',
  'blocked',
  'stuck',
  'completed',
  'failed',
  'cancelled',
  'terminated',
] as const satisfies readonly WorkflowStatus[];

/** Whether the run has passed its point of no return. */
export function hasIrreversibleWork(journal: readonly JournalEntry[]): boolean {
  return journal.some((entry) => 'hasIrreversibleWork' in entry);
}

export function hasEnded(status: WorkflowStatus): status is WorkflowEndStatus {
  return status !== 'running' && status !== 'blocked' && status !== 'stuck';
}

/**
 * The recorded operations of a workflow. The engine issues `compensate` if the workflow or a scope fails or is
 * cancelled.
 */
export type CommandKind = 'step' | 'compensate' | 'sleep' | 'signal' | 'child' | 'publish' | 'patched';

/** What `compensate` can say in place of a compensation. */
export type CompensationWord = 'impossible' | 'unnecessary';

/** An error as stored in a journal. */
export interface JournalError {
  readonly name: string;
  readonly message: string;
  readonly code?: string | undefined;
  readonly stack?: string | undefined;
  /** The error's own enumerable properties. */
  readonly fields?: Readonly<Record<string, unknown>> | undefined;
  readonly cause?: JournalError | undefined;
  /** Describes the item of `flow.map` whose step failed. */
  readonly item?: string | undefined;
}

/** The value of an attempt that returned after its timeout or its stop. */
export interface LateResult {
  readonly value?: unknown;
  /** As in the entry of a completed step. */
  readonly lostGetters?: Readonly<Record<string, readonly string[]>> | undefined;
  /** The value may describe the abort, so it does not prevent a rerun. */
  readonly isAborted?: true | undefined;
}

/** A step that may have had an effect which nothing undoes. */
export interface UnknownEffect {
  readonly step: string;
  readonly idempotencyKey: string;
  /** Set if the step belongs to a descendant. */
  readonly workflow?: { readonly name: string; readonly id: string } | undefined;
  /** How many more such steps that workflow has. */
  readonly otherCount?: number | undefined;
  /** The step has succeeded, but a stop had overtaken it, or it has since been declared `'impossible'` to undo. */
  readonly hasFinished?: true | undefined;
}

/** What a step or a child leaves behind that a later rollback cannot undo. Releases up to 1.9.0 do not record it. */
export interface LeftWork {
  /**
   * The child or a descendant has completed steps whose compensations can no longer run. It is also set beside
   * `hasIrreversibleWork`, so that a parent on release 2.0.0 asks an operator.
   */
  readonly hasCompensations?: true | undefined;
  /** The child or a descendant has completed a step with `compensate: 'impossible'`. */
  readonly hasIrreversibleWork?: true | undefined;
  readonly unknownEffect?: UnknownEffect | undefined;
  /** The latest finished step without `compensate` in the child of a saga. A stop may have been on its way by then. */
  readonly lastUndeclaredStep?: { readonly effect: UnknownEffect; readonly finishedMs: number } | undefined;
}

/** What a rollback asks an operator before it goes on. */
export interface RollbackQuestion {
  readonly kind: 'unknown-effect' | 'completed-child';
  /** The `at` of the step or child. */
  readonly about: number;
  readonly effect?: UnknownEffect | undefined;
  /** The `at` of each command whose error began the rollback, for a retry. */
  readonly causes?: readonly number[] | undefined;
}

/** One event in a workflow's history. Times are epoch milliseconds. `at` numbers the commands in call order. */
export type JournalEntry =
  /** The workflow issued a command. */
  | {
      readonly kind: 'command';
      readonly at: number;
      readonly command: CommandKind;
      readonly name: string;
      readonly atMs: number;
      /** When the sleep ends or the signal wait times out. */
      readonly dueMs?: number | undefined;
      /** The id of a child. */
      readonly child?: string | undefined;
      /**
       * Set if the command waits only for the start of a child, only for the result of a workflow, or for a condition.
       * `flow.callback` records `token` and `callback`, and `flow.collect` records `batch`.
       */
      readonly awaits?: 'start' | 'result' | 'condition' | 'token' | 'callback' | 'batch' | undefined;
      /** Set only on a format marker, whose `at` is -1. The following entries use this journal format. */
      readonly format?: number | undefined;
      /** A fact that belongs to no command. Set only on a format marker. */
      readonly note?: JournalNote | undefined;
      /** In a retry or fork, identifies the earlier command, signal or update that this one repeats. */
      readonly place?: number | undefined;
      /** In a retry, the idempotency key that the step had when an earlier run was terminated. */
      readonly keptKey?: KeptKey | undefined;
      /** The command has `onCancel: 'finish'`. Only the preview of a retry reads this. */
      readonly isCleanup?: true | undefined;
      /** The `compensate` of the step or child, if that was one of the two words. */
      readonly compensate?: CompensationWord | undefined;
      /** The step has `onCancel: 'rerun'`. */
      readonly rerunsOnCancel?: true | undefined;
      /** The step has no `onCancel`, and goes on after a stop because of its `compensate`. */
      readonly rerunsByDefault?: true | undefined;
      /** How many events the code had received. A format marker with a turn records the patch `name`. */
      readonly turn?: number | undefined;
      /** How the `patches` option of the definition listed this patch, if it has that option. */
      readonly declared?: 'current' | 'retired' | undefined;
      /** A hash of the child's input. */
      readonly inputHash?: string | undefined;
      /** Set on a format marker that records the workflow's input as `parsed`. */
      readonly isInput?: true | undefined;
      readonly parsed?: ParsedValue | undefined;
      /** For a compensation, the `at` of its step. The question about a completed child has it too. */
      readonly undoes?: number | undefined;
      /** Set on a `compensate` command that runs no code, and waits for an operator. */
      readonly question?: RollbackQuestion | undefined;
      /** Set on a compensation that a failed or cancelled scope runs. */
      readonly isScoped?: true | undefined;
      /** Set only on the first format marker, if the workflow had to pass its limits. */
      readonly admitted?: true | undefined;
      /** Set only on a format marker: the starts that joined this run, and whose handles therefore belong to it. */
      readonly startIds?: readonly string[] | undefined;
      /** Set only on the marker that releases 1.2.0 to 1.9.0 gave a run with start options. The engine never sees it. */
      readonly isFence?: true | undefined;
      /** Set only on a format marker: the name of a step that a cancellation kept from running. */
      readonly rejectedStep?: string | undefined;
      /** The same for any other operation, such as `publish to "ended"`. */
      readonly rejectedOperation?: string | undefined;
      /** Set only on a format marker: from this turn on, a stop lets work finish that release 1.2 would drop. */
      readonly settlesFromTurn?: number | undefined;
      /** The same for `sagaRules`. Earlier turns replay by the rules of release 1.9.0. */
      readonly sagaFromTurn?: number | undefined;
      /** The same for the rules that release 2.0.0 lacks; see `doubtRules`. */
      readonly doubtFromTurn?: number | undefined;
      /** Set only on a format marker of a retry or fork: the earlier run had passed its point of no return. */
      readonly hasIrreversibleWork?: true | undefined;
      /** Set only on a format marker before the first command; see `sendableKeys`. */
      readonly hasSendableKeys?: true | undefined;
      /** Set only on a format marker: the `at` of each child without `compensate` that a stop has begun to wait for. */
      readonly awaitedChildren?: readonly number[] | undefined;
      /** Set only on a format marker: the `at` of a command whose rejected value is corrected; see `withCorrections`. */
      readonly corrects?: number | undefined;
      /** Set only on a format marker: the `at` of a remote step whose timeout an outage has moved to `dueMs`. */
      readonly extendedStep?: number | undefined;
      /** Set only on a format marker. */
      readonly movedDeadline?: MovedDeadline | undefined;
      /** Set only on a format marker, which older workers may ignore. */
      readonly receipt?: StepReceipt | undefined;
      /** Set only on a format marker: the `at` of a stopped remote step that goes on, because it has a receipt. */
      readonly askingStep?: number | undefined;
      /** Set only on a format marker, which is stored with the first chunks of a step or turn. */
      readonly streamed?: StreamWriter | undefined;
      /** Set only on a format marker, which is stored with the outgoing messages that it lists. */
      readonly returnedMessages?: ReturnedMessages | undefined;
      /** Set only beside `returnedMessages`: those of the step's latest late result, which are not published yet. */
      readonly heldMessages?: readonly HeldMessage[] | undefined;
    }
  /**
   * A step attempt is starting. Its result is unknown until a later entry records it. `sent` marks a remote step, whose
   * request is sent with this entry.
   */
  | {
      readonly kind: 'attempt';
      readonly at: number;
      readonly attempt: number;
      readonly atMs: number;
      readonly sent?: true | undefined;
      /** When the request of a remote step expires. A deploy may change the step's timeout. */
      readonly expiresMs?: number | undefined;
      /** The request replaces one that its handler found expired, and outlives its own attempt. */
      readonly isRenewal?: true | undefined;
      /** Set if the attempt has a transaction. The effect store keeps the record of its commit at least until then. */
      readonly recordedUntilMs?: number | undefined;
    }
  /** An attempt failed and will be retried. If `spent`, it counts towards `maxDeliveries`. */
  | {
      readonly kind: 'attempt-failed';
      readonly at: number;
      readonly attempt: number;
      readonly atMs: number;
      readonly spent: boolean;
      /** The step returned `defer`, which is not a failure. `error` holds its reason. */
      readonly isDeferred?: true | undefined;
      /** The dependency of the workflow's `outage` rule that the error matches. */
      readonly dependency?: string | undefined;
      readonly nextMs: number;
      readonly error: JournalError;
      /** The result of an attempt that succeeded after its timeout. */
      readonly late?: LateResult | undefined;
      /** Replaces `late` after a stall, if the result must not prevent a rerun. */
      readonly doubtful?: { readonly value?: unknown } | undefined;
      /** The worker stored this result before the workflow's code received it, as during a pause. */
      readonly isUnseen?: true | undefined;
    }
  /** A command completed. An undefined `value` is omitted. `timedOut` means that the signal did not arrive. */
  | {
      readonly kind: 'completed';
      readonly at: number;
      readonly atMs: number;
      readonly value?: unknown;
      readonly parsed?: ParsedValue | undefined;
      readonly timedOut?: true | undefined;
      /** For a step of `flow.map` whose item is a string or a number, a hash of it. */
      readonly inputHash?: string | undefined;
      /** For a step of `flow.map` whose item is neither, the length of its list. */
      readonly itemCount?: number | undefined;
      /** A hash of such an item. */
      readonly objectHash?: string | undefined;
      /** The item must still have `objectHash` or `keyHash`. Release 2.0 let it change, as long as it did not move. */
      readonly isItemFixed?: true | undefined;
      /** A hash of the item's key, if its map has the `key` option. */
      readonly keyHash?: string | undefined;
      /** The names of the getters and other members that `value` lacks, by a hash of the field names of their object. */
      readonly lostGetters?: Readonly<Record<string, readonly string[]>> | undefined;
      /** The stored id of the signal. */
      readonly eventId?: string | undefined;
      /** The stored ids of the signals in a batch. */
      readonly eventIds?: readonly string[] | undefined;
      /** The command's scope had stopped it, or the timer had lost a race. */
      readonly isStopped?: true | undefined;
      /** In a retry or fork, identifies the earlier signal that this one repeats. */
      readonly place?: number | undefined;
      /** Set if the result was kept from an earlier run: when it was first recorded. */
      readonly keptMs?: number | undefined;
      /** An operator has done the work of this stuck compensation, or has undone the work that a question is about. */
      readonly isDoneByHand?: true | undefined;
      /** An operator has answered a question: the step had no effect. */
      readonly isFailedByHand?: true | undefined;
      /** See `LeftWork`. */
      readonly hasCompensations?: true | undefined;
      readonly hasIrreversibleWork?: true | undefined;
      readonly unknownEffect?: UnknownEffect | undefined;
      /** A fork copied the result from another workflow, so the fork does not compensate the step. */
      readonly shared?: true | undefined;
      /** The id of that workflow, if it could still compensate the step when it was forked. */
      readonly compensableBy?: string | undefined;
      /** The worker stored this result before the workflow's code received it, as during a pause. */
      readonly isUnseen?: true | undefined;
    }
  /** A command failed permanently. */
  | {
      readonly kind: 'failed';
      readonly at: number;
      readonly atMs: number;
      readonly error: JournalError;
      readonly late?: LateResult | undefined;
      readonly keptMs?: number | undefined;
      readonly isStopped?: true | undefined;
      /** The step's last heartbeat value, for a retry of the workflow. */
      readonly progress?: unknown;
      readonly checkpoint?: StreamCheckpoint | undefined;
      /** The step, its service or an operator has said that the step had no effect. */
      readonly isRefusal?: true | undefined;
      /** It was an operator. Only the timeline reads this. */
      readonly isFailedByHand?: true | undefined;
      /** See `LeftWork`. */
      readonly hasCompensations?: true | undefined;
      readonly hasIrreversibleWork?: true | undefined;
      readonly unknownEffect?: UnknownEffect | undefined;
      /** The command's message, request or input was not accepted, so the command has had no effect. */
      readonly isValueRejected?: true | undefined;
      /** The error is the cancellation of another workflow. */
      readonly isForeign?: true | undefined;
      /** The worker stored this result before the workflow's code received it, as during a pause. */
      readonly isUnseen?: true | undefined;
    }
  /** A cancellation reached the method. `timeoutMs` is set if the workflow's timeout caused it. */
  | {
      readonly kind: 'cancelled';
      readonly atMs: number;
      readonly timeoutMs?: number | undefined;
      /** Set if this grace period is over. The run then ends, whatever its code catches. */
      readonly graceMs?: number | undefined;
      /** A later cancellation or timeout rejects the waits of code that catches this one. */
      readonly isRepeatable?: true | undefined;
      /** The run was blocked, so whatever its code does after the last recorded command does not count. */
      readonly wasBlocked?: true | undefined;
      /** The position of the cancel event in the inbox. */
      readonly seq?: number | undefined;
    }
  /** A compensation failed permanently, a step holds the run or a rollback has a question, so the workflow is stuck. */
  | {
      readonly kind: 'stuck';
      readonly at: number;
      readonly atMs: number;
      readonly error: JournalError;
      readonly late?: LateResult | undefined;
    }
  /** An operator resumed the stuck workflow, which resets the attempts of the step or compensation. */
  | { readonly kind: 'resumed'; readonly atMs: number }
  | {
      readonly kind: 'ended';
      readonly atMs: number;
      readonly status: WorkflowEndStatus;
      readonly value?: unknown;
      readonly error?: JournalError | undefined;
      /** The `at` of each command whose error the method threw, directly or as a cause. */
      readonly causes?: readonly number[] | undefined;
      /** The run was blocked when it was terminated, so the code may not have finished its last turn. */
      readonly wasBlocked?: true | undefined;
      /** What a child has reported to its parent, in case the parent asks again. */
      readonly leftWork?: LeftWork | undefined;
      /** The `idReuse` option of the run's definition, for callers whose contract lacks it. */
      readonly idReuse?: 'never' | 'after-failure' | 'after-end' | undefined;
      /** The method may run again for the signals that `flow.collect` has not read, even without a start. */
      readonly collectsAgain?: true | undefined;
    };

/** The newest format that this release reads. */
export const JOURNAL_FORMAT_VERSION: number = Math.max(...Object.values(FORMAT_BY_FEATURE));

export type CommandEntry = Extract<JournalEntry, { kind: 'command' }>;

export type CommandAwaits = CommandEntry['awaits'];

/** A handler has begun this attempt of a remote step. */
export interface StepReceipt {
  readonly at: number;
  readonly attempt: number;
  /** Takes the receipt back, because the handler has reported a failure after the attempt's timeout. */
  readonly isAnswered?: true | undefined;
}

/** The messages of the step or compensation `at` that have gone to the outbox. */
export interface ReturnedMessages {
  readonly at: number;
  readonly published: readonly { readonly topic: string; readonly messageId: string }[];
}

export interface HeldMessage {
  readonly messageId: string;
  readonly message: RecordedMessage;
}

/** The step whose `at` is `step`, or else the workflow code in `turn`, has written to `stream`. */
export interface StreamWriter {
  readonly stream: string;
  readonly step?: number | undefined;
  readonly turn?: number | undefined;
}

/** The chunks that a step had written when it reported its progress. They stay if it continues from there. */
export interface StreamCheckpoint {
  /** The attempt whose reset precedes the chunks, or 0 if none does. */
  readonly resetBy: number;
  readonly count: number;
  /** Set if no chunk or reset follows them: the latest attempt for which that is known. */
  readonly isLatestIn?: number | undefined;
}

/** The chunks that one step or the workflow code of an earlier run has written to a stream. */
export interface EarlierChunks {
  readonly stream: string;
  /** The id, start and run under which they are stored. */
  readonly id: string;
  readonly start: string;
  readonly run: number;
  /** The `at` of the step in that run, and its place across retries. Absent for the workflow code. */
  readonly step?: number | undefined;
  readonly place?: number | undefined;
  /** Set if the step failed after it had reported progress. */
  readonly checkpoint?: StreamCheckpoint | undefined;
}

/** The output of a schema. Since format 4, its absence means that the code received the value as it is stored. */
export interface ParsedValue {
  readonly value?: unknown;
  /** `value` has placeholders for class instances. */
  readonly hasInstances?: true | undefined;
  /** The paths at which the schema returned one of the application's constant objects. */
  readonly constants?: readonly (readonly string[])[] | undefined;
  /** The schema has yet to run. `value` is then the output of an earlier version's schema, if any. */
  readonly isUnrecorded?: true | undefined;
}

/** Proof that the schema of a version accepted a value when it arrived. */
export interface Acceptance {
  readonly version: number;
  readonly parsed?: ParsedValue | undefined;
}

/** The fields of an input that the contract of its sender has declared, such as `lines.price`. */
export interface DeclaredFields {
  /** The version of that contract. Another version may drop the fields. */
  readonly version: number;
  readonly paths: readonly string[];
}

export type JournalNote =
  | RunOrigin
  | UpdateRequest
  | HandledSignal
  /** A scope was cancelled. Only timelines and traces use this note. */
  | { readonly kind: 'scope'; readonly name: string; readonly outcome: 'cancelled' | 'timed out' }
  | { readonly kind: 'answers'; readonly answers: readonly UpdateAnswer[]; readonly isCarried?: true | undefined }
  /**
   * With `at`, that remote step has timed out for good, and waits for a late result to compensate. Without it, the
   * worker has warned that the code runs long after a deadline.
   */
  | { readonly kind: 'overdue'; readonly subject: string; readonly at?: number | undefined }
  /** All search attributes, after a change. */
  | { readonly kind: 'attributes'; readonly attributes: Readonly<Record<string, string>> }
  /** The signals that were left in the inbox when the workflow ended. A retry receives them. */
  | { readonly kind: 'unread'; readonly signals: readonly UnreadSignal[] }
  /** A retry or fork took another path than its origin, so the next results are skipped. */
  | { readonly kind: 'new-path' };

export interface UnreadSignal {
  readonly kind: 'signal';
  readonly eventId: string;
  readonly name: string;
  readonly payload?: unknown;
  readonly accepted?: readonly Acceptance[] | undefined;
  /** Its sender does not care whether the run reads it. */
  readonly isOptional?: true | undefined;
  /** As in `WorkflowEvent`. The journal never has it. */
  readonly triggerCopy?: unknown;
  /** The start that came with the signal, if the workflow's id can be reused. */
  readonly start?: SignalWithStartRequest | undefined;
  /** The position of such a signal in the inbox. */
  readonly seq?: number | undefined;
}

/** The options of a start that stay with its run. */
export interface RunStartOptions {
  /** The code does not run before this time, in epoch milliseconds. */
  readonly startAtMs?: number | undefined;
  /** Replaces the `timeoutMs` of the definition. */
  readonly timeoutMs?: number | undefined;
}

export interface SignalWithStartRequest extends RunStartOptions {
  /** The start has cancelled the run, and goes before other starts that wait for its end. */
  readonly replaces?: true | undefined;
  /** Set if the seed of the run derives from a trigger message. */
  readonly seed?: string | undefined;
  readonly version: number;
  readonly input?: unknown;
  readonly declaredFields?: DeclaredFields | undefined;
  readonly attributes: Readonly<Record<string, string>>;
}

/** A signal that was passed to its `flow.onSignal` handler. */
export interface HandledSignal {
  readonly kind: 'signal';
  /** Set if the engine sent it to a `flow.map`, because this item has given up its slot. `ordinal` counts the maps of that name. */
  readonly freedItem?: { readonly map: string; readonly ordinal: number; readonly index: number } | undefined;
  readonly eventId?: string | undefined;
  readonly name: string;
  readonly value?: unknown;
  readonly parsed?: ParsedValue | undefined;
  readonly keptMs?: number | undefined;
}

export interface UpdateRequest {
  readonly kind: 'update';
  readonly id: string;
  readonly name: string;
  readonly value?: unknown;
  readonly parsed?: ParsedValue | undefined;
  /** The validator has accepted the update, and does not run again. */
  readonly isValidated?: true | undefined;
  readonly keptMs?: number | undefined;
}

export interface UpdateAnswer {
  readonly id: string;
  readonly name: string;
  readonly atMs: number;
  readonly value?: unknown;
  readonly error?: JournalError | undefined;
  /** Validation failed, so the handler did not run. */
  readonly rejected?: true | undefined;
}

/** A command that a kept turn had issued. `place` identifies it across retries. */
export interface EarlierCommand extends PreviousRunCommand, Pick<CommandEntry, 'awaits' | 'child' | 'inputHash'> {
  /** The step or child was running when the earlier run failed. */
  readonly wasRunning?: true | undefined;
  /** The last heartbeat value of the failed step. */
  readonly progress?: unknown;
  /** The time to which a wake has moved the sleep. */
  readonly movedToMs?: number | undefined;
  readonly effects?: EarlierEffects | undefined;
  readonly keptKey?: KeptKey | undefined;
}

/**
 * The idempotency key of a step that may have had its effect in an earlier run. After a retry that went forward, a child
 * has the key of such a step inside it.
 */
export interface KeptKey {
  readonly key: string;
  /** The addresses of the remote requests that had this key. */
  readonly requests: readonly { readonly run: number; readonly at: number }[];
  /** One of them had a receipt, but no answer. */
  readonly hasBegun?: true | undefined;
}

/** The writes that a transactional step may have left in earlier runs, although it has no result to keep. */
export interface EarlierEffects {
  /** The latest comes first. */
  readonly transactions: readonly EarlierTransaction[];
  /** The result that stands if none of them has committed, because the step's compensation did not finish. */
  readonly result?: { readonly value?: unknown } | undefined;
}

export interface EarlierTransaction {
  /** The key of its record in the effect store. */
  readonly key: string;
  /** Set if the journal has no end for the attempt: when its record may expire. */
  readonly untilMs?: number | undefined;
  /** It belongs to the step's compensation. */
  readonly isUndo?: true | undefined;
  /** It belongs to the workflow that this one is a fork of. */
  readonly isShared?: true | undefined;
}

/** An event that the code of an earlier run received, and what the code did then. */
export interface KeptTurn {
  /** Identifies the turn across retries. */
  readonly key: number;
  /** The command that receives the event. Absent for the start of the method, and for the message of a handler. */
  readonly place?: number | undefined;
  readonly command?: CommandKind | undefined;
  readonly name?: string | undefined;
  /** A command with neither `result` nor `message` was compensated, and runs again. */
  readonly result?: Extract<JournalEntry, { kind: 'completed' | 'failed' }> | undefined;
  readonly message?: UpdateRequest | HandledSignal | undefined;
  /** The value of `flow.now()` after a command has run again. @default the time of its result */
  readonly keptMs?: number | undefined;
  readonly commands: readonly EarlierCommand[];
  readonly patches?: readonly string[] | undefined;
  /** The seed of the turn's random values. @default they are new */
  readonly seed?: string | undefined;
  /** Replaces `seed` in a turn from format 3 or earlier, whose values depend on the number of commands before it. */
  readonly counted?: { readonly commands?: number | undefined } | undefined;
  /** The code received a cancellation instead of the result. */
  readonly isStopped?: true | undefined;
  /** A scope compensated the step, and the result of that compensation is kept too. */
  readonly isUndone?: true | undefined;
  /** Written until release 1.9.0. The turn followed the failure, and may have depended on it. */
  readonly isAfterFailure?: true | undefined;
  /** Work of a run whose error led to no operation. It may have run in a `catch` or `finally` block. */
  readonly mayBeCleanup?: true | undefined;
  /** Set with `mayBeCleanup` if the step is marked as a cleanup. */
  readonly isCleanup?: true | undefined;
  /**
   * Written until release 1.9.0. The turn is a failure that did not end the run, and the code may have caught it. The
   * retry delivers it again if a trial replay needs it to reach kept work. Otherwise the operation runs again.
   */
  readonly isTentative?: true | undefined;
  /**
   * `flow.patched` returns true for a new patch in this turn. In other kept turns it returns false, so that the code
   * asks for the kept results again. If `reserve` completed and `charge` then failed, the turn that called `charge` is
   * open, and the turn that called `reserve` is not.
   */
  readonly isOpen?: true | undefined;
}

/** A command of an earlier run. `place` identifies it across retries. */
export interface PreviousRunCommand {
  readonly place: number;
  readonly command: CommandKind;
  readonly name: string;
}

export interface PreviousRunResult extends PreviousRunCommand {
  /** Absent if the step was compensated and runs again. */
  readonly entry?: Extract<JournalEntry, { kind: 'completed' | 'failed' }> | undefined;
  /** A scope compensated the step, and the result of that compensation is reused too. */
  readonly isUndone?: true | undefined;
}

/** The first note of a retry or fork: everything that the run takes from the earlier one. */
export interface RunOrigin extends ReleasedRetryPlan {
  readonly kind: 'origin';
  /** The id of the earlier workflow. It differs from the workflow's own id in a fork. */
  readonly id: string;
  readonly run: number;
  /** The run that the first of these retries repeated. The children of runs before it are not retried. */
  readonly firstRun?: number | undefined;
  /** The first value of `flow.now()`. Absent if nothing is kept. */
  readonly startedMs?: number | undefined;
  /** Since format 4. In their original order, so that parallel branches receive their own results. */
  readonly turns?: readonly KeptTurn[] | undefined;
  /** The patches of the earlier run that its definition declared. */
  readonly declaredPatches?: readonly Pick<CommandEntry, 'name' | 'declared'>[] | undefined;
  readonly chunks?: readonly EarlierChunks[] | undefined;
  /** The kept turns follow `doubtRules`. Otherwise they repeat as release 2.0.0 would have run them. */
  readonly hasDoubtRules?: true | undefined;
  /** Above every place in use. */
  readonly nextPlace: number;
  /** The number of leading turns or results that unchanged code is certain to request. */
  readonly certain: number;
  /** The seeds of the counted random values that are drawn before command `upTo`. The first match applies. */
  readonly seeds: readonly { readonly upTo: number; readonly seed: string }[];
}

/** What formats 2 and 3 record instead of turns. The lists are empty in later formats. */
export interface ReleasedRetryPlan {
  readonly results: readonly ((PreviousRunResult | UpdateRequest | HandledSignal) & {
    readonly issues: readonly number[];
  })[];
  /** The places of the commands before the first result. Each result likewise lists the commands that it caused. */
  readonly issues: readonly number[];
  readonly published: readonly PreviousRunCommand[];
  /** Children that failed or had no result. They are retried with their parent. */
  readonly children: readonly (PreviousRunCommand & { readonly id: string })[];
  /** Steps and children that were running at the point where the new run takes over. */
  readonly running?: readonly PreviousRunCommand[] | undefined;
  readonly patches: readonly string[];
}

/** Caps a record's list of waits, which is part of every write. */
export const MAX_REPORTED_WAITS = 100;

/** A list that has reached its cap may leave out commands that are open. */
export function mayOmitWaits(waits: readonly WorkflowWait[]): boolean {
  return waits.length >= MAX_REPORTED_WAITS;
}

/** A command that the workflow is waiting for. */
export interface WorkflowWait {
  readonly command: CommandKind;
  readonly name: string;
  /** Set on a `signal` command that waits for `flow.condition` or `flow.handlersFinished`, and reads no signal. */
  readonly isCondition?: true | undefined;
  /** Set on a `signal` command that belongs to `flow.callback`, and reads no signal. */
  readonly isCallback?: true | undefined;
  /** Set on a remote step whose handler has begun, if the run needs its result only to compensate it. */
  readonly isAwaitedForCompensation?: true | undefined;
  /** Set on a child that the run has cancelled. The run undoes nothing until that child has ended. */
  readonly isStoppedChild?: true | undefined;
  /**
   * When the wait expires or, for a step that waits for a retry, when its next attempt is due. Absent without such a
   * time.
   */
  readonly untilMs?: number | undefined;
  /** The latest heartbeat of a step. */
  readonly heartbeat?: StepHeartbeat | undefined;
  /** Set on a `sleep` command that ends a scope's timeout or grace period. Releases up to 2.0.0 do not set it. */
  readonly isScopeTimer?: true | undefined;
  /** Set if the workflow waits for its start time, which `name` describes. */
  readonly isStartDelay?: true | undefined;
  /** Set if the workflow is queued behind one of its limits, which `name` describes. */
  readonly limiter?: string | undefined;
  /** Set if the workflow waits for a worker of another release, which `name` describes. */
  readonly handover?: { readonly sinceMs: number } | undefined;
  /** Set on a step that is queued behind its `limit`, or runs within it. */
  readonly permit?: AwaitedPermit | undefined;
}

export interface AwaitedPermit {
  /** The name of the limit. */
  readonly limit: string;
  /** A hash of the key. Empty without one. */
  readonly key: string;
  readonly id: string;
  /** The step's command number. */
  readonly at: number;
  /** Absent while the step is queued. */
  readonly isRunning?: true | undefined;
}

export interface StepHeartbeat {
  /** The step's command number. */
  readonly at: number;
  readonly atMs: number;
  readonly progress?: unknown;
  readonly checkpoint?: StreamCheckpoint | undefined;
}

/**
 * A marker looks like a command that no code can issue. A worker that predates markers therefore blocks the workflow,
 * and reports the marker's name, instead of misreading the journal.
 */
export function createFormatVersionEntry(format: number, atMs: number): CommandEntry {
  return {
    kind: 'command',
    at: -1,
    command: 'patched',
    name: formatMarkerName(format),
    atMs,
    format,
  };
}

/** The deadline of a scope has moved, because a mistake in the code has delayed its work, or a caller has woken a sleep. */
export interface MovedDeadline {
  /** The number of the deadline's command. */
  readonly at: number;
  readonly dueMs: number;
  /** A child was still blocked, so `dueMs` is only the time of the next check. */
  readonly hasBlockedChild: boolean;
  readonly wake?: Wake | undefined;
}

/** A call of `workflows.wake` that has taken effect. */
export interface Wake {
  readonly atMs: number;
  /** When the sleep or the delay would have ended. */
  readonly fromMs: number;
  /** The time that the caller gave, if any. */
  readonly untilMs?: number | undefined;
  readonly eventId?: string | undefined;
}

/** Creates the marker that records the use of a feature. */
export function createMarker(
  feature: JournalFeature,
  atMs: number,
  fields?: Partial<Omit<CommandEntry, 'format'>>,
): CommandEntry {
  return { ...createFormatVersionEntry(FORMAT_BY_FEATURE[feature], atMs), ...fields };
}

/** Notes are stored on markers, so they do not affect the numbering of commands. */
export function createNoteEntry(note: JournalNote, atMs: number): CommandEntry {
  // An origin is the first entry of its run, and so determines the run's format.
  return createMarker(note.kind === 'origin' ? 'newRun' : 'note', atMs, { note });
}

export function createPatchEntry(
  name: string,
  turn: number,
  atMs: number,
  declared?: CommandEntry['declared'],
): CommandEntry {
  const feature = declared === 'current' ? 'declaredPatch' : 'patch';
  return createMarker(feature, atMs, { name, turn, ...(declared && { declared }) });
}

export function createInputEntry(parsed: ParsedValue | undefined, atMs: number): CommandEntry {
  return createMarker('parsedInput', atMs, { isInput: true, ...(parsed && { parsed }) });
}

/** False for format markers, which only look like commands. */
export function isCommandEntry(entry: JournalEntry): entry is CommandEntry & { readonly format?: undefined } {
  return entry.kind === 'command' && entry.format === undefined;
}

export function noteOf(entry: JournalEntry | undefined): JournalNote | undefined {
  return entry?.kind === 'command' ? entry.note : undefined;
}

export function readRunOrigin([first]: readonly JournalEntry[]): RunOrigin | undefined {
  const note = noteOf(first);
  return note?.kind === 'origin' ? note : undefined;
}

/** Returns undefined unless the entry is a format marker. */
export function readFormatVersion(entry: JournalEntry): number | undefined {
  return entry.kind === 'command' ? entry.format : undefined;
}

/** The format that a worker must read in order to replay the entry. */
export function formatOfEntry(entry: JournalEntry): number {
  return readFormatVersion(entry) ?? UNMARKED_FORMAT;
}

/** The format that a worker must read in order to replay the journal, if this release cannot read it. */
export function unreadableFormatOf(journal: readonly JournalEntry[]): number | undefined {
  const format = journal.reduce<number>((newest, entry) => Math.max(newest, formatOfEntry(entry)), UNMARKED_FORMAT);
  return format > JOURNAL_FORMAT_VERSION ? format : undefined;
}

/** Redacts and truncates an error. */
export function toRedactedJournalError(error: unknown, redact?: Redact): JournalError {
  const shown = (text: string): string => redactText(text, redact);
  if (!isError(error)) {
    return {
      name: 'Error',
      message: truncateErrorText(shown(`a value that is not an Error was thrown: ${String(error)}`)),
    };
  }
  const { name, message, code, stack } = errorLogFields(error, redact);
  return { name, message, ...(code !== undefined && { code }), stack };
}
