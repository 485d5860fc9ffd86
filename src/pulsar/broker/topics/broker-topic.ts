// One topic, or one partition of a partitioned topic: its log, its subscriptions and its producers.
import type { MessageId } from '../../../core/message/message-id.js';
import { READER_SUBSCRIPTION_PREFIX, type InitialPosition } from '../../../core/message/subscription-spec.js';
import { partitionOf } from '../../../core/message/topic-name.js';
import { notSupported, inUseError, subscriptionNotFound, topicTerminated } from '../base/broker-errors.js';
import type { BrokerProducer } from './broker-producer.js';
import { isDurable } from '../log/broker-store.js';
import type { Stored, StoredTopic } from '../../../ports/broker-store.js';
import { Deduplication } from './deduplication.js';
import type { Entry } from '../log/entry.js';
import { EntryFactory } from '../log/entry-factory.js';
import { LedgerCompactor } from './ledger-compactor.js';
import { restoreIndividualAcks, restoreLedgers } from './restored-topic.js';
import { TopicLog, type Ledger } from '../log/topic-log.js';
import { TopicProducers } from './topic-producers.js';
import { TopicSubscription, type TopicContext } from './topic-subscription.js';
import { TopicTransactions } from '../transactions/topic-transactions.js';
import {
  NON_PERSISTENT_OPTION_OVERRIDES,
  NON_PERSISTENT_ENTRY_ID,
  isNonPersistentName,
  toNonPersistentStore,
} from './non-persistent-topic.js';

export interface AppendResult {
  /** -1:-1 for a duplicate, which is not stored. */
  readonly id: MessageId;
  readonly stored: Stored;
}

export class BrokerTopic {
  readonly name: string;
  readonly partition: number;
  /** Whether the topic is non-persistent. It drops messages that cannot be delivered immediately. */
  readonly isVolatile: boolean;
  readonly log: TopicLog;
  /** Each topic has its own, so that its backlog shares no memory with the messages of busier topics. */
  readonly entryFactory: EntryFactory;
  readonly producers: TopicProducers;
  readonly transactions: TopicTransactions;
  readonly #context: TopicContext;
  readonly #subscriptions = new Map<string, TopicSubscription>();
  readonly #deduplication: Deduplication | undefined;
  readonly #compactor: LedgerCompactor;
  #messagesIn = 0;
  #isTerminated = false;

