// Warns of the early signals, cancellations and answers that nothing has read in time. A purge deletes the expired
// events of every service that shares the store, so the worker that purges reports them all.
import { describeReservedSignalName } from '../../core/records/engine-signals.js';
import type { Logger } from '../../ports/logger.js';
import type { ExpiredSignal } from '../../ports/workflow-store.js';
import { EXPIRED_ANSWER_WARNING } from '../records/callback-keys.js';
import { decodeEvent } from '../records/inbox-item.js';
import { isInternalRecord, recordKindOf, workflowOfRecord } from '../records/record-kinds.js';
import type { RetentionPass } from './retention.js';

/** A store may load the payloads. */
const PAGE_SIZE = 100;

/** Call before a purge with the same time. */
export async function reportExpiredEvents(pass: RetentionPass, logger: Logger): Promise<void> {
  for (;;) {
    const page = await pass.runs.takeExpiredSignals(pass.nowMs, PAGE_SIZE);
    for (const signal of page) report(signal, logger);
    if (page.length < PAGE_SIZE) return;
    await pass.yieldToEventLoop();
  }
}

function report({ key, eventId, name }: ExpiredSignal, logger: Logger): void {
  if (key !== undefined && isInternalRecord(key)) {
    if (recordKindOf(key) === 'callbackKey') {
      logger.warn(EXPIRED_ANSWER_WARNING, { workflow: workflowOfRecord(key), source: name });
    }
    return;
  }
  const isCancel = decodeEvent({ kind: 'signal', eventId, name }).kind === 'cancel';
  const event = isCancel ? { event: 'cancel' } : { event: 'signal', name };
  if (isCancel || describeReservedSignalName(name) === undefined) {
    logger.warn(
      'workflow event expired unread: its workflow did not start within 24 hours; send it again if it is still needed',
      { workflow: key?.name, id: key?.id, ...event, eventId },
    );
  }
}
