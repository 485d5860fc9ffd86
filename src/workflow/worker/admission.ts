// The workflow's side of its limits, for one activation: requests permits and announces their return.
import { describeValue, toError } from '../../core/base/errors.js';
import type { JournalEntry, WorkflowWait } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import { createRecord, sendCommand } from '../events/controller-record.js';
import { itemsOfKind, type InboxItem } from '../events/inbox-item.js';
import { isLimited } from '../define/limit-options.js';
import { checkedStored, type PlannedWorkflow } from '../define/planned-workflow.js';
import { diverged } from '../define/workflow-errors.js';
import type { ActivationParts } from './activation-parts.js';
import { LIMITER_PREFIX, TYPE_LIMITER, keyLimiter, ticketOf, type LimiterCommand } from '../limits/limit-protocol.js';
import { newLimiterState } from '../limits/limiter-state.js';

const MAX_KEY_LENGTH = 256;

type Parts = Pick<ActivationParts, 'clock' | 'wake'>;

interface RetryingStore {
  withRetries<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T>;
}

export class Admission {
  readonly #record: WorkflowRecord;
  readonly #lease: RetryingStore;
  readonly #parts: Parts;
  /** The limiters that have granted a permit or may do so. */
  readonly #limiters: Set<string>;
  #wasQueued: boolean;

  /** Returns undefined for a workflow that has nothing to do with limits. */
  static of(
    record: WorkflowRecord,
    inbox: readonly InboxItem[],
    workflow: PlannedWorkflow | undefined,
    lease: RetryingStore,
    parts: Parts,
  ): Admission | undefined {
    const limiters = itemsOfKind(inbox, 'permit').map(({ limiter }) => limiter);
    if (record.waits[0]?.limiter !== undefined) limiters.push(record.waits[0].limiter);
    if (limiters.length === 0 && workflow?.options.limits === undefined) return undefined;
    return new Admission(record, limiters, lease, parts);
  }

  private constructor(record: WorkflowRecord, limiters: readonly string[], lease: RetryingStore, parts: Parts) {
    this.#record = record;
    this.#limiters = new Set(limiters);
    this.#lease = lease;
    this.#parts = parts;
    // A crash can follow a request before the wait is stored.
    this.#wasQueued = record.waits.every(({ limiter }) => limiter !== undefined);
  }

  /** Requests the next missing permit. @returns what to wait for, why the workflow is blocked, or undefined if it may run */
  async request(workflow: PlannedWorkflow, inbox: readonly InboxItem[]): Promise<WorkflowWait | Error | undefined> {
    const { limits = {} } = workflow.options;
    const grants = itemsOfKind(inbox, 'permit');
    // Never ask for a key while holding the permit of the type: the key's holder may be waiting for that permit.
    if (limits.perKey !== undefined && grants.length === 0) {
      const key = await limitKey(workflow, this.#record.input);
      if (typeof key !== 'string') return key;
      return this.#enqueue(keyLimiter(key), key, `the limit of key ${JSON.stringify(key)}`);
    }
    if (isLimited(limits) && !grants.some(({ limiter }) => limiter === TYPE_LIMITER))
      return this.#enqueue(TYPE_LIMITER, '', 'the limit of the workflow type');
    for (const { limiter, isTimed } of grants) {
      if (!isTimed || !this.#wasQueued) continue;
      await this.#send(limiter, { kind: 'begun', ...this.#commandFields });
      this.#wake(limiter);
    }
    return undefined;
  }

  /** Records the admission in the journal's first entry, for the timeline. */
  marked(markers: readonly JournalEntry[]): readonly JournalEntry[] {
    return this.#record.run > 1 ? markers : markers.map((marker) => ({ ...marker, admitted: true }));
  }

  /** Call before the write that ends the workflow. */
  async ending(): Promise<void> {
    for (const limiter of this.#limiters) await this.#send(limiter, { kind: 'ending', ...this.#commandFields });
  }

  /** Call after that write. @param late the items that arrived during the write */
  async ended(late: readonly InboxItem[]): Promise<void> {
    for (const { limiter } of itemsOfKind(late, 'permit')) {
      this.#limiters.add(limiter);
      await this.#send(limiter, { kind: 'ending', ...this.#commandFields });
    }
    for (const limiter of this.#limiters) this.#wake(limiter);
  }

  async #enqueue(limiter: string, key: string, name: string): Promise<WorkflowWait> {
    this.#wasQueued = true;
    if (!this.#limiters.has(limiter)) {
      this.#limiters.add(limiter);
      const nowMs = this.#parts.clock.now();
      await this.#lease.withRetries('creating a workflow limiter', (store) =>
        createRecord(store, this.#keyOf(limiter), newLimiterState(nowMs), nowMs),
      );
      await this.#send(limiter, { kind: 'request', key, ...this.#commandFields });
      this.#wake(limiter);
    }
    return { command: 'signal', name, limiter };
  }

  #send(limiter: string, command: LimiterCommand): Promise<void> {
    const eventId = `${command.kind}/${command.ticket}/${command.id}`;
    return this.#lease.withRetries('updating a workflow limiter', (store) =>
      sendCommand(store, this.#keyOf(limiter), eventId, command, command.atMs),
    );
  }

  #wake(limiter: string): void {
    this.#parts.wake(this.#keyOf(limiter), false);
  }

  #keyOf(limiter: string): WorkflowKey {
    return { name: LIMITER_PREFIX + this.#record.name, id: limiter };
  }

  get #commandFields(): Pick<LimiterCommand, 'id' | 'ticket' | 'atMs'> {
    return { id: this.#record.id, ticket: ticketOf(this.#record), atMs: this.#parts.clock.now() };
  }
}

async function limitKey({ options }: PlannedWorkflow, stored: unknown): Promise<string | Error> {
  const input = await checkedStored(options.input, stored);
  if ('problem' in input) return diverged(`the recorded workflow input does not match the schema: ${input.problem}`);
  try {
    const key: unknown = options.limits?.perKey?.key(input.value);
    if (typeof key === 'string' && key.length <= MAX_KEY_LENGTH) return key;
    return diverged(
      `"limits.perKey.key" must return a string of at most ${MAX_KEY_LENGTH} characters, got ${describeValue(key)}`,
    );
  } catch (error) {
    return diverged(`"limits.perKey.key" threw: ${toError(error).message}`);
  }
}
