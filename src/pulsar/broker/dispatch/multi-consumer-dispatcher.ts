// The base of Shared and Key_Shared dispatch: individual redelivery, redelivery counts, unacknowledged message limits
// and delayed delivery. Subclasses choose the consumer.
import type { BrokerConsumer } from './broker-consumer.js';
import { DelayedPositions } from './delayed-positions.js';
import { EMPTY_DISPATCHER_STATS, type DispatchContext, type Dispatcher, type DispatcherStats } from './dispatcher.js';
import { positionsInRange } from '../base/positions-in-range.js';
import type { EntryOrBatchSubset } from './pending-ack-positions.js';

export abstract class MultiConsumerDispatcher implements Dispatcher {
  abstract readonly type: 'shared' | 'key-shared';
  protected readonly context: DispatchContext;
  /** Sorted by priority, then by connection order. */
  readonly #consumers: BrokerConsumer[] = [];
  /** Redelivery requests per unacknowledged entry, in memory only. */
  readonly #redeliveryCountByPosition = new Map<number, number>();
  /** The sum of `#redeliveryCountByPosition`. */
  #totalRedeliveries = 0;
  readonly #delayedPositions: DelayedPositions;
  #readPosition = 0;
  #unackedCount = 0;
  #isBlockedOnUnacked = false;

  constructor(context: DispatchContext) {
    this.context = context;
    this.#delayedPositions = new DelayedPositions(context.clock, (positions) => this.#replayDuePositions(positions));
  }

  abstract dispatch(): void;
  /** The number of entries awaiting redelivery. */
  protected abstract get replayQueueSize(): number;
  protected abstract onConsumerAdded(consumer: BrokerConsumer): void;
  protected abstract onConsumerRemoved(consumer: BrokerConsumer): void;
  protected abstract addToReplayQueue(position: number): void;
  protected abstract removeFromReplayQueue(position: number): void;
  /** The range is inclusive. */
  protected abstract removeRangeFromReplayQueue(from: number, to: number): void;
  protected abstract clearReplayQueue(): void;
  /** Called before the delivery, because the client may acknowledge or return the entry during it. */
  protected abstract onEntryAssigned(consumer: BrokerConsumer, position: number): void;
  /** Called when `consumer` no longer holds an entry, after an ack or a redelivery request. */
  protected abstract onEntryReleased(consumer: BrokerConsumer, position: number): void;

  get consumers(): readonly BrokerConsumer[] {
    return this.#consumers;
  }

  isActive(): boolean {
    return true;
  }

