// One subscription: admits consumers and applies acknowledgements to the cursor, dispatcher and store.
import { TransportError, catchIfPromise } from '../../../core/base/errors.js';
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import type { Clock } from '../../../ports/clock.js';
import type { BrokerConsumer } from '../dispatch/broker-consumer.js';
import { transactionsDisabled } from '../base/broker-errors.js';
import type { ResolvedBrokerOptions } from '../base/broker-options.js';
import type { BrokerStore, Stored } from '../../../ports/broker-store.js';
import { isDurable } from '../log/broker-store.js';
import { Cursor } from '../log/cursor.js';
import type { DispatchContext, Dispatcher, DispatcherStats } from '../dispatch/dispatcher.js';
import { describeKeySharedConflict, type KeySharedSettings } from '../dispatch/key-shared-settings.js';
import { KeySharedDispatcher } from '../dispatch/key-shared-dispatcher.js';
import { SharedDispatcher } from '../dispatch/shared-dispatcher.js';
import { SingleActiveDispatcher } from '../dispatch/single-active-dispatcher.js';
import type { TopicLog } from '../log/topic-log.js';
import type { PendingAckStoreProvider } from '../transactions/pending-ack-store.js';
import type { PendingAcks } from '../transactions/pending-acks.js';
import { PendingAcksLifecycle, type SubscriptionHooks } from '../transactions/pending-acks-lifecycle.js';
import type { TransactionBuffers } from '../transactions/topic-transactions.js';
import type { DispatchScheduler } from '../dispatch/dispatch-scheduler.js';
import type { MessagePosition } from '../log/entry.js';

/** Subscription type names as they appear in Pulsar's error messages. */
const SUBSCRIPTION_TYPE_NAMES: Readonly<Record<SubscriptionType, string>> = {
  exclusive: 'Exclusive',
  failover: 'Failover',
  shared: 'Shared',
  'key-shared': 'Key_Shared',
};

export interface TopicContext {
  /** Full name, with its partition. */
  readonly name: string;
  readonly log: TopicLog;
  readonly clock: Clock;
  readonly options: ResolvedBrokerOptions;
  readonly store: BrokerStore;
  readonly scheduler: DispatchScheduler;
  /** Whether the topic is non-persistent. It drops messages that cannot be delivered immediately. */
  readonly isVolatile: boolean;
  /** Stores transactional acks. Undefined if transactions are disabled. */
  readonly pendingAcks: PendingAckStoreProvider | undefined;
  /** Hides uncommitted messages from consumers. Undefined without transactions. */
  readonly transactionBuffers?: TransactionBuffers | undefined;
  /** A mark-delete position moved past a ledger: it may be trimmed. */
  readonly onLedgerConsumed: () => void;
  /** A subscription no longer needs this inclusive range of positions. */
  readonly onAcknowledged: (from: number, to: number) => void;
}

export class TopicSubscription {
  readonly name: string;
  readonly cursor: Cursor;
  readonly #topic: TopicContext;
  #dispatcher: Dispatcher | undefined;
  /** The acks of open transactions. Created on first use. */
  #transactionAcks: PendingAcksLifecycle | undefined;
  /** On a non-persistent topic, drops undelivered entries after each dispatch. */
  readonly #dropUndeliveredTask = { dispatch: () => this.#dropUndeliveredEntries() };
  /** Whether the topic is terminated. */
  #isTopicTerminated = false;

  constructor(name: string, topic: TopicContext, markDelete: number) {
    this.name = name;
    this.#topic = topic;
    this.cursor = new Cursor(markDelete);
    this.#skipEmptyRanges();
    if (topic.pendingAcks?.mayHaveRecords?.({ topic: topic.name, subscription: name }) !== false) {
      this.#openTransactionAcks();
    }
  }

  get type(): SubscriptionType | undefined {
    return this.#dispatcher?.type;
  }

  get consumers(): readonly BrokerConsumer[] {
    return this.#dispatcher?.consumers ?? [];
  }

  /** Entries that are not acknowledged; a batch counts as one, as in Pulsar's msgBacklog. */
  get backlog(): number {
    return this.#topic.log.end - 1 - this.cursor.markDelete - this.cursor.ackedAboveMarkDelete;
  }

  get batchIndexAck(): boolean {
    return this.#topic.options.batchIndexAck;
  }

  get dispatcherStats(): DispatcherStats | undefined {
    return this.#dispatcher?.stats();
  }

  isActive(consumer: BrokerConsumer): boolean {
    return this.#dispatcher?.isActive(consumer) === true;
  }

