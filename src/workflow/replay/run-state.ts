// The life of a run: running -> closing -> (compensating) -> ended. Every way to end takes this path.
//
// running       The method has not returned, thrown or called `continueAsNew`.
// closing       The ending is decided. `commandActionOnRunClose` says what happens to each open command.
// compensating  Only after a failure or cancellation. Completed steps are undone, one at a time.
// ended         The activation writes the ending.
import type { Command } from './command.js';
import type { JournalFormat } from './journal-format.js';

export type RunEnding =
  | { readonly kind: 'completed'; readonly value: unknown }
  /** `causes` holds the numbers of the commands whose errors the method threw, directly or as a cause. */
  | { readonly kind: 'failed' | 'cancelled'; readonly error: unknown; readonly causes: readonly number[] }
  | { readonly kind: 'continued'; readonly input: unknown };

export type RunState =
  | { readonly phase: 'running'; readonly ending?: undefined }
  | { readonly phase: 'closing' | 'compensating' | 'ended'; readonly ending: RunEnding };

type ReplayRules = Pick<JournalFormat, 'has'>;

export function isFailure(ending: RunEnding | undefined): boolean {
  return ending?.kind === 'failed' || ending?.kind === 'cancelled';
}

/** Decides what a closing run does with an open command. `withdraw` also cancels a child, and `cancel` then awaits it. */
export function commandActionOnRunClose(
  command: Command,
  ending: RunEnding,
  rules: ReplayRules,
): 'await' | 'withdraw' | 'cancel' {
  // The cleanup code of a scope that has just lost a race must still run.
  if (command.scope?.hasUndeliveredCancellation === true && !isFailure(ending)) return 'await';
  if (command.isWait) return 'withdraw';
  if (!isFailure(ending)) return 'await';
  if (command.mayNeedChildCompensation) return 'cancel';
  const isIdleStep = command.kind === 'step' && !command.inDoubt && rules.has('failureStopsWork');
  return isIdleStep || command.kind === 'child' ? 'withdraw' : 'await';
}

/**
 * Decides what a cancelled or failed scope does with an open command. It awaits only a result that it may have to undo.
 * `abandon` rejects the promise, but keeps the command open until its result is recorded.
 * @param isReused the run that this one retries or forks was waiting for the command
 */
export function commandActionOnScopeStop(command: Command, isReused: boolean): 'await' | 'abandon' | 'reject' {
  const { kind, inDoubt, isSent, compensate, step } = command;
  const mayNeedUndo = compensate !== undefined || step?.rerunsOnCancel === true;
  if (mayNeedUndo && (inDoubt || isReused || command.hasStartedChild)) return 'await';
  return isReused || kind === 'publish' || (inDoubt && !isSent) ? 'abandon' : 'reject';
}

/** Whether the workflow code may still issue commands. */
export function acceptsCommands({ ending }: RunState, rules: ReplayRules): boolean {
  return !isFailure(ending) || !rules.has('failureStopsWork');
}

/** Whether a cancellation has anything left to stop. Compensations always run to their end. */
export function acceptsCancellation(state: RunState, rules: ReplayRules): boolean {
  if (state.phase !== 'closing') return state.phase === 'running';
  return state.ending.kind === 'completed' || rules.has('cancelsEveryBranch');
}
