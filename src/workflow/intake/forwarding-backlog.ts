// Bounds the forwarded trigger messages that wait for a version without a worker, as after a rollback.
import { minutes } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { withoutCodec } from '../events/stored-records.js';
import type { IntakeDependencies } from './event-intake.js';

/** The version's first turn after its return loads all copies. */
const MAX_COPIES = 10_000;
const MAX_BYTES = 32 * 2 ** 20;
/** Copies that wait for this long probably have no worker. */
const OVERDUE_THRESHOLD_MS = minutes(1);

interface Backlog {
  /** Changes with each turn of the controller, which empties its inbox. */
  readonly runStartedMs: number;
  oldestMs: number;
  seq: number;
  copies: number;
  bytes: number;
  isFull?: boolean;
}

export class ForwardingBacklogs {
  readonly #backlogsByVersion: Map<number, Backlog> = new Map();

  /** Reads only the copies that have arrived since the previous call. Calls must not overlap. @throws store errors */
  async isFull({ name, id, version, runStartedMs }: WorkflowRecord, deps: IntakeDependencies): Promise<boolean> {
    const overdueBeforeMs = deps.clock.now() - OVERDUE_THRESHOLD_MS;
    if (runStartedMs > overdueBeforeMs) return false;
    const known = this.#backlogsByVersion.get(version);
    const backlog =
      known?.runStartedMs === runStartedMs ? known : { runStartedMs, oldestMs: Infinity, seq: 0, copies: 0, bytes: 0 };
    this.#backlogsByVersion.set(version, backlog);
    if (backlog.isFull === true) return true;
    const key: WorkflowKey = { name, id };
    const added = await deps.store('reading workflow events', (store) => withoutCodec(store).inbox(key, backlog.seq));
    backlog.seq = added.at(-1)?.seq ?? backlog.seq;
    backlog.oldestMs = Math.min(backlog.oldestMs, added[0]?.atMs ?? Infinity);
    backlog.copies += added.length;
    backlog.bytes += added.reduce((sum, event) => sum + JSON.stringify(event).length, 0);
    backlog.isFull =
      backlog.oldestMs <= overdueBeforeMs && (backlog.copies >= MAX_COPIES || backlog.bytes >= MAX_BYTES);
    if (!backlog.isFull) return false;
    deps.logger.warn(
      'no more trigger messages are kept for a version without a worker; those that may be meant for it are dead-lettered, so redrive them once that version is deployed',
      { record: name, version, count: backlog.copies },
    );
    return true;
  }
}
