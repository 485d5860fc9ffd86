// Works on the workflows of a bulk command in groups, so that their store calls share round trips and commits.
import { ignoreDamagedOrUnreadable } from '../../core/records/damaged-data.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { MAX_GROUPED_READ_BYTES } from '../../workflow/records/runs.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** The PostgreSQL store puts this many calls in one statement. */
export const GROUP_SIZE = 32;

type Act<Workflow, Result> = (workflow: Workflow) => Promise<Result>;

/**
 * Yields the results of each group in the order of `workflows`. No call is running while the consumer has the results,
 * so it can stop there.
 * @throws the first error of a group, after yielding the results of its other calls
 */
export async function* mapInGroups<Workflow extends WorkflowKey, Result>(
  operations: WorkflowOperations,
  workflows: Iterable<Workflow> | AsyncIterable<Workflow>,
  act: Act<Workflow, Result>,
  groupSize: number = GROUP_SIZE,
): AsyncGenerator<readonly Result[]> {
  for await (const group of groupsOf(workflows, groupSize)) {
    const outcomes = await settleGroup(operations, group, act);
    yield outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }
}

export async function* groupsOf<Item>(
  items: Iterable<Item> | AsyncIterable<Item>,
  size: number = GROUP_SIZE,
): AsyncGenerator<Item[]> {
  const group: Item[] = [];
  for await (const item of items) {
    group.push(item);
    if (group.length === size) yield group.splice(0);
  }
  if (group.length > 0) yield group;
}

/** Large workflows take turns, because a group of them could fill the heap. After a failure, those get no call. */
async function settleGroup<Workflow extends WorkflowKey, Result>(
  operations: WorkflowOperations,
  group: readonly Workflow[],
  act: Act<Workflow, Result>,
): Promise<readonly PromiseSettledResult<Result>[]> {
  if (group.length === 1) return Promise.allSettled(group.map(act));
  // The call itself reports a damaged workflow.
  const sizes = await Promise.all(group.map((each) => operations.measure(each).catch(ignoreDamagedOrUnreadable)));
  const members = group.map((workflow, index) => ({
    workflow,
    isSmall: (sizes[index] ?? Infinity) <= MAX_GROUPED_READ_BYTES,
  }));
  const calls = members.map(({ workflow, isSmall }) => (isSmall ? act(workflow) : undefined));
  let hasFailed = (await Promise.allSettled(calls.filter((call) => call !== undefined))).some(
    ({ status }) => status === 'rejected',
  );
  const outcomes: PromiseSettledResult<Result>[] = [];
  for (const [index, { workflow, isSmall }] of members.entries()) {
    if (hasFailed && !isSmall) continue;
    const [outcome] = await Promise.allSettled([calls[index] ?? act(workflow)]);
    hasFailed ||= outcome.status === 'rejected';
    outcomes.push(outcome);
  }
  return outcomes;
}
