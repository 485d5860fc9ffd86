// Reads and changes the workflows of one type on behalf of its limiters.
import { minutes } from '../../core/base/options.js';
import { ignoreUnreadableData } from '../../core/records/workflow-codec.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { decodeEvent, itemsOfKind, type PermitGrant } from '../records/inbox-item.js';
import { withoutCodec } from '../records/stored-records.js';
import { WORKFLOW_TYPE_LIMITER_ID, createPermitGrantEvent, permitRunIdOf, roundOf } from './limit-protocol.js';

/** A workflow that no worker has taken for this long probably has none that can run it. */
export const STRANDED_AFTER_MS: number = minutes(1);
const SAMPLE_SIZE = 50;

export type PermitEvent = PermitGrant & { readonly atMs: number };

/** Returns undefined if this process cannot decode the inbox. */
export async function readPermitEvents(
  store: WorkflowStore,
  key: WorkflowKey,
): Promise<readonly PermitEvent[] | undefined> {
  const inbox = await store.inbox(key, 0).catch(ignoreUnreadableData);
  return inbox?.flatMap((event) =>
    itemsOfKind([decodeEvent(event)], 'permit').map((item) => ({ ...item, atMs: event.atMs })),
  );
}

export class LimitedRuns {
  readonly name: string;
  readonly #deps: ActivationDependencies;

  constructor(name: string, deps: ActivationDependencies) {
    this.name = name;
    this.#deps = deps;
  }

  /** The record is not decoded. */
  async findUnfinished(id: string): Promise<WorkflowRecord | undefined> {
    const record = await this.#deps.store('reading a workflow', (store) =>
      withoutCodec(store).get({ name: this.name, id }),
    );
    return record === undefined || hasEnded(record.status) ? undefined : record;
  }

  readPermitEvents(id: string): Promise<readonly PermitEvent[] | undefined> {
    return this.#deps.store('reading workflow events', (store) => readPermitEvents(store, { name: this.name, id }));
  }

  isStranded(record: WorkflowRecord): boolean {
    const dueMs = this.#deps.workflowFor(record) === undefined ? record.wakeMs : record.waits.at(-1)?.handover?.sinceMs;
    return (dueMs ?? Infinity) <= this.#deps.clock.now() - STRANDED_AFTER_MS;
  }

  /** Looks at the workflows that have been due for the longest. */
  async sampleStranded(): Promise<readonly WorkflowRecord[]> {
    const question = { names: [this.name], beforeMs: this.#deps.clock.now(), limit: SAMPLE_SIZE };
    const due = await this.#deps.store('listing overdue workflows', (store) => store.due(question));
    const records = await Promise.all(due.map(({ id }) => this.findUnfinished(id)));
    return records.filter((record) => record !== undefined).filter((record) => this.isStranded(record));
  }

  /** Whether other workers appear to run a version that this worker lacks. */
  async isDeployed(version: number): Promise<boolean> {
    const order = this.#deps.capabilities?.listsNewestFirst === true ? 'newest' : 'oldest';
    const filter = { name: this.name, status: 'running', order, limit: SAMPLE_SIZE } as const;
    const running = await this.#deps.store('listing workflows', (store) => withoutCodec(store).list(filter));
    const hasVersion = (record: WorkflowRecord): boolean => record.version === version;
    return running.some(hasVersion) && !(await this.sampleStranded()).some(hasVersion);
  }

  /**
   * Makes a workflow ask for the permit of its type again before it goes on. The lease proves that it is not running.
   * @returns false if another worker holds the lease
   */
  revokeTypePermit({ id, wakeMs }: WorkflowRecord): Promise<boolean> {
    const { owner, leaseMs, clock } = this.#deps;
    const key = { name: this.name, id };
    return this.#deps.store('revoking a workflow permit', async (store) => {
      const events = await readPermitEvents(store, key);
      const nowMs = clock.now();
      const held = events && (await withoutCodec(store).acquire(key, { owner, leaseMs, nowMs, maxJournalBytes: 0 }));
      if (events === undefined || held === undefined || hasEnded(held.record.status)) return false;
      const grant = { limiter: WORKFLOW_TYPE_LIMITER_ID, isTimed: false, isRevoked: true } as const;
      await store.append(key, createPermitGrantEvent(grant, permitRunIdOf(held.record), roundOf(events)), {
        nowMs,
        keepMs: 0,
      });
      const { status, waits, error } = held.record;
      await withoutCodec(store).write(key, {
        epoch: held.epoch,
        expectedVersion: held.writeVersion,
        nowMs,
        entries: [],
        consumed: [],
        outgoing: [],
        change: { status, waits, error },
        // The workflow stays overdue, which alerts rely on.
        release: { seen: Number.MAX_SAFE_INTEGER, wakeMs: Math.min(nowMs, wakeMs ?? Infinity) },
      });
      return true;
    });
  }
}