  constructor(
    context: Omit<TopicContext, 'log' | 'onLedgerConsumed' | 'onAcknowledged' | 'isVolatile'>,
    nextLedgerId: () => number,
  ) {
    const { name, clock } = context;
    this.name = name;
    this.partition = partitionOf(name);
    this.isVolatile = isNonPersistentName(name);
    const options = this.isVolatile ? { ...context.options, ...NON_PERSISTENT_OPTION_OVERRIDES } : context.options;
    this.log = new TopicLog({ entries: options.maxLedgerEntries, bytes: options.maxLedgerBytes }, nextLedgerId);
    this.entryFactory = new EntryFactory(options, clock);
    this.producers = new TopicProducers(name);
    this.#deduplication = options.deduplication
      ? new Deduplication(clock, (producerName) =>
          this.#context.store.changed?.({ kind: 'producer-forgotten', topic: name, producerName }),
        )
      : undefined;
    const store = this.isVolatile ? toNonPersistentStore(context.store) : context.store;
    const { isVolatile, log } = this;
    const compact = (ledger: Ledger, needed: ReadonlySet<number>): void => this.#compact(ledger, needed);
    this.#compactor = new LedgerCompactor({ log, subscriptions: this.#subscriptions, compact });
    this.#context = {
      ...context,
      options,
      store,
      isVolatile,
      log,
      onLedgerConsumed: () => this.#trimIfOldestLedgerConsumed(),
      onAcknowledged: isVolatile ? () => undefined : (from, to) => this.#compactor.onAcknowledged(from, to),
    };
    const readable = (): void => this.#scheduleDispatch();
    const dropped = (positions: readonly number[]): void => this.#dropAbortedEntries(positions);
    const written = (): Stored => (isDurable(store) ? store.written() : undefined);
    const buffered = { name, log, clock, written, readable, dropped };
    this.transactions = new TopicTransactions(buffered, isVolatile, context.transactionBuffers);
  }

  /** Restores the stored state. Call this first. */
  restore({ ledgers, subscriptions, sequenceIds, isTerminated }: StoredTopic): void {
    this.log.restore(restoreLedgers(ledgers));
    this.#deduplication?.restore(sequenceIds);
    this.#isTerminated = isTerminated;
    for (const stored of subscriptions) {
      // A crash left this one behind.
      if (stored.name.startsWith(READER_SUBSCRIPTION_PREFIX)) {
        this.#context.store.changed?.({ kind: 'subscription-deleted', topic: this.name, subscription: stored.name });
        continue;
      }
      const markDelete = this.log.lastPositionUpTo(stored.ledgerId, stored.entryId);
      const subscription = this.#addSubscription(stored.name, markDelete);
      restoreIndividualAcks(subscription.cursor, this.log, stored);
    }
    this.log.seal(this.#awaitsFirstSubscription);
    const entries = ledgers.flatMap((ledger) => ledger.entries);
    for (const entry of entries) this.#messagesIn += entry?.messages.length ?? 0;
    if (entries.some((entry) => entry?.transaction !== undefined) || this.transactions.mayHaveStoredRecords) {
      this.transactions.load();
    }
    this.#releaseUnneededEntries();
  }

  get subscriptions(): ReadonlyMap<string, TopicSubscription> {
    return this.#subscriptions;
  }

  /** The number of messages stored since the topic was created. */
  get messagesIn(): number {
    return this.#messagesIn;
  }

  get isTerminated(): boolean {
    return this.#isTerminated;
  }

  /** The number of connected consumers and producers. As on Pulsar, waiting producers do not count. */
  get clients(): number {
    let clients = this.producers.live.length;
    for (const { consumers } of this.#subscriptions.values()) clients += consumers.length;
    return clients;
  }

  /** Whether it has messages, a producer, or a consumer that does not accept any schema. */
  get isInUse(): boolean {
    if (this.producers.live.length > 0 || (!this.isVolatile && this.log.entryCount > 0)) return true;
    return [...this.#subscriptions.values()].some(({ consumers }) => consumers.some((each) => !each.acceptsAnySchema));
  }

  /**
   * Appends an entry. The entry becomes readable and the receipt is sent once it is stored.
   * @param highestSequenceId The id that deduplication records. By default, a batch has consecutive ids.
   * @throws TransportError TOPIC_TERMINATED; BROKER_ERROR if it is not yet known whether the entry is a duplicate;
   * TRANSACTION_ENDED if its transaction has not joined (see `transactions`).
   */
  append(entry: Entry, highestSequenceId: number = entry.sequenceId + entry.messageCount - 1): AppendResult {
    if (this.#isTerminated) throw topicTerminated(this.name);
    const { transaction } = entry;
    if (transaction !== undefined) this.transactions.checkJoined(transaction);
    if (this.#deduplication?.recordUnlessDuplicate(entry, highestSequenceId) === false) {
      return this.#appendResultForDuplicate(entry);
    }
    const position = this.log.append(entry);
    const id = this.#messageIdAt(position, entry.batchSize);
    const stored = this.#context.store.append(
      id,
      entry,
      this.#deduplication?.sequenceIdToPersist(entry, highestSequenceId),
    );
    if (stored === undefined) {
      if (transaction !== undefined) this.transactions.appended(transaction, position, stored);
      this.#onAppended(position, entry, highestSequenceId);
      return { id, stored };
    }
    const confirmed = stored.then(
      () => this.#onAppended(position, entry, highestSequenceId),
      (error: unknown) => {
        this.log.confirm(position, false);
        this.#deduplication?.recordFailed(entry);
        // Dispatch skips the empty position, which may be all that delays the end of the topic.
        if (this.#isTerminated) this.#scheduleDispatch();
        throw error;
      },
    );
    if (transaction !== undefined) this.transactions.appended(transaction, position, confirmed);
    return { id, stored: confirmed };
  }

  /** The subscription of this name, created at `initialPosition` when there is none. */
  subscription(name: string, initialPosition: InitialPosition): TopicSubscription {
    const known = this.#subscriptions.get(name);
    if (known !== undefined) return known;
    const next = initialPosition === 'earliest' && !this.isVolatile ? this.log.first : this.log.end;
    const place = { topic: this.name, ...this.log.entryIdBefore(next) };
    this.#context.store.changed?.({ kind: 'cursor', subscription: name, ...place });
    return this.#addSubscription(name, next - 1);
  }

  /** @throws TransportError TOPIC_NOT_FOUND; NOT_ALLOWED, unless `force`, while consumers are connected. */
  checkDeletable(subscription: string, force: boolean): void {
    const known = this.#subscriptions.get(subscription);
    if (known === undefined) throw subscriptionNotFound(subscription, this.name);
    const { length } = known.consumers;
    if (length === 0 || force) return;
    const whose = `subscription "${subscription}" of topic "${this.name}"`;
    throw inUseError(`${whose} has ${length} connected consumers; close them first or set "force"`);
  }

  /** Removes the subscription, disconnects its consumers and releases its backlog. */
  deleteSubscription(name: string): void {
    const subscription = this.#subscriptions.get(name);
    // Remove it before notifying clients, so that a reconnect recreates it.
    this.#subscriptions.delete(name);
    this.#context.store.changed?.({ kind: 'subscription-deleted', topic: this.name, subscription: name });
    subscription?.remove();
    this.#releaseUnneededEntries();
  }

  /**
   * Admits a producer or queues it for exclusive access.
   * @throws TransportError PRODUCER_BUSY, PRODUCER_FENCED, TOPIC_TERMINATED.
   */
  attach(producer: BrokerProducer): void {
    if (this.#isTerminated) throw topicTerminated(this.name);
    const before = this.#deduplication === undefined ? [] : this.producers.live;
    this.#notifyDisconnected(this.producers.attach(producer));
    for (const { name } of before) if (!this.producers.has(name)) this.#deduplication?.onProducerDisconnected(name);
    this.#deduplication?.onProducerConnected(producer.name);
    this.#updateLastSequenceId(producer);
  }

  detach(producer: BrokerProducer): void {
    const admitted = this.producers.detach(producer);
    if (admitted !== undefined) this.#updateLastSequenceId(admitted);
    // A waiting producer may have the same name as a connected producer.
    if (!this.producers.has(producer.name)) this.#deduplication?.onProducerDisconnected(producer.name);
  }

  #updateLastSequenceId(producer: BrokerProducer): void {
    producer.lastSequenceId = this.#deduplication?.lastSequenceId(producer.name) ?? -1;
  }

  /** Stops accepting messages. Idempotent. @returns The id of the last message, which may still be being stored. */
  terminate(): MessageId | undefined {
    if (this.isVolatile) throw notSupported(`cannot terminate non-persistent topic "${this.name}"`);
    this.#isTerminated = true;
    this.#context.store.changed?.({ kind: 'topic-terminated', topic: this.name });
    for (const subscription of this.#subscriptions.values()) subscription.topicTerminated();
    return this.lastMessage(this.log.appendEnd);
  }

  /**
   * Acknowledges messages published before `timeMs`, on all subscriptions or on `only`.
   * @throws TransportError TOPIC_NOT_FOUND if the subscription does not exist.
   */
  expire(timeMs: number, only?: string): void {
    if (only !== undefined && !this.#subscriptions.has(only)) throw subscriptionNotFound(only, this.name);
    if (this.#subscriptions.size === 0) return;
    // Messages hidden by an open transaction do not expire.
    const last = Math.min(this.log.positionAt(timeMs), this.log.readEnd) - 1;
    for (const [name, subscription] of this.#subscriptions) {
      if (only === undefined || name === only) subscription.expireUpTo(last);
    }
  }

  /**
   * Disconnects all consumers and starts a new ledger. Trims the ledgers that all subscriptions have consumed,
   * including the newest. No other stored data is lost.
   * @param isRestart Whether the broker simulates a restart, which a durable topic without subscriptions survives.
   */
  unload(isRestart: boolean = false): void {
    for (const subscription of this.#subscriptions.values()) subscription.unload();
    if (this.isVolatile) this.#subscriptions.clear();
    this.transactions.unload();
    this.log.seal(isRestart && this.#awaitsFirstSubscription);
    this.#trimConsumedLedgers();
  }

  /** Disconnects and notifies all clients of a deleted topic. */
  disconnectAll(): void {
    for (const subscription of this.#subscriptions.values()) subscription.remove();
    this.transactions.remove();
    this.#notifyDisconnected(this.producers.disconnectAll());
  }

  /** If true, a restart keeps the messages that a first subscription would have found without it. */
  get #awaitsFirstSubscription(): boolean {
    return this.#subscriptions.size === 0 && isDurable(this.#context.store);
  }

  #addSubscription(name: string, markDelete: number): TopicSubscription {
    const subscription = new TopicSubscription(name, this.#context, markDelete);
    if (this.#isTerminated) subscription.topicTerminated();
    this.#subscriptions.set(name, subscription);
    return subscription;
  }

  /** Resolves when the topic and its subscriptions have applied the outcomes of all ended transactions. */
  async applyTransactionOutcomes(): Promise<void> {
    const applying = [...this.#subscriptions.values()].map((subscription) => subscription.applyTransactionOutcomes());
    await Promise.all([this.transactions.reconcile(), ...applying]);
  }

  /** Waits for transaction operations in progress. Open transactions stay open. */
  async closeTransactions(): Promise<void> {
    const closing = [...this.#subscriptions.values()].map((subscription) => subscription.closeTransactions());
    await Promise.all([this.transactions.close(), ...closing]);
  }

  #notifyDisconnected(producers: readonly BrokerProducer[]): void {
    for (const producer of producers) this.#context.scheduler.later(() => producer.notifyDisconnected());
  }

  /** The last message before position `end`. Skips entries that the store rejected. */
  lastMessage(end: number = this.log.end): MessageId | undefined {
    for (let position = end - 1; position >= this.log.first; position--) {
      const entry = this.log.entryAt(position);
      if (entry !== undefined) return this.#messageIdAt(position, entry.batchSize);
    }
    return undefined;
  }

  #appendResultForDuplicate({ batchSize }: Entry): AppendResult {
    const { partition, name: topic } = this;
    return { id: { ledgerId: -1, entryId: -1, partition, batchIndex: -1, batchSize, topic }, stored: undefined };
  }

  #onAppended(position: number, entry: Entry, highestSequenceId: number): void {
    this.log.confirm(position, true);
    this.#deduplication?.recordPersisted(entry, highestSequenceId);
    this.#messagesIn += entry.messageCount;
    this.#scheduleDispatch();
    if (this.#subscriptions.size === 0) this.#trimConsumedLedgers();
  }

  #scheduleDispatch(): void {
    for (const subscription of this.#subscriptions.values()) subscription.wake();
  }

  /** Removes the entries of an aborted transaction (T-07). */
  #dropAbortedEntries(positions: readonly number[]): void {
    for (const position of positions) this.log.remove(position);
    for (const subscription of this.#subscriptions.values()) subscription.skip(positions);
  }

  /** Like Pulsar, trims only when the slowest cursor enters another ledger (S-25). */
  #trimIfOldestLedgerConsumed(): void {
    for (const { cursor } of this.#subscriptions.values()) if (cursor.place < this.log.oldestLedgerEnd) return;
    this.#trimConsumedLedgers();
  }

  #trimConsumedLedgers(): void {
    let passed = this.log.end;
    for (const { cursor } of this.#subscriptions.values()) passed = Math.min(passed, cursor.markDelete + 1);
    const { firstLedgerId: before } = this.log;
    this.log.trim(passed);
    const { firstLedgerId } = this.log;
    if (firstLedgerId !== before) this.#context.store.changed?.({ kind: 'trimmed', topic: this.name, firstLedgerId });
    this.transactions.trimmed();
  }

  #releaseUnneededEntries(): void {
    this.#trimConsumedLedgers();
    this.#compactor.onAcknowledged(this.log.first, this.log.end - 1);
  }

  #compact(ledger: Ledger, needed: ReadonlySet<number>): void {
    const { store } = this.#context;
    this.log.compact(ledger, needed, !isDurable(store) || store.compact !== undefined);
    if (isDurable(store)) store.compact?.(this.name, ledger);
    this.transactions.trimmed();
  }

  #messageIdAt(position: number, batchSize: number): MessageId {
    const ledger = this.log.ledgerOf(position);
    const entryId = position - (ledger?.first ?? 0);
    const { partition, name: topic } = this;
    if (this.isVolatile) return { ...NON_PERSISTENT_ENTRY_ID, partition, batchIndex: -1, batchSize, topic };
    return { ledgerId: ledger?.id ?? -1, entryId, partition, batchIndex: -1, batchSize, topic };
  }
}
