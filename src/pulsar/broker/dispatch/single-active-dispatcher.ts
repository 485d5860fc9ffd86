// Exclusive and Failover dispatch. The active consumer receives all messages in order. A redelivery request resends
// every unacknowledged message (S-23) without increasing redelivery counts.
import { Alarm } from '../../../core/base/async/timers.js';
import type { AckSet } from '../../../core/client/ack-set.js';
import { chooseActiveConsumer } from './active-consumer.js';
import type { BrokerConsumer } from './broker-consumer.js';
import { EMPTY_DISPATCHER_STATS, type DispatchContext, type Dispatcher, type DispatcherStats } from './dispatcher.js';
import { positionsInRange } from '../base/positions-in-range.js';
import type { EntryOrBatchSubset } from './pending-ack-positions.js';

export class SingleActiveDispatcher implements Dispatcher {
  readonly type: 'exclusive' | 'failover';
  readonly #context: DispatchContext;
  #consumers: BrokerConsumer[] = [];
  #activeConsumer: BrokerConsumer | undefined;
  /** Runs while a new active Failover consumer waits for its first message (S-03). */
  readonly #failoverDelay: Alarm;
  #readPosition = 0;
  /**
   * Entries that were fully or partly skipped because a transaction acknowledged them. The value is the set of batch
   * messages that the active consumer was sent, or undefined if it was sent none.
   */
  readonly #sentAckSetBySkippedPosition = new Map<number, AckSet | undefined>();

  constructor(type: 'exclusive' | 'failover', context: DispatchContext) {
    this.type = type;
    this.#context = context;
    this.#failoverDelay = new Alarm(context.clock, () => this.#finishActiveConsumerChange());
  }

  get consumers(): readonly BrokerConsumer[] {
    return this.#consumers;
  }

  isActive(consumer: BrokerConsumer): boolean {
    return consumer === this.#activeConsumer && !this.#failoverDelay.isSet;
  }

