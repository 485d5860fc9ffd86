// Tracks the keys or partitions that are blocked, by `onDeadLetter: 'block-key'` or by a timed-out run that is still
// executing and could write after a later message.
import { redactedReason } from '../../core/outcome/redacted-error.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { ConfigurationError, describeValue } from '../../core/base/errors.js';
import type { MessageKey } from '../../core/message/message.js';
import { formatMessageId } from '../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import type { BlockedKey } from '../../ports/runtime-view.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DelayedDeliveries } from './delayed-deliveries.js';
import type { KeyQueues } from './key-queues.js';

const HANDLER_STILL_RUNNING_REASON =
  'a timed-out handler is still running; the key continues when it ends or after release(key)';

interface AbandonedRun {
  readonly record: DeliveryRecord;
  /** The next delivery of the key: the retry, or a later message. */
  nextDelivery: DeliveryRecord | undefined;
}

export class BlockedKeys {
  readonly #keyQueues: KeyQueues | undefined;
  readonly #delayedDeliveries: DelayedDeliveries;
  /** By key queue. Outlives the message's settlement and its connection. */
  readonly #abandonedRunByKey: Map<string, AbandonedRun> = new Map();

  constructor(keyQueues: KeyQueues | undefined, delayedDeliveries: DelayedDeliveries) {
    this.#keyQueues = keyQueues;
    this.#delayedDeliveries = delayedDeliveries;
  }

  get size(): number {
    return this.#delayedDeliveries.recordsNeedingIntervention.length + this.#abandonedRunsNotYetFailed().length;
  }

  list(redact?: Redact): readonly BlockedKey[] {
    const failed = this.#blockingRecords().flatMap((record) => {
      const { blockedBy } = record;
      return blockedBy === undefined
        ? []
        : this.#toBlockedKeys(record, { cause: blockedBy.cause, reason: redactedReason(blockedBy.failure, redact) });
    });
    const details = {
      cause: 'redeliveries-exhausted',
      reason: HANDLER_STILL_RUNNING_REASON,
      stillRunning: true,
    } as const;
    return [
      ...failed,
      ...this.#abandonedRunsNotYetFailed().flatMap(({ record }) => this.#toBlockedKeys(record, details)),
    ];
  }

  /** Call after each run. If the run was abandoned, blocks its key until it ends. */
  onRunEnded(record: DeliveryRecord): void {
    const ended = record.takeAbandonedRun();
    const queueKey = ended && this.#keyQueues?.keyOf(record);
    if (ended === undefined || queueKey === undefined) return;
    const run: AbandonedRun = { record, nextDelivery: undefined };
    this.#abandonedRunByKey.set(queueKey, run);
    void ended.then(() => this.#abandonedRunByKey.get(queueKey) === run && this.#unblockKey(queueKey));
  }

  /** Keeps a due record if an abandoned run blocks its key. @returns whether it does. */
  delayIfBlocked(record: DeliveryRecord): boolean {
    const queueKey = this.#abandonedRunByKey.size === 0 ? undefined : this.#keyQueues?.keyOf(record);
    const run = queueKey === undefined ? undefined : this.#abandonedRunByKey.get(queueKey);
    if (run === undefined) return false;
    run.nextDelivery = record;
    record.enterWait('delayed');
    this.#delayedDeliveries.add(record, Infinity);
    this.#keyQueues?.markHeadDelayed(record);
    return true;
  }

  /** Stops waiting for the abandoned run of `key`. @returns false if there is none. */
  stopWaitingForAbandonedRun(key: MessageKey): boolean {
    const queueKey = this.#queueKeyOf(key);
    return queueKey !== undefined && this.#unblockKey(queueKey);
  }

  /** Removes and returns the failed message that blocks `key`, if any. */
  takeBlockingRecord(key: MessageKey): DeliveryRecord | undefined {
    const wanted = this.#queueKeyOf(key);
    const record = this.#blockingRecords().find((blocked) => this.#keyQueues?.keyOf(blocked) === wanted);
    if (record !== undefined) this.#delayedDeliveries.remove(record);
    return record;
  }

  /** @throws ConfigurationError for an invalid key. */
  #queueKeyOf(key: MessageKey): string | undefined {
    if (typeof key !== 'string' && !((key as unknown) instanceof Uint8Array)) {
      throw new ConfigurationError([`"key" must be a string or a Uint8Array, got ${describeValue(key)}`]);
    }
    return this.#keyQueues?.isOrderedByPartition === true && typeof key === 'string'
      ? key
      : effectiveOrderingKey({ key });
  }

  #unblockKey(queueKey: string): boolean {
    const next = this.#abandonedRunByKey.get(queueKey)?.nextDelivery;
    if (next !== undefined) this.#delayedDeliveries.makeDueNow(next);
    return this.#abandonedRunByKey.delete(queueKey);
  }

  #toBlockedKeys(record: DeliveryRecord, details: Pick<BlockedKey, 'cause' | 'reason' | 'stillRunning'>): BlockedKey[] {
    const { id, orderingKey, key: messageKey } = record.message;
    const key = this.#keyQueues?.isOrderedByPartition === true ? id.topic : (orderingKey ?? messageKey);
    const waiting = this.#keyQueues?.countQueuedBehind(record) ?? 0;
    return key === undefined ? [] : [{ key, topic: id.topic, messageId: formatMessageId(id), ...details, waiting }];
  }

  /** Excludes runs whose message also failed permanently, so that each key is reported once. */
  #abandonedRunsNotYetFailed(): readonly AbandonedRun[] {
    return [...this.#abandonedRunByKey.values()].filter(({ record }) => record.blockedBy === undefined);
  }

  /** A message without a key never blocks a key. */
  #blockingRecords(): readonly DeliveryRecord[] {
    return this.#delayedDeliveries.recordsNeedingIntervention.filter(
      (record) => this.#keyQueues?.keyOf(record) !== undefined,
    );
  }
}
