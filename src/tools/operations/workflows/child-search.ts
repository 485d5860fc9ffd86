// Finds the children of a workflow. Its journal names only those of the last run, and a store has no index by parent.
// The children of earlier runs are therefore found by listing all workflows, once for each type of parent.
import { isDamagedData } from '../../../core/formats/damaged-data.js';
import { ignoreUnreadableData } from '../../../core/formats/workflow-codec.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { isChildOf } from '../../../workflow/storage/events/left-children.js';
import { searchAll } from './bulk-selection.js';
import type { WorkflowOperations } from './workflow-operations.js';

export type History = Pick<WorkflowSnapshot, 'record' | 'journal'>;

export interface FoundChild {
  readonly record: WorkflowRecord;
  /** Whether the child of an earlier run was detached is not known. */
  readonly kind: 'attached' | 'detached' | 'earlier';
}

export interface FoundChildren {
  readonly children: readonly FoundChild[];
  /** The children whose type is not registered here. */
  readonly foreign: readonly WorkflowKey[];
}

type ChildrenByParentId = ReadonlyMap<string, readonly WorkflowKey[]>;

export class ChildSearch {
  readonly #operations: WorkflowOperations;
  readonly #listingByParentName: Map<string, Promise<ChildrenByParentId>> = new Map();

  constructor(operations: WorkflowOperations) {
    this.#operations = operations;
  }

  async childrenOf({ record: parent, journal }: History): Promise<FoundChildren> {
    const candidates = new Map<string, { readonly key: WorkflowKey; readonly kind: FoundChild['kind'] }>();
    for (const key of parent.run > 1 ? await this.#listedChildrenOf(parent) : []) {
      candidates.set(workflowKeyString(key), { key, kind: 'earlier' });
    }
    for (const entry of journal) {
      if (entry.kind !== 'command' || entry.child === undefined) continue;
      const key = { name: entry.name, id: entry.child };
      candidates.set(workflowKeyString(key), { key, kind: entry.awaits === 'start' ? 'detached' : 'attached' });
    }
    const children: FoundChild[] = [];
    const foreign: WorkflowKey[] = [];
    for (const { key, kind } of candidates.values()) {
      if (!this.#operations.workflowNames.includes(key.name)) {
        foreign.push(key);
        continue;
      }
      const record = await this.#operations.clientFor(key.name).describeOrOutline(key.name, key.id);
      if (record !== undefined && isChildOf(record, parent)) children.push({ record, kind });
    }
    return { children, foreign };
  }

  async #listedChildrenOf({ name, id }: WorkflowKey): Promise<readonly WorkflowKey[]> {
    const listing = this.#listingByParentName.getOrInsertComputed(name, () => this.#listChildren(name));
    return (await listing).get(id) ?? [];
  }

  async #listChildren(parentName: string): Promise<ChildrenByParentId> {
    const childrenByParentId = new Map<string, WorkflowKey[]>();
    for await (const { name, id, parent } of searchAll(this.#operations, {}, [undefined])) {
      if (parent?.name !== parentName) continue;
      const siblings = childrenByParentId.get(parent.id) ?? [];
      siblings.push({ name, id });
      childrenByParentId.set(parent.id, siblings);
    }
    return childrenByParentId;
  }
}

/** For the deletion of one workflow, which must also work if its history cannot be read. */
export async function describeLeftChildren(operations: WorkflowOperations, key: WorkflowKey): Promise<string[]> {
  const unknown = `The children of ${describeKey(key)} are not known, and any that it has are kept.`;
  try {
    const history = await operations.clientFor(key.name).history(key.name, key.id).catch(ignoreUnreadableData);
    if (history === undefined) return [unknown];
    const { children, foreign } = await new ChildSearch(operations).childrenOf(history);
    return [...children.map(({ record }) => record), ...foreign].map(
      (child) => `The child ${describeKey(child)} is kept. Delete it separately.`,
    );
  } catch (error) {
    if (!isDamagedData(error)) throw error;
    return [unknown];
  }
}
