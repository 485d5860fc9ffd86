// Tracks the keys or partitions that are blocked, by `onDeadLetter: 'block-key'` or by a timed-out run that is still
// executing and could write after a later message.
import { ConfigurationError, describeValue } from '../../core/base/errors.js';
import type { MessageKey } from '../../core/message/message.js';
import { formatMessageId } from '../../core/message/message-id.js';
import { orderKeyOf } from '../../core/message/message-key.js';
import type { BlockedKey } from '../../ports/runtime-view.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { KeptDeliveries } from './kept-deliveries.js';
import type { Lanes } from './lanes.js';

const STILL_RUNNING = 'a timed-out handler is still running; the key continues when it ends or after release(key)';

interface AbandonedRun {
  readonly record: DeliveryRecord;
  /** The next delivery of the key: the retry, or a later message. */
  next: DeliveryRecord | undefined;
}

export class BlockedKeys {
  readonly #lanes: Lanes | undefined;
  readonly #kept: KeptDeliveries;
  /** By lane. Outlives the message's settlement and its connection. */
  readonly #abandoned: Map<string, AbandonedRun> = new Map();

  constructor(lanes: Lanes | undefined, kept: KeptDeliveries) {
    this.#lanes = lanes;
    this.#kept = kept;
  }

  get size(): number {
    return this.#kept.blocked.length + this.#onlyAbandoned().length;
  }

  list(): readonly BlockedKey[] {
    const failed = this.#blocked().flatMap((record) => {
      const { blockedBy } = record;
      return blockedBy === undefined
        ? []
        : this.#describe(record, { cause: blockedBy.cause, reason: blockedBy.failure.reason });
    });
    const why = { cause: 'redeliveries-exhausted', reason: STILL_RUNNING, stillRunning: true } as const;
    return [...failed, ...this.#onlyAbandoned().flatMap(({ record }) => this.#describe(record, why))];
  }

  /** Call after each run. If the run was abandoned, blocks its key until it ends. */
  invoked(record: DeliveryRecord): void {
    const ended = record.takeAbandonedRun();
    const lane = ended && this.#lanes?.keyOf(record);
    if (ended === undefined || lane === undefined) return;
    const run: AbandonedRun = { record, next: undefined };
    this.#abandoned.set(lane, run);
    void ended.then(() => this.#abandoned.get(lane) === run && this.#resume(lane));
  }

  /** Keeps a due record if an abandoned run blocks its key. @returns whether it does. */
  holdBack(record: DeliveryRecord): boolean {
    const lane = this.#abandoned.size === 0 ? undefined : this.#lanes?.keyOf(record);
    const run = lane === undefined ? undefined : this.#abandoned.get(lane);
    if (run === undefined) return false;
    run.next = record;
    record.keep('kept');
    this.#kept.add(record, Infinity);
    this.#lanes?.delay(record);
    return true;
  }

  /** Stops waiting for the abandoned run of `key`. @returns false if there is none. */
  ignoreAbandonedRun(key: MessageKey): boolean {
    const lane = this.#laneOf(key);
    return lane !== undefined && this.#resume(lane);
  }

  /** Removes and returns the failed message that blocks `key`, if any. */
  take(key: MessageKey): DeliveryRecord | undefined {
    const wanted = this.#laneOf(key);
    const record = this.#blocked().find((blocked) => this.#lanes?.keyOf(blocked) === wanted);
    if (record !== undefined) this.#kept.remove(record);
    return record;
  }

  /** @throws ConfigurationError for an invalid key. */
  #laneOf(key: MessageKey): string | undefined {
    if (typeof key !== 'string' && !((key as unknown) instanceof Uint8Array))
      throw new ConfigurationError([`"key" must be a string or a Uint8Array, got ${describeValue(key)}`]);
    return this.#lanes?.byPartition === true && typeof key === 'string' ? key : orderKeyOf({ key });
  }

  #resume(lane: string): boolean {
    const next = this.#abandoned.get(lane)?.next;
    if (next !== undefined) this.#kept.expedite(next);
    return this.#abandoned.delete(lane);
  }

  #describe(record: DeliveryRecord, why: Pick<BlockedKey, 'cause' | 'reason' | 'stillRunning'>): BlockedKey[] {
    const { id, orderingKey, key: messageKey } = record.message;
    const key = this.#lanes?.byPartition === true ? id.topic : (orderingKey ?? messageKey);
    const waiting = this.#lanes?.waitingBehind(record) ?? 0;
    return key === undefined ? [] : [{ key, topic: id.topic, messageId: formatMessageId(id), ...why, waiting }];
  }

  /** Excludes runs whose message also failed permanently, so that each key is reported once. */
  #onlyAbandoned(): readonly AbandonedRun[] {
    return [...this.#abandoned.values()].filter(({ record }) => record.blockedBy === undefined);
  }

  /** A message without a key never blocks a key. */
  #blocked(): readonly DeliveryRecord[] {
    return this.#kept.blocked.filter((record) => this.#lanes?.keyOf(record) !== undefined);
  }
}
