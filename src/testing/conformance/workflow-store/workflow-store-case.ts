// The type of a workflow store conformance case, and shared fixtures.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import type {
  AcquiredWorkflow,
  NewWorkflow,
  WorkflowEvent,
  WorkflowKey,
  WorkflowStore,
  WorkflowWrite,
} from '../../../ports/workflow/workflow-store.js';
import type { CaseTitleFields } from '../case-titles.js';

/** @advanced */
export interface WorkflowStoreCase {
  /** A unique identifier that stays the same between releases. Use it to select or skip the case. */
  readonly title: string;
  /** The behaviour that the case checks. Use it as the test's name. */
  readonly description?: string | undefined;
  /**
   * Rejects if the store violates the contract.
   * @param store An open, empty store.
   */
  readonly run: (store: WorkflowStore) => Promise<void>;
}

/** A case as written in this folder. */
export type StoreCase = Omit<WorkflowStoreCase, 'title'> & CaseTitleFields;

export const WORKFLOW_KEY: WorkflowKey = { name: 'fulfil', id: 'A-1' };
export const NEW_WORKFLOW: NewWorkflow = {
  version: 1,
  input: { order: 'A-1' },
  seed: 'seed',
  attributes: { customer: 'ann' },
};
export const SIGNAL_RETENTION = { nowMs: 0, keepMs: 1_000 };
export const LEASE_REQUEST = { owner: 'one', nowMs: 0, leaseMs: 1_000 };

export function createSignalEvent(eventId: string, payload?: unknown): WorkflowEvent {
  return { eventId, kind: 'signal', name: 'packed', payload };
}

export function createStepJournalEntry(at: number): JournalEntry {
  return { kind: 'command', at, command: 'step', name: `step-${at}`, atMs: 0 };
}

/** Creates a write by the lease holder. Without `parts`, it changes only the version. */
export function createWorkflowWrite(
  { epoch, writeVersion }: Pick<AcquiredWorkflow, 'epoch' | 'writeVersion'>,
  parts: Partial<WorkflowWrite> = {},
): WorkflowWrite {
  const change = { status: 'running', waits: [] } as const;
  const none = { entries: [], consumed: [], outgoing: [] };
  return { epoch, expectedVersion: writeVersion, nowMs: 0, ...none, change, ...parts };
}

/** Creates a workflow and acquires its lease. */
export async function startAndAcquireLease(
  store: WorkflowStore,
  key: WorkflowKey = WORKFLOW_KEY,
  nowMs = 0,
): Promise<AcquiredWorkflow> {
  await store.start(key, NEW_WORKFLOW, nowMs);
  const acquired = await store.acquire(key, { ...LEASE_REQUEST, nowMs });
  if (acquired === undefined) throw new Error('could not acquire the lease of a newly created workflow');
  return acquired;
}
