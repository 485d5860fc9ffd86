// The workflow's side of its limits, for one activation: requests permits and announces their return.
import type { JournalEntry, WorkflowWait } from '../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { isLimited } from '../../define/limit-options.js';
import type { RunnableWorkflow } from '../../define/runnable-workflow.js';
import {
  WORKFLOW_TYPE_LIMITER_ID,
  awaitsAdmission,
  declaredLimitOf,
  definitionsOf,
  hasBegun,
  hasLiveLimits,
  limiterKey,
  needsOthersKeyFunction,
  nextPermitRequest,
  sendPermitRequest,
  sendToLimiter,
  startOrderKey,
  sendInStartOrder,
  type PermitRequest,
} from '../../limits/limit-protocol.js';
import { itemsOfKind, type InboxItem, type PermitGrant } from '../../storage/events/inbox-item.js';
import { heldPermits, roundOf, permitRunIdOf } from '../../storage/internal/permits.js';
import type { ReleasePresence } from '../../rollouts/release-presence.js';
import type { Lease } from './lease.js';

export interface LimiterClientDependencies {
  readonly clock: Clock;
  workflowFor(record: Pick<WorkflowRecord, 'name' | 'version'>): RunnableWorkflow | undefined;
  /** Returns the highest registered version, which new runs use. */
  newest(name: string): RunnableWorkflow | undefined;
  /** Undefined unless this worker registers the workflow type. */
  presenceOf(name: string): ReleasePresence | undefined;
  /** Queues a workflow or controller on this worker. */
  wake(key: WorkflowKey, terminates: boolean): void;
}

/** What to wait for, why the workflow is blocked, or that only another worker can request its permit. */
export type MissingPermit = WorkflowWait | Error | 'lacks key function';

export class LimiterClient {
  readonly #record: WorkflowRecord;
  readonly #lease: Pick<Lease, 'records'>;
  readonly #deps: LimiterClientDependencies;
  /** The limiters that have granted a permit or may do so. */
  readonly #limiterIds: Set<string>;
  #wasWaitingForPermit: boolean;

  /** Returns undefined for a workflow that has nothing to do with limits. */
  static createIfLimited(
    record: WorkflowRecord,
    inbox: readonly InboxItem[],
    workflow: RunnableWorkflow | undefined,
    lease: Pick<Lease, 'records'>,
    deps: LimiterClientDependencies,
  ): LimiterClient | undefined {
    const limiters = itemsOfKind(inbox, 'permit').map(({ limiter }) => limiter);
    if (record.waits[0]?.limiter !== undefined) limiters.push(record.waits[0].limiter);
    const limits = workflow && (workflow.options.limits ?? deps.newest(record.name)?.options.limits);
    const isLimitedElsewhere = workflow !== undefined && hasLiveLimits(definitionsOf(record, deps));
    if (limiters.length === 0 && limits === undefined && !isLimitedElsewhere) return undefined;
    return new LimiterClient(record, limiters, lease, deps);
  }

  private constructor(
    record: WorkflowRecord,
    limiterIds: readonly string[],
    lease: Pick<Lease, 'records'>,
    deps: LimiterClientDependencies,
  ) {
    this.#record = record;
    this.#limiterIds = new Set(limiterIds);
    this.#lease = lease;
    this.#deps = deps;
    // A crash can follow a request before the wait is stored.
    this.#wasWaitingForPermit = awaitsAdmission(record);
  }