  add(consumer: BrokerConsumer): void {
    this.onConsumerAdded(consumer);
    const later = this.#consumers.findIndex((other) => other.priority > consumer.priority);
    this.#consumers.splice(later < 0 ? this.#consumers.length : later, 0, consumer);
    if (this.#isBlockedOnUnacked) consumer.sink.unackedLimit?.('subscription', true);
    this.context.scheduleDispatch();
  }

  remove(consumer: BrokerConsumer): void {
    const index = this.#consumers.indexOf(consumer);
    if (index < 0) return;
    this.#consumers.splice(index, 1);
    this.#adjustUnackedCount(-consumer.unacked);
    const held = [...consumer.pending.keys()];
    consumer.forgetAll();
    this.onConsumerRemoved(consumer);
    // Reset after the last consumer leaves. The next one starts at the first unacknowledged entry (S-06, S-24).
    if (this.#consumers.length === 0) this.reset();
    else for (const position of held) this.addToReplayQueue(position);
    this.context.scheduleDispatch();
  }

  removeAll(): readonly BrokerConsumer[] {
    const all = this.#consumers.splice(0);
    // Reset first, so that entries are not passed between departing consumers.
    this.reset();
    for (const consumer of all) {
      this.#adjustUnackedCount(-consumer.unacked);
      consumer.forgetAll();
      this.onConsumerRemoved(consumer);
    }
    return all;
  }

  removeForSeek(): readonly BrokerConsumer[] {
    return this.removeAll();
  }

  redeliver(consumer: BrokerConsumer, positions: Iterable<number>): void {
    for (const position of positions) {
      if (this.#requestRedelivery(consumer, position)) this.#incrementRedeliveries(position);
    }
    this.context.scheduleDispatch();
  }

  /** Failed entries do not block later ones here. */
  negativeAcknowledgeOrdered(consumer: BrokerConsumer, _nacked: Iterable<number>, returned: Iterable<number>): void {
    // These were never processed. Update the rate but not the count, which drives backoff and dead-lettering (K-27).
    for (const position of returned) this.#requestRedelivery(consumer, position);
    this.context.scheduleDispatch();
  }

  acknowledged(consumer: BrokerConsumer | undefined, position: number): void {
    this.#clearRedeliveries(position);
    const owner = this.#findConsumerHolding(consumer, position);
    if (owner === undefined) {
      if (this.replayQueueSize > 0) this.removeFromReplayQueue(position);
      return;
    }
    this.#adjustUnackedCount(-owner.forget(position));
    this.onEntryReleased(owner, position);
  }

  acknowledgedOne(consumer: BrokerConsumer | undefined, position: number): void {
    // A partial acknowledgement resets the count too.
    this.#clearRedeliveries(position);
    // A committed message was already removed from its consumer (T-19) and has not been dispatched since.
    if (consumer === undefined) return;
    const owner = this.#findConsumerHolding(consumer, position);
    if (owner !== undefined) this.#adjustUnackedCount(-owner.forgetOne(position));
  }

  removeFromConsumer({ position, indexes }: EntryOrBatchSubset): void {
    const owner = this.#findConsumerHolding(undefined, position);
    if (owner === undefined) return;
    indexes?.forEach(() => this.#adjustUnackedCount(-owner.forgetOne(position)));
    // Release the entry if the consumer has none of its messages left to acknowledge.
    if (indexes === undefined || this.context.hasPendingAck(position)) this.#removePendingEntry(owner, position);
    this.context.scheduleDispatch();
  }

  releaseAborted(positions: readonly number[]): void {
    for (const position of positions) this.#queueForReplay(position);
    this.context.scheduleDispatch();
  }

  /**
   * Removes expired messages (S-29) from all dispatcher state (S-26). Clients cannot acknowledge cumulatively on these
   * subscription types.
   */
  acknowledgedUpTo(from: number, to: number): void {
    for (const consumer of this.#consumers) {
      for (const position of positionsInRange(consumer.pending, from, to)) this.#removePendingEntry(consumer, position);
    }
    for (const position of positionsInRange(this.#redeliveryCountByPosition, from, to)) {
      this.#clearRedeliveries(position);
    }
    this.removeRangeFromReplayQueue(from, to);
    this.context.scheduleDispatch();
  }

  /** Clears in-flight, replay and delayed entries (G-07), and rewinds to the first unacknowledged entry. */
  reset(): void {
    this.#redeliveryCountByPosition.clear();
    this.#totalRedeliveries = 0;
    this.#delayedPositions.clear();
    this.clearReplayQueue();
    this.#readPosition = this.context.cursor.markDelete + 1;
  }

  stats(): DispatcherStats {
    return {
      ...EMPTY_DISPATCHER_STATS,
      replay: this.replayQueueSize,
      delayed: this.#delayedPositions.size,
      redeliveries: this.#totalRedeliveries,
      blocked: this.#isBlockedOnUnacked,
    };
  }

  /** Returns the next unread position, or undefined if there is none or the subscription is blocked (S-12). */
  protected nextUnreadPosition(): number | undefined {
    const { cursor, log, supportsDelayedDelivery } = this.context;
    while (!this.#isBlockedOnUnacked) {
      const position = cursor.nextUnacked(this.#readPosition);
      if (position >= log.readEnd) return undefined;
      this.#readPosition = position + 1;
      const entry = log.entryAt(position);
      if (entry === undefined) this.context.skipUnstoredEntry(position);
      else if (
        !supportsDelayedDelivery ||
        entry.deliverAtMs <= 0 ||
        !this.#delayIfNotDue(position, entry.deliverAtMs)
      ) {
        return position;
      }
    }
    return undefined;
  }

  /** False when the entry is acknowledged or gone by now (S-21), or acknowledged in a transaction (T-15). */
  protected send(consumer: BrokerConsumer, position: number): boolean {
    const { cursor, log } = this.context;
    const ledger = log.ledgerOf(position);
    const entry = ledger?.entries[position - ledger.first];
    if (ledger === undefined || entry === undefined || cursor.isAcked(position)) return false;
    if (this.context.hasPendingAck(position)) return false;
    this.onEntryAssigned(consumer, position);
    const messages = consumer.send(position, {
      ledgerId: ledger.id,
      entryId: position - ledger.first,
      entry,
      unacked: this.context.unackedOf(position),
      redeliveryCount:
        this.#redeliveryCountByPosition.size === 0 ? 0 : (this.#redeliveryCountByPosition.get(position) ?? 0),
    });
    this.#adjustUnackedCount(messages);
    return true;
  }

  /** Parks the entry until its delivery time. Returns false if it is due now. */
  #delayIfNotDue(position: number, deliverAtMs: number): boolean {
    const { delayedDeliveryStrict: isStrict, delayedDeliveryTickMs: tickMs } = this.context.options;
    const dueMs = isStrict ? deliverAtMs : deliverAtMs - tickMs;
    if (dueMs <= this.context.clock.now()) return false;
    this.#delayedPositions.add(position, isStrict && tickMs > 0 ? Math.ceil(dueMs / tickMs) * tickMs : dueMs);
    return true;
  }

  /** Returns false if `consumer` does not hold the entry. */
  #requestRedelivery(consumer: BrokerConsumer, position: number): boolean {
    if (!consumer.pending.has(position)) return false;
    const messages = this.#removePendingEntry(consumer, position);
    consumer.redeliveries.count(messages, this.context.clock.now());
    this.addToReplayQueue(position);
    return true;
  }

  /** @returns The number of the entry's messages that the consumer held. */
  #removePendingEntry(consumer: BrokerConsumer, position: number): number {
    if (!consumer.pending.has(position)) return 0;
    const messages = consumer.forget(position);
    this.#adjustUnackedCount(-messages);
    this.onEntryReleased(consumer, position);
    return messages;
  }

  #queueForReplay(position: number): void {
    // Entries not read since the last reset will be read anyway.
    if (this.#consumers.length === 0 || position >= this.#readPosition || this.context.cursor.isAcked(position)) return;
    const owner = this.#findConsumerHolding(undefined, position);
    if (owner !== undefined) this.#removePendingEntry(owner, position);
    this.#incrementRedeliveries(position);
    this.addToReplayQueue(position);
  }

  #incrementRedeliveries(position: number): void {
    this.#redeliveryCountByPosition.set(position, (this.#redeliveryCountByPosition.get(position) ?? 0) + 1);
    this.#totalRedeliveries += 1;
  }

  #clearRedeliveries(position: number): void {
    if (this.#redeliveryCountByPosition.size === 0) return;
    this.#totalRedeliveries -= this.#redeliveryCountByPosition.get(position) ?? 0;
    this.#redeliveryCountByPosition.delete(position);
  }

  /** A consumer may acknowledge an entry that another consumer holds. */
  #findConsumerHolding(consumer: BrokerConsumer | undefined, position: number): BrokerConsumer | undefined {
    if (consumer?.pending.has(position) === true) return consumer;
    return this.#consumers.find((other) => other.pending.has(position));
  }

  #replayDuePositions(positions: readonly number[]): void {
    for (const position of positions) if (!this.context.cursor.isAcked(position)) this.addToReplayQueue(position);
    this.context.scheduleDispatch();
  }

  #adjustUnackedCount(by: number): void {
    const limit = this.context.options.maxUnackedPerSubscription;
    this.#unackedCount += by;
    const blocked = this.#unackedCount >= (this.#isBlockedOnUnacked ? limit / 2 : limit);
    if (blocked === this.#isBlockedOnUnacked) return;
    this.#isBlockedOnUnacked = blocked;
    for (const { sink } of this.#consumers) sink.unackedLimit?.('subscription', blocked);
    if (!blocked) this.context.scheduleDispatch();
  }
}
