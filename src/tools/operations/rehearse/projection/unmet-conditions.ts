// Finds the conditions that a completed run met, and that the same events no longer meet. An ordinary replay cannot show
// them, because it takes the result of a `flow.condition` from the history.
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Replayer } from '../base/replayer.js';
import { keysOfCommands, project, rewound } from './run-projection.js';

/** @param matching the number of commands in which the new code matches the history. @returns the conditions' names */
export async function findUnmetConditions(
  run: WorkflowSnapshot,
  matching: number,
  replayer: Replayer,
): Promise<string[]> {
  const recorded = run.journal.filter(isCommandEntry);
  const met = run.journal
    .filter((entry) => entry.kind === 'completed')
    .filter(({ at, value }) => recorded[at]?.awaits === 'condition' && value === true);
  // A projection does not repeat a cancellation.
  if (met.length === 0 || run.journal.some(({ kind }) => kind === 'cancelled')) return [];
  const positions = new Set(met.map(({ at }) => at));
  const { execution, voidFrom } = await project(replayer, rewound(run, Math.min(matching, ...positions)), {
    donor: run.journal.filter((entry) => entry.kind !== 'completed' || !positions.has(entry.at)),
    parsesAgain: false,
    stopsAtCondition: true,
  });
  if (voidFrom !== undefined || execution.ending !== undefined) return [];
  const metKeys = new Set(keysOfCommands(recorded).filter((_, at) => positions.has(at)));
  const issued = keysOfCommands(execution.commands);
  return execution.open.filter(({ at }) => metKeys.has(issued[at] ?? '')).map(({ name }) => name);
}