  /** @throws TransportError CONSUMER_BUSY when the type or an exclusive consumer forbids it. */
  connect(type: SubscriptionType, consumer: BrokerConsumer): void {
    this.#checkCompatible(type, consumer);
    // The first consumer to connect determines the subscription type and the Key_Shared mode (S-05).
    const known = this.consumers.length === 0 && type === 'key-shared' ? undefined : this.#dispatcher;
    const dispatcher = known?.type === type ? known : this.#newDispatcher(type, consumer.keyShared);
    dispatcher.add(consumer);
    this.#dispatcher = dispatcher;
    this.#transactionAcks?.onConsumerConnecting();
    if (this.#isTopicTerminated) this.#notifyEndOfTopic();
  }

  disconnect(consumer: BrokerConsumer): void {
    consumer.connected = false;
    this.#dispatcher?.remove(consumer);
  }

  /**
   * Disconnects all consumers and keeps only the cursor. Without a durable store, batch index acks are also
   * lost, because Pulsar 4.0.7 does not restore them from cursor metadata.
   */
  unload(): void {
    this.#disconnectAll();
    // A durable store keeps every ack that it confirmed.
    if (!isDurable(this.#topic.store)) this.cursor.clearBatchIndexAcks();
    this.#transactionAcks?.reopen();
  }

  /** Disconnects all consumers of the deleted subscription and discards its pending acks. */
  remove(): void {
    this.#disconnectAll();
    this.#transactionAcks?.onSubscriptionDeleted();
  }

  /** Consumers are notified of the end of the topic once the backlog is empty. */
  topicTerminated(): void {
    this.#isTopicTerminated = true;
    this.#notifyEndOfTopic();
  }

  /** Acknowledges all entries up to `position`, including those that consumers hold. */
  expireUpTo(position: number): void {
    catchIfPromise(this.#acknowledgeEntriesUpTo(position));
  }

  /** Acknowledges positions that are permanently empty. */
  skip(positions: readonly number[]): void {
    for (const position of positions) this.cursor.acknowledge(position);
    this.#notifyIfLedgerOrTopicConsumed();
    for (const position of positions) this.#topic.onAcknowledged(position, position);
  }

  /** Call when new entries or permits arrive. */
  wake(): void {
    if (this.consumers.length > 0 && this.#dispatcher !== undefined) this.#scheduleDispatch(this.#dispatcher);
    else if (this.#topic.isVolatile) this.#dropUndeliveredEntries();
  }

  redeliver(consumer: BrokerConsumer, positions: Iterable<number>): void {
    this.#dispatcher?.redeliver(consumer, positions);
  }

  /** Atomic: nothing is dispatched between blocking the keys of `nacked` and requeuing `returned`. */
  negativeAcknowledgeOrdered(consumer: BrokerConsumer, nacked: Iterable<number>, returned: Iterable<number>): void {
    this.#dispatcher?.negativeAcknowledgeOrdered(consumer, nacked, returned);
  }

  /**
   * A duplicate ack has no effect but is stored again, because the earlier write may have failed. An index into
   * a non-batched entry means the whole entry.
   * @param consumer Undefined for a transaction commit.
   */
  acknowledge(consumer: BrokerConsumer | undefined, place: MessagePosition): Stored {
    const { position } = place;
    const batchSize = this.#topic.log.entryAt(position)?.batchSize ?? 0;
    const single = place.batchIndex >= 0 && place.batchIndex < batchSize;
    if (single && this.#ignoresBatchIndexAck(consumer, position)) return this.#handleIgnoredBatchIndexAck(position);
    const effect = single
      ? this.cursor.acknowledgeIndex(position, place.batchIndex, batchSize)
      : this.cursor.acknowledge(position);
    if (effect === 'duplicate') return this.#persistAck(position, single ? place.batchIndex : -1, false);
    const batchIndex = effect === 'partial' ? place.batchIndex : -1;
    this.#transactionAcks?.currentAcks.onNonTransactionalAck(position, batchIndex);
    if (effect === 'partial') this.#dispatcher?.acknowledgedOne(consumer, position);
    else this.#dispatcher?.acknowledged(consumer, position);
    const stored = this.#persistAck(position, batchIndex, false);
    this.#notifyIfLedgerOrTopicConsumed();
    if (effect === 'whole') this.#topic.onAcknowledged(position, position);
    return stored;
  }

  /** Acknowledges cumulatively up to and including this message, which may be inside a batch. */
  acknowledgeUpTo(consumer: BrokerConsumer | undefined, place: MessagePosition): Stored {
    const { position, batchIndex } = place;
    const batchSize = this.#topic.log.entryAt(position)?.batchSize ?? 0;
    if (batchIndex < 0 || batchIndex >= batchSize - 1) return this.#acknowledgeEntriesUpTo(position);
    const before = this.#acknowledgeEntriesUpTo(position - 1);
    const inside: Stored[] = [before];
    for (let index = 0; index <= batchIndex; index++) {
      inside.push(this.acknowledge(consumer, { position, batchIndex: index }));
    }
    return whenAllStored(inside);
  }

  /**
   * Acknowledges the messages atomically in the transaction with this key. The acks apply on commit.
   * @throws TransportError TRANSACTION_CONFLICT, TRANSACTION_ENDED; NOT_ALLOWED if transactions are disabled.
   */
  async acknowledgeIn(transaction: string, places: readonly MessagePosition[]): Promise<void> {
    await this.#requirePendingAcks().acknowledge(transaction, places);
  }

  /** The cumulative form of `acknowledgeIn`. @throws TransportError as for `acknowledgeIn`. */
  async acknowledgeUpToIn(transaction: string, place: MessagePosition): Promise<void> {
    await this.#requirePendingAcks().acknowledgeUpTo(transaction, [place]);
  }

  async applyTransactionOutcomes(): Promise<void> {
    await this.#transactionAcks?.currentAcks.reconcile();
  }

  /** Waits for transactional acknowledgements in progress. Open transactions stay open. */
  async closeTransactions(): Promise<void> {
    await this.#transactionAcks?.close();
  }

  /** Periodically checks for finished transactions in case a notification was missed. */
  reconcileTransactions(): void {
    this.#transactionAcks?.currentAcks.reconcileIfDue();
  }

  /** Disconnects consumers and starts over at this message: the broker sends it first. */
  seek({ position, batchIndex }: MessagePosition): void {
    const { log } = this.#topic;
    const disconnected = this.#dispatcher?.removeForSeek() ?? [];
    const firstUnacked = this.cursor.markDelete + 1;
    this.cursor.reset(Math.min(Math.max(position, log.first), log.end) - 1);
    const place = { topic: this.#topic.name, ...log.entryIdBefore(this.cursor.markDelete + 1) };
    this.#topic.store.changed?.({ kind: 'cursor', subscription: this.name, ...place });
    const batchSize = log.entryAt(position)?.batchSize ?? 0;
    // Earlier messages in the batch count as acknowledged.
    if (this.batchIndexAck && batchIndex < batchSize) {
      for (let index = 0; index < batchIndex; index++) {
        this.cursor.acknowledgeIndex(position, index, batchSize);
        catchIfPromise(this.#persistAck(position, index, false));
      }
    }
    this.#skipEmptyRanges();
    this.#dispatcher?.reset();
    this.#notifyDisconnected(disconnected);
    this.#notifyIfLedgerOrTopicConsumed();
    this.#topic.onAcknowledged(firstUnacked, this.cursor.markDelete);
  }

  /** Keeps positions without entries out of the backlog. */
  #skipEmptyRanges(): void {
    for (const [from, to] of this.#topic.log.emptyRanges()) this.cursor.skipRange(from, to);
  }

  /** Without batch index acknowledgement, only a commit makes the broker track the messages of a batch. */
  #ignoresBatchIndexAck(consumer: BrokerConsumer | undefined, position: number): boolean {
    return !this.batchIndexAck && consumer !== undefined && this.cursor.unackedOf(position) === undefined;
  }

  /** The redelivery count is still reset, and a finished entry is recorded again. */
  #handleIgnoredBatchIndexAck(position: number): Stored {
    this.#dispatcher?.acknowledgedOne(undefined, position);
    return this.cursor.isAcked(position) ? this.#persistAck(position, -1, false) : undefined;
  }

  #notifyDisconnected(consumers: readonly BrokerConsumer[]): void {
    for (const consumer of consumers) {
      consumer.connected = false;
      this.#topic.scheduler.later(() => consumer.sink.disconnected());
    }
  }

  #acknowledgeEntriesUpTo(position: number): Stored {
    const from = this.cursor.markDelete + 1;
    if (!this.cursor.acknowledgeUpTo(position)) return this.#persistAck(position, -1, true);
    this.#transactionAcks?.currentAcks.onNonTransactionalAckRange(from, this.cursor.markDelete);
    this.#dispatcher?.acknowledgedUpTo(from, position);
    const stored = this.#persistAck(position, -1, true);
    this.#notifyIfLedgerOrTopicConsumed();
    this.#topic.onAcknowledged(from, position);
    return stored;
  }

  #disconnectAll(): void {
    const disconnected = this.#dispatcher?.removeAll() ?? [];
    this.#dispatcher = undefined;
    this.#notifyDisconnected(disconnected);
  }

  #requirePendingAcks(): PendingAcks {
    const acks = (this.#transactionAcks ?? this.#openTransactionAcks())?.currentAcks;
    if (acks === undefined) throw transactionsDisabled();
    acks.reconcileIfDue();
    return acks;
  }

  #openTransactionAcks(): PendingAcksLifecycle | undefined {
    const { pendingAcks, isVolatile } = this.#topic;
    if (pendingAcks === undefined || isVolatile) return undefined;
    const steps: SubscriptionHooks = {
      subscription: this.name,
      cursor: this.cursor,
      removeFromConsumer: (part) => this.#dispatcher?.removeFromConsumer(part),
      acknowledge: (place) => this.acknowledge(undefined, place),
      acknowledgeUpTo: (place) => this.acknowledgeUpTo(undefined, place),
      redeliver: (positions) => this.#dispatcher?.releaseAborted(positions),
      onAcksRecovered: () => this.wake(),
      onAckRecoveryFailed: () => this.#disconnectAll(),
    };
    this.#transactionAcks = new PendingAcksLifecycle(this.#topic, steps, pendingAcks);
    return this.#transactionAcks;
  }

  #persistAck(position: number, batchIndex: number, cumulative: boolean): Stored {
    const { store, name: topic, log } = this.#topic;
    const ledger = log.ledgerOf(position);
    // A trimmed entry was already acknowledged, but that write may still be in progress.
    if (ledger === undefined) return isDurable(store) ? store.written() : undefined;
    const { id: ledgerId } = ledger;
    const entryId = position - ledger.first;
    return store.acknowledge({ topic, subscription: this.name, ledgerId, entryId, batchIndex, cumulative });
  }

  #notifyEndOfTopic(): void {
    const { log } = this.#topic;
    if (this.backlog > 0 || log.end < log.appendEnd) return;
    for (const consumer of this.consumers) this.#topic.scheduler.later(() => consumer.sink.endOfTopic?.());
  }

  #notifyIfLedgerOrTopicConsumed(): void {
    if (this.#isTopicTerminated) this.#notifyEndOfTopic();
    if (this.cursor.place >= this.#topic.log.oldestLedgerEnd) this.#topic.onLedgerConsumed();
  }

  #checkCompatible(type: SubscriptionType, { keyShared }: BrokerConsumer): void {
    const current = this.#dispatcher;
    if (current === undefined || current.consumers.length === 0) return;
    if (current.type !== type) {
      throw consumerBusy(
        `Subscription is of different type. Active subscription type of '${SUBSCRIPTION_TYPE_NAMES[current.type]}' ` +
          `is different than the connecting consumer's type '${SUBSCRIPTION_TYPE_NAMES[type]}'.`,
      );
    }
    if (type === 'exclusive') throw consumerBusy('Exclusive consumer is already connected');
    const problem = describeKeySharedConflict(current.consumers[0]?.keyShared, keyShared);
    if (problem !== undefined) throw consumerBusy(problem);
  }

  #newDispatcher(type: SubscriptionType, keyShared: KeySharedSettings | undefined): Dispatcher {
    const { name: topic, log, clock, options, scheduler, isVolatile } = this.#topic;
    const context: DispatchContext = {
      topic,
      log,
      clock,
      options,
      cursor: this.cursor,
      supportsDelayedDelivery: !isVolatile,
      scheduleDispatch: () => this.#scheduleDispatch(dispatcher),
      deferToNextTurn: (report: () => void) => scheduler.later(report),
      skipUnstoredEntry: (position: number) => this.skip([position]),
      hasPendingAck: (position: number) => this.#transactionAcks?.currentAcks.shouldSkipDispatch(position) === true,
      unackedOf: (position: number) => (this.#transactionAcks?.currentAcks ?? this.cursor).unackedOf(position),
    };
    const dispatcher = dispatcherFor(type, context, keyShared);
    return dispatcher;
  }

  #scheduleDispatch(dispatcher: Dispatcher): void {
    const { scheduler, isVolatile } = this.#topic;
    // Nothing may be dispatched before the pending acks are recovered.
    if (this.#transactionAcks !== undefined && this.#transactionAcks.currentAcks.state !== 'ready') return;
    scheduler.schedule(dispatcher);
    if (isVolatile) scheduler.schedule(this.#dropUndeliveredTask);
  }

  /** Sent entries need no acknowledgement, and unsent entries are dropped. */
  #dropUndeliveredEntries(): void {
    void this.#acknowledgeEntriesUpTo(this.#topic.log.end - 1);
  }
}

/** Returns undefined if all writes are already complete. */
export function whenAllStored(all: readonly Stored[]): Stored {
  if (all.length === 0) return undefined;
  const open = all.filter((stored) => stored !== undefined);
  return open.length === 0 ? undefined : Promise.all(open).then(() => undefined);
}

function dispatcherFor(
  type: SubscriptionType,
  context: DispatchContext,
  keyShared: KeySharedSettings | undefined,
): Dispatcher {
  switch (type) {
    case 'shared':
      return new SharedDispatcher(context);
    case 'key-shared':
      return new KeySharedDispatcher(context, keyShared);
    case 'exclusive':
    case 'failover':
      return new SingleActiveDispatcher(type, context);
  }
}

function consumerBusy(message: string): TransportError {
  return new TransportError('CONSUMER_BUSY', message, { retriable: true });
}
