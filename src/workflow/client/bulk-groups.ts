// Works on the workflows of a list or a bulk command in groups, so that their store calls share round trips and commits.
import { ignoreDamagedOrUnreadable } from '../../core/formats/damaged-data.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { MAX_GROUPED_READ_BYTES } from '../storage/runs/runs.js';

/** The PostgreSQL store puts this many calls in one statement. */
const GROUP_SIZE = 32;

type Act<Workflow, Result> = (workflow: Workflow) => Promise<Result>;
/** Whether a small workflow must not be worked on beside others. */
export type RunsAlone = (key: WorkflowKey) => Promise<boolean>;

export interface WorkflowSizes {
  /** The bytes that reading the whole workflow would load. */
  measure(key: WorkflowKey): Promise<number>;
}

/**
 * Yields the results of each group in the order of `workflows`. No call is running while the consumer has the results,
 * so it can stop there.
 * @throws the first error of a group, after yielding the results of its other calls
 */
export async function* mapInGroups<Workflow extends WorkflowKey, Result>(
  sizes: WorkflowSizes,
  workflows: Iterable<Workflow> | AsyncIterable<Workflow>,
  act: Act<Workflow, Result>,
  runsAlone?: RunsAlone,
): AsyncGenerator<readonly Result[]> {
  for await (const group of groupsOf(workflows, GROUP_SIZE)) {
    for (const part of await splitGroup(sizes, group, runsAlone)) {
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
 * A large workflow is a part of its own, because a group of them could fill the heap. So is one that the group repeats.
 * The parts keep their order, so that a queued run is cancelled before an older one frees its slot.
 */
async function splitGroup<Workflow extends WorkflowKey>(
  sizes: WorkflowSizes,
  group: readonly Workflow[],
  runsAlone: RunsAlone | undefined,
): Promise<readonly (readonly Workflow[])[]> {
  if (group.length === 1) return [group];
  const keys = group.map(workflowKeyString);
  const needsOwnPart = async (workflow: Workflow, index: number): Promise<boolean> => {
    if (keys.indexOf(workflowKeyString(workflow)) < index) return true;
    // The call itself reports a damaged workflow.
    const size = (await sizes.measure(workflow).catch(ignoreDamagedOrUnreadable)) ?? Infinity;
    return size > MAX_GROUPED_READ_BYTES || (await runsAlone?.(workflow)) === true;
  };
  const hasOwnPart = await Promise.all(group.map(needsOwnPart));
  const parts: Workflow[][] = [];
  const shared: Workflow[] = [];
  for (const [index, workflow] of group.entries()) {
    if (hasOwnPart[index] === true) parts.push(shared.splice(0), [workflow]);
    else shared.push(workflow);
  }
  return [...parts, shared].filter((part) => part.length > 0);
}
