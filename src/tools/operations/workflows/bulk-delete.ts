// Deletes the workflows that match a filter, and their children, which do not inherit attributes.
import { isDamagedData } from '../../../core/formats/damaged-data.js';
import { ignoreUnreadableData } from '../../../core/formats/workflow-codec.js';
import { WORKFLOW_STATUSES, hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { performAction } from './actions.js';
import { skipReasonOf, type BulkResult } from './bulk-actions.js';
import { MAX_SELECTED_WORKFLOWS, searchAll, type BulkFilter, type SelectionScope } from './bulk-selection.js';
import { descendantForksOf } from './bulk-forks.js';
import { ChildSearch, type History } from './child-search.js';
import type { WorkflowOperations, WorkflowSearch } from './workflow-operations.js';

interface Target extends Pick<WorkflowRecord, 'name' | 'id' | 'status' | 'createdMs' | 'parent'> {
  /** A damaged row hides its descendants. It is kept, because nothing else leads to them once the row is repaired. */
  readonly isDamaged?: true | undefined;
}

export interface DeletionSelection {
  readonly workflows: readonly Target[];
  readonly hasMore: boolean;
  /** The children and results that the deletion cannot reach, or cannot rule out. */
  readonly warnings: readonly string[];
  /** Names what the selection leaves out on purpose. */
  readonly spared: readonly string[];
}

interface Notes {
  readonly warnings: string[];
  readonly spared: string[];
}

/** What the members of one selection share. */
interface FamilySearch {
  readonly operations: WorkflowOperations;
  readonly filter: BulkFilter;
  readonly memo: ReadMemo;
  readonly childSearch: ChildSearch;
}

/** A match, or a descendant that is deleted with one. Matches may share descendants, and each is read only once. */
interface Member extends Notes {
  readonly children: Target[];
  readonly parents: Member[];
  /** Whether it or one of its descendants is damaged or has not ended. */
  isKept: boolean;
  isDamaged?: true;
}

/** The matches that must be kept have a limit of their own, so that they never keep a repeat from reaching the others. */
export async function selectForDeletion(
  operations: WorkflowOperations,
  filter: BulkFilter,
  { limit = MAX_SELECTED_WORKFLOWS, onProgress }: SelectionScope = {},
): Promise<DeletionSelection> {
  const matches = new Map<string, Target>();
  const members = new Map<string, Member>();
  const search: FamilySearch = { operations, filter, memo: new ReadMemo(), childSearch: new ChildSearch(operations) };
  const counts = { deletable: 0, kept: 0 };
  let hasMore = false;
  for await (const record of searchAll(operations, filter, statusesToDelete(filter), onProgress)) {
    hasMore = counts.deletable === limit;
    if (hasMore) break;
    const member = await readFamily(record, members, (parent, notes) => childrenOf(search, parent, notes));
    const isKept = member.isKept || (await hasUnfinishedParent(operations, record));
    counts[isKept ? 'kept' : 'deletable'] += 1;
    if (isKept && counts.kept > MAX_SELECTED_WORKFLOWS) continue;
    matches.set(workflowKeyString(record), toTarget(record));
  }
  const { workflows, warnings, spared } = withDescendants(matches, members);
  const unlisted = counts.kept - MAX_SELECTED_WORKFLOWS;
  if (unlisted > 0) {
    warnings.push(`${unlisted} more matches are kept until they, their parents and their children have ended.`);
  }
  return { workflows, hasMore, warnings, spared };
}

function withDescendants(
  matches: ReadonlyMap<string, Target>,
  members: ReadonlyMap<string, Member>,
): Notes & { readonly workflows: Target[] } {
  const targets = new Map(matches);
  const listed = new Set<Member>();
  for (const match of matches.keys()) {
    const family = [match];
    for (const key of family) {
      const member = members.get(key) as Member;
      if (listed.has(member)) continue;
      listed.add(member);
      // This may replace a match, because a fork has a parent only as a member of its original's family.
      for (const child of member.children) {
        targets.set(workflowKeyString(child), child);
        family.push(workflowKeyString(child));
      }
    }
  }
  const notes = (kind: keyof Notes): string[] => [...new Set([...listed].flatMap((member) => member[kind]))];
  const workflows = [...targets].map(([key, target]): Target =>
    members.get(key)?.isDamaged ? { ...target, isDamaged: true } : target,
  );
  return { workflows, warnings: notes('warnings'), spared: notes('spared') };
}

function toTarget({ name, id, status, createdMs, parent }: Target): Target {
  return { name, id, status, createdMs, parent };
}

/** Adds the match and its descendants to `members`. @returns the member of the match */
async function readFamily(
  match: Target,
  members: Map<string, Member>,
  readChildren: (parent: Target, notes: Notes) => Promise<readonly Target[]>,
): Promise<Member> {
  const unread: (readonly [Target, Member])[] = [];
  const memberOf = (target: Target): Member => {
    const known = members.get(workflowKeyString(target));
    if (known !== undefined) return known;
    const member = { children: [], parents: [], warnings: [], spared: [], isKept: !hasEnded(target.status) };
    members.set(workflowKeyString(target), member);
    unread.push([target, member]);
    return member;
  };
  const root = memberOf(match);
  // The loop also visits the children that it adds.
  for (const [target, parent] of unread) {
    const children = await readChildren(target, parent).catch((error: unknown) => {
      if (!isDamagedData(error)) throw error;
      parent.isDamaged = true;
      parent.warnings.push(`A damaged row hides the descendants of ${describeKey(target)}.`);
      markKept(parent);
      return [];
    });
    for (const child of children) {
      parent.children.push(toTarget(child));
      const member = memberOf(toTarget(child));
      member.parents.push(parent);
      if (member.isKept) markKept(parent);
    }
  }
  return root;
}

/** Also marks its ancestors. */
function markKept(first: Member): void {
  const line = [first];
  for (const member of line) {
    if (!member.isKept) line.push(...member.parents);
    member.isKept = true;
  }
}

/** An erasure by attribute must report the unfinished workflows that it leaves. A cleanup by age ignores them. */
function statusesToDelete({ status, attributes }: BulkFilter): readonly BulkFilter['status'][] {
  return status === undefined && attributes === undefined ? WORKFLOW_STATUSES.filter(hasEnded) : [status];
}

/** For example, a referral starts a child for another customer. */
function hasOtherValue({ attributes }: WorkflowRecord, wanted: WorkflowSearch['attributes'] = {}): boolean {
  return Object.entries(wanted).some(([name, value]) => (attributes[name] ?? value) !== value);
}

/** An erasure by attribute takes children of any age. An unfinished child keeps its parent instead. */
function isTooNew(
  { status, createdMs }: WorkflowRecord,
  { attributes, createdBeforeMs = Infinity }: BulkFilter,
): boolean {
  return attributes === undefined && hasEnded(status) && createdMs >= createdBeforeMs;
}

/** Includes their forks, which have the same data but no parent. */
async function childrenOf(
  { operations, filter, memo, childSearch }: FamilySearch,
  { name, id }: WorkflowKey,
  notes: Notes,
): Promise<WorkflowRecord[]> {
  const { warnings, spared } = notes;
  const history = await operations.clientFor(name).history(name, id).catch(ignoreUnreadableData);
  if (history === undefined) {
    warnings.push(`${describeKey({ name, id })} cannot be decoded, so its children are not known.`);
    return [];
  }
  noteTransactionalResults(history, filter, notes);
  const found = await childSearch.childrenOf(history);
  for (const key of found.foreign) {
    warnings.push(`The child ${describeKey(key)} belongs to another service. Delete it there.`);
  }
  const children: WorkflowRecord[] = [];
  for (const { record: child, kind } of found.children) {
    const key = { name: child.name, id: child.id };
    if (kind !== 'attached' && isTooNew(child, filter)) {
      spared.push(`The ${kind} child ${describeKey(key)} started after --until, and is kept.`);
      continue;
    }
    // Only the child leads to its forks, so it must outlast them as a parent does.
    const parent = child.parent && { ...child.parent, ...key, run: child.run };
    children.push(child);
    for (const fork of await descendantForksOf(operations.clientFor(key.name), child, memo)) {
      if (isTooNew(fork, filter)) spared.push(`The fork ${describeKey(fork)} started after --until, and is kept.`);
      else children.push({ ...fork, parent });
    }
  }
  return children.filter((child) => !hasOtherValue(child, filter.attributes));
}

/**
 * Only a step knows its effect store, so a command cannot reach the results in it. They expire by themselves, which is
 * enough for a cleanup by age, but not for an erasure by attribute.
 */
function noteTransactionalResults({ record, journal }: History, filter: BulkFilter, { warnings, spared }: Notes): void {
  const isErasure = filter.attributes !== undefined;
  const type = JSON.stringify(record.name);
  const left = 'stay in the idempotency table until they expire. The guide to personal data shows how to delete them.';
  if (journal.some((entry) => entry.kind === 'attempt' && entry.recordedUntilMs !== undefined)) {
    (isErasure ? warnings : spared).push(`The results of the transactional steps of ${type} ${left}`);
  } else if (isErasure && record.run > 1) {
    warnings.push(
      `The earlier runs of ${type} have no history. If they had transactional steps, their results ${left}`,
    );
  }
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
    const line: Target[] = [];
    for (let next = key; next !== undefined;) {
      const target = unvisited.get(workflowKeyString(next));
      unvisited.delete(workflowKeyString(next));
      if (target !== undefined) line.push(target);
      next = target?.parent;
    }
    return line.toReversed();
  };
  return targets.flatMap(withAncestors).toReversed();
}

/** Such a parent may still ask for the result, or start the child again. */
async function hasUnfinishedParent(
  operations: WorkflowOperations,
  { parent }: Pick<Target, 'parent'>,
): Promise<boolean> {
  if (parent === undefined || !operations.workflowNames.includes(parent.name)) return false;
  const record = await operations.clientFor(parent.name).describeOrOutline(parent.name, parent.id);
  return record?.run === parent.run && !hasEnded(record.status);
}

/** @returns the reason if the workflow is kept */
async function deleteOne(
  operations: WorkflowOperations,
  { name, id, createdMs, parent, isDamaged }: Target,
): Promise<string | undefined> {
  if (isDamaged) {
    return `workflow ${describeKey({ name, id })} is kept, because its descendants are not known; "pulsework workflows delete" deletes it without them`;
  }
  if (parent !== undefined && (await hasUnfinishedParent(operations, { parent }))) {
    return `workflow ${describeKey({ name, id })} is kept until its parent ${describeKey(parent)} has ended`;
  }
  await performAction(operations.clientFor(name), { name, id, createdMs }, { kind: 'delete' });
  return undefined;
}
