// The controller of a callback key. Its only job is to clean up the key's log.
import { hours } from '../../core/base/options.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import {
  EXPIRED_ANSWER_WARNING,
  KEY_LOG_RETENTION_MS,
  untakenEvents,
  type KeyLogEntry,
  type KeyWaiter,
} from '../storage/internal/callback-keys.js';
import type { Controller } from '../storage/internal/controller-record.js';
import { workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';

const MIN_CLEANUP_INTERVAL_MS = hours(1);

/** Removes old entries from a log. A paused or blocked workflow keeps the events that it has not read. */
export function createKeyLogController(
  key: WorkflowKey,
  deps: Pick<IntakeDependencies, 'records' | 'clock' | 'logger'>,
): Controller<null, KeyLogEntry> {
  const name = workflowOfRecord(key);
  const isRunning = async ({ id, seed }: KeyWaiter): Promise<boolean> => {
    const record = await deps.records.runs.getOutline({ name, id });
    return record?.seed === seed && !hasEnded(record.status);
  };
  const hasUnreadEvent = async ({ id }: KeyWaiter): Promise<boolean> => {
    const items = await deps.records.inboxes.items({ name, id });
    return items.some((item) => item.kind === 'barrier' && item.callbackKey === key.id);
  };
  return async (state, log) => {
    const nowMs = deps.clock.now();
    const kept = new Set(log.filter(({ atMs }) => atMs + KEY_LOG_RETENTION_MS > nowMs));
    const [{ atMs: oldestMs } = { atMs: nowMs }] = kept;
    const nextRunAt = Math.max(oldestMs + KEY_LOG_RETENTION_MS, nowMs + MIN_CLEANUP_INTERVAL_MS);
    const latestWaiters = new Map(
      log.flatMap((entry) => (entry.kind === 'waiting' ? [[entry.id, entry] as const] : [])),
    );
    for (const waiter of kept.size < log.length ? latestWaiters.values() : []) {
      if (!(await isRunning(waiter))) continue;
      if (await hasUnreadEvent(waiter)) return { state, keptCommands: log, nextRunAt };
      kept.add(waiter);
    }
    const expired = untakenEvents(log.filter((entry) => entry.kind === 'taken' || !kept.has(entry)));
    for (const source of new Set(expired.map((event) => event.source))) {
      deps.logger.warn(EXPIRED_ANSWER_WARNING, { workflow: name, source });
    }
    return { state, keptCommands: [...kept], nextRunAt: kept.size > 0 ? nextRunAt : undefined };
  };
}
