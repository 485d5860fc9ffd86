// Tracks the work of a run that cannot be undone, and tells which rollbacks that work forbids or delays.
//
// A stop covers a scope or the whole workflow. Nothing that it covers is undone once any of that has passed the point of
// no return, or while any of it may still pass. A scope that fails by itself later still undoes its own steps.
import type { JournalEntry, RunOrigin } from '../../../core/formats/workflow-journal.js';
import { isCancellation, isTimeout } from '../../define/workflow-errors.js';
import type { CancellationScope } from '../cancellation-scope.js';
import type { Command, CommandContext } from '../command.js';
import { isChild } from '../commands/child.js';
import type { EarlierRun } from '../retries/earlier-run.js';

/** What a stop covers. */
export type StopExtent = CancellationScope | 'workflow';

type CommandFilter = (command: Command) => boolean;

export interface PointOfNoReturnHost extends Pick<CommandContext, 'doubtRule'> {
  readonly commands: readonly Command[];
  readonly open: readonly Command[];
  readonly origin: RunOrigin | undefined;
  readonly resultsFromEarlierRun: EarlierRun | undefined;
}

export class PointOfNoReturn {
  readonly #host: PointOfNoReturnHost;
  /** The steps and children whose work cannot be undone. */
  readonly #irreversible: Command[] = [];
  /** What waits until a command has ended. */
  readonly #waiting: { readonly undecided: Command; readonly resume: () => void }[] = [];
  #wasPassedByEarlierRun = false;

  constructor(host: PointOfNoReturnHost) {
    this.#host = host;
  }

  /** Call when the replay begins. */
  expect(journal: readonly JournalEntry[]): void {
    if (this.#host.origin === undefined) return;
    this.#wasPassedByEarlierRun = journal.some(
      (entry) => entry.kind === 'command' && entry.hasIrreversibleWork === true,
    );
  }

  isPassedIn(extent: StopExtent): boolean {
    if (extent === 'workflow' && this.#wasPassedByEarlierRun) return true;
    return this.#irreversible.some((command) => covers(extent, command));
  }

  /** Returns the open commands that may still pass. @param counts @default any step or child */
  findUndecidedIn(extent: StopExtent, counts: CommandFilter = () => true): readonly Command[] {
    const { origin, resultsFromEarlierRun } = this.#host;
    const repeatsEarlierRules = resultsFromEarlierRun?.isActive === true && origin?.hasDoubtRules !== true;
    if (repeatsEarlierRules || this.isPassedIn(extent)) return [];
    const undecided = this.#host.open.filter((each) => counts(each) && covers(extent, each) && mayPass(each));
    return undecided.length > 0 && this.#host.doubtRule.adopt() ? undecided : [];
  }

  /**
   * Calls `act` at once, or as soon as it is known whether any of the extents passes the point of no return.
   * @param counts selects the commands to wait for
   * @returns whether the call of `act` comes later
   */
  whenDecided(extents: readonly StopExtent[], act: (isPassed: boolean) => void, counts?: CommandFilter): boolean {
    const isPassed = extents.some((extent) => this.isPassedIn(extent));
    const [undecided] = isPassed ? [] : extents.flatMap((extent) => this.findUndecidedIn(extent, counts));
    if (undecided === undefined) act(isPassed);
    else this.#waiting.push({ undecided, resume: () => void this.whenDecided(extents, act, counts) });
    return undecided !== undefined;
  }

  /** Call at the end of a turn, before the scopes and the run act. Returns what must happen next, in a turn of its own. */
  nextAction(): (() => void) | undefined {
    if (this.#waiting.length === 0) return undefined;
    const index = this.#waiting.findIndex(({ undecided }) => undecided.state !== 'open' || undecided.isAbandoned);
    return index < 0 ? undefined : this.#waiting.splice(index, 1)[0]?.resume;
  }

  /** Call before the code receives the command's end. A stop that came meanwhile is too late. */
  pass(command: Command, hasCompleted: boolean): void {
    this.#irreversible.push(command);
    command.forgetCancellation();
    for (const each of this.#host.open) if (each.isAwaitedBySaga) each.forgetCancellation();
    if (hasCompleted) this.#forgetScopeTimeout(command);
  }

  /** A deadline that has stopped other work too cannot be taken back. */
  #forgetScopeTimeout(command: Command): void {
    const { stopReason, scope } = command;
    if (!isTimeout(stopReason)) return;
    const hasStoppedOthers = this.#host.commands.some((each) => each !== command && each.stopReason === stopReason);
    if (!hasStoppedOthers && scope?.forgetTimeout(stopReason) === true) command.forgetStopReason();
  }
}

/** @param error what the scope or one of its commands rejects with */
export function extentOfStop(scope: CancellationScope | undefined, error: unknown): StopExtent {
  if (scope === undefined || isCancellation(error)) return 'workflow';
  return scope.outermostStopped ?? scope;
}

function covers(extent: StopExtent, { scope }: Command): boolean {
  return extent === 'workflow' || extent.contains(scope);
}

/** A parent learns only at a child's end whether the child has passed its own point of no return. */
function mayPass(command: Command): boolean {
  if (command.isAbandoned) return false;
  return command.word === 'impossible' || (isChild(command) && command.isPartOfSaga && command.context.isSaga);
}