  add(consumer: BrokerConsumer): void {
    this.#consumers = [...this.#consumers, consumer];
    if (!this.#reelectActiveConsumer() && this.type === 'failover') this.#notifyActiveChange(consumer);
  }

  remove(consumer: BrokerConsumer): void {
    this.#consumers = this.#consumers.filter((other) => other !== consumer);
    consumer.forgetAll();
    this.#reelectActiveConsumer();
  }

  removeAll(): readonly BrokerConsumer[] {
    const all = this.#consumers;
    for (const consumer of all) consumer.forgetAll();
    this.#consumers = [];
    this.#reelectActiveConsumer();
    return all;
  }

  /** Removes only the active consumer. Standby consumers stay connected (S-28). */
  removeForSeek(): readonly BrokerConsumer[] {
    const active = this.#activeConsumer;
    if (active === undefined) return [];
    this.remove(active);
    return [active];
  }

  redeliver(consumer: BrokerConsumer): void {
    if (consumer !== this.#activeConsumer) return;
    consumer.redeliveries.count(consumer.unacked, this.#context.clock.now());
    this.reset();
  }

  negativeAcknowledgeOrdered(): void {
    // These subscription types cannot redeliver single entries, and a nack does not affect order (K-20, K-27).
  }

  acknowledged(_consumer: BrokerConsumer | undefined, position: number): void {
    this.#activeConsumer?.forget(position);
  }

  acknowledgedOne(consumer: BrokerConsumer | undefined, position: number): void {
    // A committed message was already removed from its consumer (T-19) and has not been dispatched since.
    if (consumer !== undefined) this.#activeConsumer?.forgetOne(position);
  }

  removeFromConsumer({ position, indexes }: EntryOrBatchSubset): void {
    const consumer = this.#activeConsumer;
    indexes?.forEach(() => consumer?.forgetOne(position));
    // Release the entry if the consumer has none of its messages left to acknowledge.
    if (indexes === undefined || consumer?.pending.get(position) === 0) consumer?.forget(position);
  }

  releaseAborted(positions: readonly number[]): void {
    if (positions.length > 0) return this.reset();
    // An aborted cumulative acknowledgement rewinds only for messages that the active consumer never received.
    const { cursor } = this.#context;
    for (const [position, sent] of this.#sentAckSetBySkippedPosition) {
      if (this.#context.hasPendingAck(position)) continue;
      if (cursor.isAcked(position)) this.#sentAckSetBySkippedPosition.delete(position);
      // Preserving order requires a full rewind.
      else if (this.#hasUnsentMessages(position, sent)) return this.reset();
    }
  }

  acknowledgedUpTo(from: number, to: number): void {
    const consumer = this.#activeConsumer;
    if (consumer !== undefined) {
      for (const position of positionsInRange(consumer.pending, from, to)) consumer.forget(position);
    }
  }

  /** Reads again from the first unacknowledged entry. */
  reset(): void {
    for (const consumer of this.#consumers) consumer.forgetAll();
    this.#readPosition = this.#context.cursor.markDelete + 1;
    this.#sentAckSetBySkippedPosition.clear();
    this.#context.scheduleDispatch();
  }

  dispatch(): void {
    if (this.#failoverDelay.isSet) return;
    while (this.#activeConsumer?.canReceive() === true) {
      const position = this.#nextPosition();
      if (position === undefined) return;
      this.#send(this.#activeConsumer, position);
    }
  }

  stats(): DispatcherStats {
    return EMPTY_DISPATCHER_STATS;
  }

  #nextPosition(): number | undefined {
    const { cursor, log } = this.#context;
    for (;;) {
      const position = cursor.nextUnacked(this.#readPosition);
      if (position >= log.readEnd) return undefined;
      this.#readPosition = position + 1;
      const entry = log.entryAt(position);
      if (entry === undefined) this.#context.skipUnstoredEntry(position);
      else if (this.#context.hasPendingAck(position)) this.#sentAckSetBySkippedPosition.set(position, undefined);
      else {
        const sent = entry.batchSize > 0 ? this.#context.unackedOf(position) : undefined;
        if (sent !== undefined && sent !== cursor.unackedOf(position)) {
          this.#sentAckSetBySkippedPosition.set(position, sent);
        }
        return position;
      }
    }
  }

  /** Whether the entry has dispatchable messages that are not in `sent`. */
  #hasUnsentMessages(position: number, sent: AckSet | undefined): boolean {
    if (sent === undefined) return true;
    const now = this.#context.unackedOf(position);
    const batchSize = this.#context.log.entryAt(position)?.batchSize ?? 0;
    for (let index = 0; index < batchSize; index++) if (now?.has(index) !== false && !sent.has(index)) return true;
    return false;
  }

  #send(consumer: BrokerConsumer, position: number): void {
    const ledger = this.#context.log.ledgerOf(position);
    const entry = ledger?.entries[position - ledger.first];
    if (ledger === undefined || entry === undefined) return;
    const unacked = this.#context.unackedOf(position);
    const entryId = position - ledger.first;
    consumer.send(position, { ledgerId: ledger.id, entryId, entry, unacked, redeliveryCount: 0 });
  }

  /** True when the active consumer changed. */
  #reelectActiveConsumer(): boolean {
    const chosen = chooseActiveConsumer(this.#context.topic, this.#consumers);
    if (chosen === this.#activeConsumer) return false;
    this.#activeConsumer = chosen;
    if (chosen !== undefined) this.#startActiveConsumerChange();
    else this.#failoverDelay.cancel();
    return true;
  }

  /** Exclusive starts immediately. Failover waits for late acks from the previous active consumer. */
  #startActiveConsumerChange(): void {
    const delayMs = this.type === 'failover' ? this.#context.options.activeConsumerFailoverDelayMs : 0;
    if (delayMs === 0) this.#finishActiveConsumerChange();
    else this.#failoverDelay.ensureSet(delayMs);
  }

  #finishActiveConsumerChange(): void {
    this.reset();
    if (this.type === 'failover') for (const consumer of this.#consumers) this.#notifyActiveChange(consumer);
  }

  #notifyActiveChange(consumer: BrokerConsumer): void {
    this.#context.deferToNextTurn(() => {
      if (this.#consumers.includes(consumer)) consumer.sink.activeChanged(this.isActive(consumer));
    });
  }
}
