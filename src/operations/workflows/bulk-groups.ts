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
    for (const part of await splitAtLarge(operations, group)) {
      const outcomes = await Promise.allSettled(part.map((workflow) => act(workflow)));
      yield outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    }
  }
}

async function* groupsOf<Item>(items: Iterable<Item> | AsyncIterable<Item>, size: number): AsyncGenerator<Item[]> {
  const group: Item[] = [];
  for await (const item of items) {
    group.push(item);
    if (group.length === size) yield group.splice(0);
  }
  if (group.length > 0) yield group;
}

/**
 * A large workflow is a part of its own, because a group of them could fill the heap. The parts keep their order, so
 * that a queued run is cancelled before an older one frees its slot.
 */
async function splitAtLarge<Workflow extends WorkflowKey>(
  operations: WorkflowOperations,
  group: readonly Workflow[],
): Promise<readonly (readonly Workflow[])[]> {
  if (group.length === 1) return [group];
  // The call itself reports a damaged workflow.
  const sizes = await Promise.all(group.map((each) => operations.measure(each).catch(ignoreDamagedOrUnreadable)));
  const parts: Workflow[][] = [];
  const small: Workflow[] = [];
  for (const [index, workflow] of group.entries()) {
    if ((sizes[index] ?? Infinity) <= MAX_GROUPED_READ_BYTES) small.push(workflow);
    else parts.push(small.splice(0), [workflow]);
  }
  return [...parts, small].filter((part) => part.length > 0);
}
