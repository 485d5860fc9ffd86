// Decides the *tentative* turns of a retry that release 1.9.0 or earlier has stored. Such a turn is a kept failure that
// the code may have caught. Later retries have none.
//
// Another step can fail beside the one that ends the run. The journal does not show whether the work that followed
// was a reaction to both failures, or the rest of a branch that caught its own. A retry finds out by running copies of
// the code on the kept turns, before the failed operation has a result. The copies perform no commands.
//
// Suppose that after `charge` failed, a parallel branch caught a failure of `notify` and completed `log`. Only the copy
// that receives the failure of `notify` reaches `log`, so the failure is kept and `notify` does not run again.
import type { JournalEntry, KeptTurn } from '../../core/formats/workflow-journal.js';
import type { Command } from '../execution/command.js';
import type { KeptTurns } from '../execution/retries/kept-turns.js';

/** A copy of an execution. */
export interface TrialRun {
  readonly commands: readonly Command[];
  readonly keptTurns: KeptTurns | undefined;
  /** @returns the commands whose errors the code threw or passed on in the entry's turn */
  apply(entry: JournalEntry): Promise<readonly Command[]>;
}

/** Whether the code needs a failure to reach kept work, and does not throw that failure again after the work. */
export async function isFailureHandled(turn: KeptTurn, copy: () => Promise<TrialRun>): Promise<boolean> {
  const withFailure = await copy();
  const issuedAtRethrow = await deliverKeptTurns(withFailure, turn);
  const withoutFailure = await copy();
  withoutFailure.keptTurns?.decide(turn, false);
  await deliverKeptTurns(withoutFailure, turn);
  const reached = new Set(withoutFailure.commands.map(({ place }) => place));
  return withFailure.commands.slice(issuedAtRethrow).some(({ place }) => place !== undefined && !reached.has(place));
}

/** @returns the number of commands when the code last passed on the error of `turn` and issued nothing, or else 0 */
async function deliverKeptTurns(run: TrialRun, turn: KeptTurn): Promise<number> {
  let issuedAtRethrow = 0;
  for (;;) {
    const entry = run.keptTurns?.nextEntry(0) ?? emptyResultOf(run.keptTurns?.current);
    if (entry === undefined) return issuedAtRethrow;
    const issued = run.commands.length;
    const thrown = await run.apply(entry);
    const isOwnTurn = run.keptTurns?.turn?.key === turn.key;
    if (!isOwnTurn && run.commands.length === issued && thrown.some(({ place }) => place === turn.place)) {
      issuedAtRethrow = issued;
    }
  }
}

/** Compensated work has no kept result, and a copy cannot run it, but the work after it may depend on the failure. */
function emptyResultOf(command: Command | undefined): JournalEntry | undefined {
  const isWork = command?.kind === 'step' || command?.kind === 'child';
  return isWork ? { kind: 'completed', at: command.at, atMs: 0 } : undefined;
}
