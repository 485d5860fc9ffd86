// Lists the steps of a saga that do not say how they are compensated.
import { isStep } from '../../../../workflow/execution/commands/step.js';
import type { Execution } from '../../../../workflow/execution/execution.js';

/** Returns the quoted names of those that the runs have reached. The items of a map share a name. */
export function findUndeclaredSteps(executions: readonly Execution[]): readonly string[] {
  if (!executions.some(({ isSaga }) => isSaga)) return [];
  const steps = executions.flatMap(({ commands }) =>
    commands.filter(isStep).filter(({ isUndeclared }) => isUndeclared),
  );
  const names = steps.map(({ name, step: { mapRole } }) => (mapRole?.kind === 'item' ? mapRole.map.name : name));
  return [...new Set(names)].map((name) => JSON.stringify(name));
}