  /** Requests the next missing permit. @returns undefined if the workflow may run */
  async requestPermit(workflow: RunnableWorkflow, inbox: readonly InboxItem[]): Promise<MissingPermit | undefined> {
    const grants = itemsOfKind(inbox, 'permit');
    const wait = this.#waitOfOtherRelease(workflow);
    if (wait !== undefined) {
      // The limiter decides when that release's limit ends.
      if (heldPermits(grants).length === 0 && wait.limiter !== WORKFLOW_TYPE_LIMITER_ID) return wait;
      await this.#deps.presenceOf(workflow.name)?.refresh();
    }
    const definitions = definitionsOf(this.#record, this.#deps);
    const mustQueue = roundOf(grants) !== undefined || !hasBegun(this.#record);
    if (mustQueue && needsOthersKeyFunction(definitions, grants)) return 'lacks key function';
    const request = await nextPermitRequest(definitions, this.#record, grants);
    if (request instanceof Error) return request;
    if (request !== undefined) {
      if (mustQueue) return this.#enqueuePermitRequest(request, grants);
      // The workflow began before the limit existed, so it counts but does not wait.
      await this.#sendRequest({ ...request, isRunning: true });
    }
    await this.#reportBeginning(grants);
    return undefined;
  }

  /** Records the admission in the journal's first entry, for the timeline. */
  flagEntriesAsAdmitted(markers: readonly JournalEntry[]): readonly JournalEntry[] {
    return this.#record.run - (this.#record.runOffset ?? 0) > 1
      ? markers
      : markers.map((marker) => ({ ...marker, admitted: true }));
  }

  /** Call before the write that ends the workflow. @param inbox may hold the permit of a limit that a deploy has added */
  async beforeWorkflowEnd(inbox: readonly InboxItem[] = []): Promise<void> {
    for (const { limiter } of itemsOfKind(inbox, 'permit')) this.#limiterIds.add(limiter);
    for (const limiter of this.#limiterIds) await this.#sendToLimiter(limiter, 'ending');
  }

  /** Call after that write. @param late the items that arrived during the write */
  async afterWorkflowEnd(late: readonly InboxItem[]): Promise<void> {
    for (const { limiter } of itemsOfKind(late, 'permit')) {
      this.#limiterIds.add(limiter);
      await this.#sendToLimiter(limiter, 'ending');
    }
    for (const limiter of this.#limiterIds) this.#wakeLimiter(limiter);
  }

  /** Returns the stored wait if it is for a limit that this worker's code lacks. */
  #waitOfOtherRelease(workflow: RunnableWorkflow): WorkflowWait | undefined {
    const [wait] = this.#record.waits;
    const newest = this.#deps.newest(workflow.name) ?? workflow;
    return wait?.limiter === undefined || isLimited(declaredLimitOf(newest, wait.limiter)) ? undefined : wait;
  }

  async #reportBeginning(grants: readonly PermitGrant[]): Promise<void> {
    for (const { limiter, isTimed } of heldPermits(grants)) {
      if (!isTimed || !this.#wasWaitingForPermit) continue;
      await this.#sendToLimiter(limiter, 'begun', roundOf(grants));
      this.#wakeLimiter(limiter);
    }
  }

  async #enqueuePermitRequest(request: PermitRequest, grants: readonly PermitGrant[]): Promise<WorkflowWait> {
    const { limiter, key, round } = request;
    const name =
      limiter === WORKFLOW_TYPE_LIMITER_ID
        ? 'the limit of the workflow type'
        : `the limit of key ${JSON.stringify(key)}`;
    const wait = { command: 'signal', name, limiter } as const;
    this.#wasWaitingForPermit = true;
    if (this.#limiterIds.has(limiter) && round === undefined) return wait;
    // A deploy may have added the limit of the key, and the `arrivals` controller then counts the earlier workflows.
    if (grants.length === 0 || limiter !== WORKFLOW_TYPE_LIMITER_ID) await this.#sendInStartOrder(request);
    else await this.#sendRequest(request);
    return wait;
  }

  async #sendInStartOrder(request: PermitRequest): Promise<void> {
    const { name } = this.#record;
    this.#limiterIds.add(request.limiter);
    await sendInStartOrder(this.#lease.records, name, request, this.#deps.clock.now());
    this.#deps.wake(startOrderKey(name), false);
  }

  async #sendRequest(request: PermitRequest): Promise<void> {
    this.#limiterIds.add(request.limiter);
    const nowMs = this.#deps.clock.now();
    await sendPermitRequest(this.#lease.records, this.#record.name, request, nowMs);
    this.#wakeLimiter(request.limiter);
  }

  #sendToLimiter(limiter: string, kind: 'begun' | 'ending', round?: number): Promise<void> {
    const { name, id } = this.#record;
    const command = { kind, id, ticket: permitRunIdOf(this.#record), atMs: this.#deps.clock.now() };
    return sendToLimiter(this.#lease.records, limiterKey(name, limiter), command, round);
  }

  #wakeLimiter(limiter: string): void {
    this.#deps.wake(limiterKey(this.#record.name, limiter), false);
  }
}
