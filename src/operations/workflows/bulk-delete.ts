// Deletes the workflows that match a filter, and their children, which do not inherit attributes.
import { ignoreUnreadableData } from '../../core/records/workflow-codec.js';
import { WORKFLOW_STATUSES, hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../workflow/events/workflow-ids.js';
import { isChildOf } from '../../workflow/records/left-children.js';
import { performAction } from './actions.js';
import { MAX_SELECTED_WORKFLOWS, searchAll, skipReasonOf, type BulkFilter, type BulkResult } from './bulk-actions.js';
import { descendantForksOf } from './bulk-forks.js';
import type { WorkflowOperations, WorkflowSearch } from './workflow-operations.js';

type Target = Pick<WorkflowRecord, 'name' | 'id' | 'status' | 'createdMs' | 'parent'>;

export interface DeletionSelection {
  readonly workflows: readonly Target[];
  readonly hasMore: boolean;
  /** The children that the deletion cannot reach. */
  readonly warnings: readonly string[];
}

export async function selectForDeletion(
  operations: WorkflowOperations,
  filter: BulkFilter,
): Promise<DeletionSelection> {
  const selected = new Map<string, Target>();
  const add = ({ name, id, status, createdMs, parent }: WorkflowRecord): void =>
    void selected.set(workflowKeyString({ name, id }), { name, id, status, createdMs, parent });
  let hasMore = false;
  for await (const record of searchAll(operations, filter, statusesToDelete(filter))) {
    hasMore = selected.size === MAX_SELECTED_WORKFLOWS;
    if (hasMore) break;
    add(record);
  }
  const warnings: string[] = [];
  // The loop also visits the children that it adds.
  for (const parent of selected.values())
    for (const child of await childrenOf(operations, parent, warnings))
      if (!hasOtherValue(child, filter.attributes)) add(child);
  return { workflows: [...selected.values()], hasMore, warnings };
}

/** An erasure by attribute must report the unfinished workflows that it leaves. A cleanup by age ignores them. */
function statusesToDelete({ status, attributes }: BulkFilter): readonly BulkFilter['status'][] {
  return status === undefined && attributes === undefined ? WORKFLOW_STATUSES.filter(hasEnded) : [status];
}

/** For example, a referral starts a child for another customer. */
function hasOtherValue({ attributes }: WorkflowRecord, wanted: WorkflowSearch['attributes'] = {}): boolean {
  return Object.entries(wanted).some(([name, value]) => (attributes[name] ?? value) !== value);
}

/** Includes their forks, which have the same data but no parent. */
async function childrenOf(
  operations: WorkflowOperations,
  { name, id }: WorkflowKey,
  warnings: string[],
): Promise<WorkflowRecord[]> {
  const history = await operations.clientFor(name).history(name, id).catch(ignoreUnreadableData);
  if (history === undefined)
    warnings.push(`${describeKey({ name, id })} cannot be decoded, so its children are not known.`);
  const children: WorkflowRecord[] = [];
  for (const entry of history?.journal ?? []) {
    if (entry.kind !== 'command' || entry.child === undefined) continue;
    const key = { name: entry.name, id: entry.child };
    if (!operations.workflowNames.includes(key.name)) {
      warnings.push(`The child ${describeKey(key)} belongs to another service. Delete it there.`);
      continue;
    }
    const client = operations.clientFor(key.name);
    const child = await client.describeOrOutline(key.name, key.id);
    if (child === undefined || !isChildOf(child, { name, id })) continue;
    // Only the child leads to its forks, so it must outlast them as a parent does.
    const parent = child.parent && { ...child.parent, ...key, run: child.run };
    children.push(child, ...(await descendantForksOf(client, child)).map((fork) => ({ ...fork, parent })));
  }
  return children;
}

/**
 * A parent is deleted after its children, so that a repeat still finds those that remain.
 * @param onProgress receives the number of workflows that are done, and may throw to stop.
 */
export async function deleteWorkflows(
  operations: WorkflowOperations,
  targets: readonly Target[],
  onProgress: (done: number) => void,
): Promise<BulkResult> {
  const skipped: BulkResult['skipped'][number][] = [];
  const parentsOfSkipped = new Set<string>();
  for (const [index, target] of childrenFirst(targets).entries()) {
    const { name, id, parent } = target;
    const reason =
      parentsOfSkipped.has(workflowKeyString(target)) && hasEnded(target.status)
        ? `workflow ${describeKey(target)} is kept until its children are deleted`
        : await deleteOne(operations, target).catch((error: unknown) => skipReasonOf(target, error));
    if (reason !== undefined) skipped.push({ name, id, reason });
    if (reason !== undefined && parent !== undefined) parentsOfSkipped.add(workflowKeyString(parent));
    onProgress(index + 1);
  }
  return { completed: targets.length - skipped.length, skipped };
}

function childrenFirst(targets: readonly Target[]): Target[] {
  const unvisited = new Map(targets.map((target) => [workflowKeyString(target), target]));
  const withAncestors = (key: WorkflowKey | undefined): Target[] => {
    const target = key && unvisited.get(workflowKeyString(key));
    if (target === undefined) return [];
    unvisited.delete(workflowKeyString(target));
    return [...withAncestors(target.parent), target];
  };
  return targets.flatMap(withAncestors).toReversed();
}

/** @returns the reason if the workflow is kept */
async function deleteOne(
  operations: WorkflowOperations,
  { name, id, createdMs, parent }: Target,
): Promise<string | undefined> {
  if (parent !== undefined && operations.workflowNames.includes(parent.name)) {
    // The parent may still ask for the result, or start the child again.
    const record = await operations.clientFor(parent.name).describeOrOutline(parent.name, parent.id);
    if (record?.run === parent.run && !hasEnded(record.status))
      return `workflow ${describeKey({ name, id })} is kept until its parent ${describeKey(parent)} has ended`;
  }
  await performAction(operations.clientFor(name), { name, id, createdMs }, { kind: 'delete' });
  return undefined;
}
