// The workflow's side of its limits, for one activation: requests permits and announces their return.
import type { JournalEntry, WorkflowWait } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import type { PlannedWorkflow } from '../define/planned-workflow.js';
import { createRecord, sendCommand } from '../events/controller-record.js';
import { itemsOfKind, type InboxItem } from '../events/inbox-item.js';
import {
  ARRIVALS_PREFIX,
  TYPE_LIMITER_ID,
  limiterKey,
  nextPermitRequest,
  sendPermitRequest,
  sendToLimiter,
  permitTicketOf,
  type ArrivalsState,
  type PermitRequest,
} from '../limits/limit-protocol.js';
import type { ActivationDependencies } from './activation-parts.js';

type Dependencies = Pick<ActivationDependencies, 'clock' | 'wake'>;

interface RetryingStore {
  withRetries<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T>;
}

export class Admission {
  readonly #record: WorkflowRecord;
  readonly #lease: RetryingStore;
  readonly #deps: Dependencies;
  /** The limiters that have granted a permit or may do so. */
  readonly #limiters: Set<string>;
  #wasQueued: boolean;

  /** Returns undefined for a workflow that has nothing to do with limits. */
  static createIfLimited(
    record: WorkflowRecord,
    inbox: readonly InboxItem[],
    workflow: PlannedWorkflow | undefined,
    lease: RetryingStore,
    parts: Dependencies,
  ): Admission | undefined {
    const limiters = itemsOfKind(inbox, 'permit').map(({ limiter }) => limiter);
    if (record.waits[0]?.limiter !== undefined) limiters.push(record.waits[0].limiter);
    if (limiters.length === 0 && workflow?.options.limits === undefined) return undefined;
    return new Admission(record, limiters, lease, parts);
  }

  private constructor(record: WorkflowRecord, limiters: readonly string[], lease: RetryingStore, deps: Dependencies) {
    this.#record = record;
    this.#limiters = new Set(limiters);
    this.#lease = lease;
    this.#deps = deps;
    // A crash can follow a request before the wait is stored.
    this.#wasQueued = record.waits.every(({ limiter }) => limiter !== undefined);
  }

  /** Requests the next missing permit. @returns what to wait for, why the workflow is blocked, or undefined if it may run */
  async requestPermit(
    workflow: PlannedWorkflow,
    inbox: readonly InboxItem[],
  ): Promise<WorkflowWait | Error | undefined> {
    const grants = itemsOfKind(inbox, 'permit');
    const request = await nextPermitRequest(workflow, this.#record, grants);
    if (request instanceof Error) return request;
    if (request !== undefined) return this.#enqueue(request, grants.length === 0);
    for (const { limiter, isTimed } of grants) {
      if (!isTimed || !this.#wasQueued) continue;
      await this.#sendToLimiter(limiter, 'begun');
      this.#wakeLimiter(limiter);
    }
    return undefined;
  }

  /** Records the admission in the journal's first entry, for the timeline. */
  markAdmitted(markers: readonly JournalEntry[]): readonly JournalEntry[] {
    return this.#record.run - (this.#record.runOffset ?? 0) > 1
      ? markers
      : markers.map((marker) => ({ ...marker, admitted: true }));
  }

  /** Call before the write that ends the workflow. */
  async beforeWorkflowEnd(): Promise<void> {
    for (const limiter of this.#limiters) await this.#sendToLimiter(limiter, 'ending');
  }

  /** Call after that write. @param late the items that arrived during the write */
  async afterWorkflowEnd(late: readonly InboxItem[]): Promise<void> {
    for (const { limiter } of itemsOfKind(late, 'permit')) {
      this.#limiters.add(limiter);
      await this.#sendToLimiter(limiter, 'ending');
    }
    for (const limiter of this.#limiters) this.#wakeLimiter(limiter);
  }

  async #enqueue(request: PermitRequest, isFirst: boolean): Promise<WorkflowWait> {
    const { limiter, key, ticket, id } = request;
    const name =
      limiter === TYPE_LIMITER_ID ? 'the limit of the workflow type' : `the limit of key ${JSON.stringify(key)}`;
    const wait = { command: 'signal', name, limiter } as const;
    this.#wasQueued = true;
    if (this.#limiters.has(limiter)) return wait;
    this.#limiters.add(limiter);
    const nowMs = this.#deps.clock.now();
    const arrivals = { name: ARRIVALS_PREFIX + this.#record.name, id: 'arrivals' };
    await this.#lease.withRetries('updating a workflow limiter', async (store) => {
      if (!isFirst) return sendPermitRequest(store, this.#record.name, request, nowMs);
      await createRecord(store, arrivals, { queuedBeforeMs: 0 } satisfies ArrivalsState, nowMs);
      await sendCommand(store, arrivals, `${ticket}/${id}`, request, nowMs);
    });
    if (isFirst) this.#deps.wake(arrivals, false);
    else this.#wakeLimiter(limiter);
    return wait;
  }

  #sendToLimiter(limiter: string, kind: 'begun' | 'ending'): Promise<void> {
    const { name, id } = this.#record;
    const command = { kind, id, ticket: permitTicketOf(this.#record), atMs: this.#deps.clock.now() };
    return this.#lease.withRetries('updating a workflow limiter', (store) =>
      sendToLimiter(store, limiterKey(name, limiter), command),
    );
  }

  #wakeLimiter(limiter: string): void {
    this.#deps.wake(limiterKey(this.#record.name, limiter), false);
  }
}
