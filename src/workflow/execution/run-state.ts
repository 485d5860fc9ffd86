// The life of a run: running -> closing -> (compensating) -> ended. Every way to end takes this path.
//
// running       The method has not returned, thrown or called `continueAsNew`.
// closing       The ending is decided. `actionOnRunClose` says what happens to each open command.
// compensating  Only after a failure or cancellation. Completed steps are undone, one at a time.
// ended         The activation writes the ending.
import type { JournalFormat } from './journal-format.js';

export type RunEnding =
  /** `isFailureOutcome` is set if the method returned `poison()` or the like, which its copy in `value` no longer shows. */
  | { readonly kind: 'completed'; readonly value: unknown; readonly isFailureOutcome?: true }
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

/** Whether the workflow code may still issue commands. */
export function acceptsCommands({ ending }: RunState, rules: ReplayRules): boolean {
  return !isFailure(ending) || !rules.has('failureStopsWork');
}

/** Whether a cancellation has anything left to stop. Compensations always run to their end. */
export function acceptsCancellation(state: RunState, rules: ReplayRules): boolean {
  if (state.phase !== 'closing') return state.phase === 'running';
  return state.ending.kind === 'completed' || rules.has('cancelsEveryBranch');
}
