// The wire channel of one topic or partition. Turns entries into messages and settles them, across the registrations
// that its registrar creates.
import { DEFAULT_CHUNK_LIMITS, MAX_CHUNKS_PER_MESSAGE } from '../../shared/chunks/chunk.js';
import { TransportError, catchIfPromise, toError } from '../../../core/base/errors.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import type { EntryPosition, MessageId } from '../../../core/message/message-id.js';
import { supportsIndividualRedelivery } from '../../../core/message/subscription-spec.js';
import { hasSegmentSuffix, partitionOf } from '../../../core/message/topic-name.js';
import type { BacklogExtent } from '../../../ports/backlog-browsing.js';
import type { TopicHold } from '../../../ports/prefetch-control.js';
import type { SubscriptionState } from '../../../ports/transport.js';
import type { ExtendedChannel } from '../../shared/subscriptions/extended-subscription.js';
import type { PermitChannel } from '../../shared/subscriptions/permit-flow.js';
import { isInEntriesOf, type ChannelOwner } from '../../shared/subscriptions/topic-channel.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';
import type { WireContext } from '../cluster/wire-context.js';
import { alreadyClosedError, connectionLostError } from '../network/server-errors.js';
import type { CommandBody } from '../protocol/commands.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { BatchAckState } from './acks/batch-acks.js';
import { EntryAcks, toEntryIdData } from './acks/entry-acks.js';
import { buildOrderedNackCommands, usesOrderedNacks } from './acks/ordered-negative-ack.js';
import { ACK_TYPE_NUMBERS, PendingAcks, type AckType } from './acks/pending-acks.js';
import { TransactionalAcks } from './acks/transactional-acks.js';
import type { BacklogReading } from './backlog-poller.js';
import { ConsumerRegistrar, type RegistrarOwner } from './consumer-registrar.js';
import type { ConsumedTopic, ConsumerRegistration } from './consumer-registration.js';
import type { LastMessageIdResponse } from './dispatch/last-message.js';
import { EntryDecodeQueue } from './entries/entry-decode-queue.js';
import type { EntryAction, UnfinishedChunks } from './entries/entry-router.js';
import { withEndOfSegment } from './segment-end.js';
import type { ConsumerSpec } from './subscribe-command.js';

/** Callbacks from a consumer to its subscription. */
export interface ConsumerOwner extends ChannelOwner {
  /**
   * Whether the initial topics are attached. After that, missing broker support suspends a topic instead of failing.
   */
  readonly isOpen: () => boolean;
}

export class TopicConsumer implements ExtendedChannel, PermitChannel, RegistrarOwner {
  /** Full name, with its partition. */
  readonly topic: string;
  isWaitingForOlderSegments = false;
  readonly #consumed: ConsumedTopic;
  readonly #spec: ConsumerSpec;
  readonly #owner: ConsumerOwner;
  readonly #partition: number;
  readonly #registrar: ConsumerRegistrar;
  readonly #decodeQueue: EntryDecodeQueue;
  readonly #entryAcks = new EntryAcks();
  readonly #pendingAcks: PendingAcks;
  readonly #transactionalAcks: TransactionalAcks;
  #reportedState: SubscriptionState['state'] = 'lost';
  #prefetchTarget = 0;
  /** Replaces a higher target during a hold. */
  #heldPrefetch: number | undefined;
  /** Seeks run one at a time. Never rejects. */
  #lastSeek = Promise.resolve();

  /** @param brokerName the name in commands, which differs for a segment. */
  constructor(context: WireContext, topic: string, spec: ConsumerSpec, owner: ConsumerOwner, brokerName = topic) {
    const { clock, logger, maxDecompressedBytes, encryption } = context.options;
    const partition = partitionOf(topic);
    this.#consumed = { context, spec, topic, brokerName, partition };
    const registrar = new ConsumerRegistrar(this.#consumed, this);
    this.topic = topic;
    this.#spec = spec;
    this.#owner = owner;
    this.#partition = partition;
    this.#registrar = registrar;
    this.#decodeQueue = new EntryDecodeQueue({
      topic,
      partition,
      acks: this.#entryAcks,
      clock,
      logger,
      spec,
      stallReporter: context.reports,
      maxDecompressedBytes,
      encryption,
      chunkLimits: spec.chunkLimits ?? DEFAULT_CHUNK_LIMITS,
      isFromStaleDelivery: (message) => registrar.current?.isStale(message) ?? true,
      isForClosedConsumer: ({ consumerId }) => consumerId !== registrar.current?.consumerId,
      canReceive: () => registrar.current?.canReceive === true,
      // The broker sends a reader up to 100 whole batches at once. Decoded, they would outlive several garbage collections.
      // Other consumers must see every message that has arrived, to return it to the broker or hold back its key.
      isReceiveQueueFull: () => spec.startOf !== undefined && this.queuedMessageCount > spec.prefetch,
      onPartlyAckedBatch: (batch) => registrar.current?.partialBatches.recordPartialBatch(batch),
      applyEntryAction: (action, permitsUsed) => this.#applyEntryAction(action, permitsUsed),
    });
    this.#pendingAcks = new PendingAcks(
      clock,
      (run) => (registrar.current === undefined ? clock.nextTurn(run) : registrar.current.connection.atEndOfTurn(run)),
      (type, ids) => this.#sendAcks(type, ids),
      (items) => this.#entryAcks.onAcksConfirmed(items),
    );
    const settling = { subscription: spec.subscription, entryAcks: this.#entryAcks, acks: this.#pendingAcks };
    this.#transactionalAcks = new TransactionalAcks(this, settling);
  }

  get state(): SubscriptionState {
    const { latest, current } = this.#registrar;
    const orderedNegativeAck = usesOrderedNacks(this.#spec, current?.connection);
    return { topic: this.topic, connection: latest?.generation ?? 0, state: this.#reportedState, orderedNegativeAck };
  }

  /** This topic's messages in the receive queue. */
  get queuedMessageCount(): number {
    return this.#registrar.latest?.permits.queuedMessageCount ?? 0;
  }

  get unusedPermits(): number {
    return this.#registrar.latest?.permits.availableAtBroker ?? 0;
  }

  get prefetchTarget(): number {
    return this.#heldPrefetch === undefined ? this.#prefetchTarget : Math.min(this.#heldPrefetch, this.#prefetchTarget);
  }

  get maySuspend(): boolean {
    return this.#owner.isOpen();
  }

  get unfinishedChunks(): UnfinishedChunks {
    return this.#decodeQueue.unfinishedChunks;
  }

  /** False while it is disconnected or seeking. */
  get canSettle(): boolean {
    return this.#registrar.latest?.canSettle === true;
  }

  /** Whether every acknowledgement has its receipt, and its transaction has ended. */
  get hasNoPendingAcks(): boolean {
    return this.#pendingAcks.isEmpty && this.#transactionalAcks.isIdle;
  }

  get roundTripMs(): number {
    return this.#pendingAcks.roundTripMs;
  }

  get hasReachedEnd(): boolean {
    return this.#registrar.latest?.hasReachedEnd === true;
  }

  /** @throws TransportError */
  open(): Promise<void> {
    return this.#registrar.open();
  }

  /** See `PrefetchControl.replaceConsumer`. */
  async resubscribeWithNewConsumerId(isAllowed: () => boolean): Promise<boolean> {
    // An aborted transaction gives its messages back to the consumer that held them.
    if (!this.#transactionalAcks.isIdle) return false;
    return this.#registrar.replace(() => {
      if (!this.hasNoPendingAcks || !isAllowed()) return false;
      this.#prefetchTarget = 0;
      return true;
    });
  }

  /** See `PrefetchControl.holdTopic`. */
  hold(): TopicHold | undefined {
    const registration = this.#registrar.current;
    if (registration === undefined) return undefined;
    this.#heldPrefetch = 0;
    const whileHeld = (action: () => void) => (): void => {
      if (this.#heldPrefetch !== undefined && registration.canSettle) action();
    };
    return {
      sample: whileHeld(() => {
        this.#heldPrefetch = 1;
        this.redeliverAll();
      }),
      release: whileHeld(() => {
        this.#heldPrefetch = undefined;
        registration.topUpPermits();
      }),
      resubscribe: whileHeld(() => this.#registrar.resubscribe('an earlier transaction on the partition has ended')),
    };
  }

  /** Flushes acknowledgements and closes the consumer. Idempotent. */
  async close(): Promise<void> {
    const wasConnected = this.#registrar.current !== undefined;
    this.#decodeQueue.reset();
    this.#pendingAcks.flush();
    await this.#registrar.close();
    if (wasConnected) this.#pendingAcks.failAll(alreadyClosedError(`subscription "${this.#spec.subscription}"`));
  }

  checkConnected(): ConsumerRegistration {
    return this.#registrar.checkConnected();
  }

  checkCanSettle(): ConsumerRegistration {
    const registration = this.#registrar.checkConnected();
    if (registration.canSettle) return registration;
    throw connectionLostError(`subscription "${this.#spec.subscription}" on ${this.topic} has a seek in progress`);
  }

  checkCumulativeAck(id: MessageId): void {
    this.#decodeQueue.checkCumulativeAck(id);
  }

  /** @throws PulseworkError MESSAGE_ID_INVALID when `id` cannot be acknowledged. */
  checkAckableId(id: MessageId): void {
    this.#entryAcks.checkMessageId(id);
  }

  /** The target also applies to later registrations. */
  grantPermitsUpTo(target: number): void {
    this.#prefetchTarget = target;
    this.#registrar.latest?.topUpPermits();
  }

  recordDequeued(messages: number): void {
    this.#registrar.latest?.permits.recordDequeued(messages);
    if (this.queuedMessageCount <= 0) this.#decodeQueue.onReceiveQueueEmpty();
  }

  /** Not async: calls in one event loop turn share a promise, which avoids a costly allocation per message. */
  acknowledge(ids: readonly MessageId[]): Promise<void> {
    try {
      this.checkCanSettle();
    } catch (error) {
      return Promise.reject(toError(error));
    }
    let last: Promise<void> | undefined;
    let all: Promise<void> | undefined;
    for (const id of ids) {
      const receipt = this.#pendingAcks.add(this.#entryAcks.acknowledge(id));
      if (receipt !== last) all = all === undefined ? receipt : Promise.all([all, receipt]).then(() => undefined);
      last = receipt;
    }
    return all ?? Promise.resolve();
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    this.checkCanSettle();
    const items = this.#entryAcks.acknowledgeThrough(id);
    await Promise.all(items.map((item) => this.#pendingAcks.addCumulative(item)));
  }

  acknowledgeInTransaction(
    transaction: OpenTransaction,
    ids: readonly MessageId[],
    sending: () => void,
  ): Promise<void> {
    return this.#transactionalAcks.acknowledge(transaction, ids, sending);
  }

  acknowledgeCumulativeInTransaction(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void> {
    return this.#transactionalAcks.acknowledgeCumulative(transaction, id, sending);
  }

  redeliver(ids: readonly MessageId[]): void {
    const registration = this.checkCanSettle();
    this.#pendingAcks.flush();
    const needsResubscribe = ids.some((id) => this.#entryAcks.chunkedAcks.get(id)?.isHeldByClosedConsumer);
    const entries = this.#prepareEntriesForRedelivery(ids);
    // Otherwise the chunks use up the permits of a read in progress, whose chunks the broker then skips. See `StalledChunks`.
    if (this.#spec.type === 'shared' && entries.length > ids.length) {
      registration.grantExtraPermits(registration.permits.reserveForRedelivery(entries.length, this.prefetchTarget));
    }
    registration.redeliver(entries);
    if (needsResubscribe) this.#resubscribeForEntries();
    else registration.topUpPermits();
  }

  redeliverAll(): void {
    // A standby holds nothing. If its request crossed a takeover, Pulsar 4.0.7 would send the backlog up to three times.
    if (this.#registrar.current?.isActive === false) return;
    this.rewind();
    this.#registrar.current?.expectDelivery();
  }

  /** Without broker support, `returned` is redelivered normally, which raises its count. */
  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    const registration = this.#registrar.latest;
    if (registration?.canSettle !== true) return;
    const { connection, consumerId } = registration;
    if (!usesOrderedNacks(this.#spec, connection)) return returned.length === 0 ? undefined : this.redeliver(returned);
    this.#pendingAcks.flush();
    const failed = this.#entryAcks.toNackIdData(nacked);
    for (const command of buildOrderedNackCommands(consumerId, failed, this.#prepareEntriesForRedelivery(returned))) {
      connection.send('NEGATIVE_ACK', command);
    }
    registration.topUpPermits();
  }

  /** Seeks, then waits up to `requestTimeoutMs` for the consumer to reconnect. */
  seek(to: SeekTarget): Promise<void> {
    const seeking = this.#lastSeek.then(() => {
      this.#pendingAcks.flush();
      const onMoved = (): void => this.#entryAcks.batchAcks.onSeekCompleted(to, this.#partition);
      return this.#registrar.seek(this.#entryAcks.resolveSeekTarget(to), onMoved);
    });
    this.#lastSeek = seeking.catch(() => undefined);
    return seeking;
  }

  /** @throws TransportError; PulseworkError MESSAGE_ID_INVALID above 2^53-1. */
  async fetchLastMessage(): Promise<LastMessageIdResponse> {
    const reported = await this.fetchReportedLastMessage();
    return hasSegmentSuffix(this.topic) ? withEndOfSegment(this.#consumed, reported) : reported;
  }

  /** One request, whose `last` can be outdated on a segment. */
  async fetchReportedLastMessage(): Promise<LastMessageIdResponse> {
    return this.checkConnected().fetchLastMessage();
  }

  /** Resolves when the broker has answered a request, even with an error, or the connection is known to be lost. */
  async confirmConnection(): Promise<void> {
    const failure: unknown = await this.fetchReportedLastMessage().catch((error: unknown) => error);
    if (failure instanceof TransportError && failure.code === 'CALL_TIMED_OUT') await this.confirmConnection();
  }

  /** Only dead letter topics need `last`, and they have no segments. @throws TransportError */
  async fetchBacklogExtent(): Promise<BacklogExtent> {
    const { last } = await this.fetchReportedLastMessage();
    return { last, entries: await this.fetchBacklogEntryCount() };
  }

  async fetchMarkDeletePosition(): Promise<Pick<MessageId, 'ledgerId' | 'entryId'> | undefined> {
    return (await this.fetchReportedLastMessage()).markDeletePosition;
  }

  /** The unacknowledged entries of the whole subscription. @throws TransportError */
  async fetchBacklogEntryCount(): Promise<number | undefined> {
    return (await this.checkCanSettle().fetchStats())?.msgBacklog;
  }

  get lastBacklog(): BacklogReading | undefined {
    return this.#registrar.latest?.lastBacklog;
  }

  /** How many messages the broker has sent this consumer without an acknowledgement. Undefined if it cannot be asked. */
  async fetchUnackedCount(): Promise<number | undefined> {
    const registration = this.#registrar.latest;
    if (registration?.canSettle !== true) return undefined;
    return (await registration.fetchStats().catch(() => undefined))?.unackedMessages;
  }

  onRegistered(registration: ConsumerRegistration): void {
    this.#entryAcks.onSubscribed();
    this.#reportState(registration.isSuspended ? 'suspended' : 'connected');
    if (registration.isActive !== undefined) this.#reportState(registration.isActive ? 'active' : 'standby');
    this.#transactionalAcks.reacknowledgeCommitted();
    registration.topUpPermits();
  }

  onRegistrationLost(reason: Error): void {
    this.#heldPrefetch = undefined;
    this.#spec.onChunksLost?.(this.topic, this.state.connection, this.unfinishedChunks.unfinishedEntries());
    this.#decodeQueue.reset();
    const lost = connectionLostError(`subscription "${this.#spec.subscription}": ${reason.message}`, reason);
    this.#pendingAcks.failAll(lost);
    this.#transactionalAcks.failAll(lost);
    if (this.#reportedState !== 'lost') this.#reportState('lost');
  }

  onEntry(position: EntryPosition, message: CommandBody<'MESSAGE'>, section: Buffer, generation: number): void {
    this.#registrar.resetBackoff();
    this.#decodeQueue.enqueue(position, message, section, generation);
  }

  onActiveChanged(isActive: boolean): void {
    // The broker redelivers all unsettled messages to the new active consumer.
    if (!isActive) {
      this.#heldPrefetch = undefined;
      this.#decodeQueue.discardIncompleteChunks();
      this.#entryAcks.markAllNacked();
    }
    // Otherwise the SUBSCRIBE is unanswered, and `onRegistered` reports the status.
    if (this.#registrar.current !== undefined) this.#reportState(isActive ? 'active' : 'standby');
    // A hold may have used up the permits.
    this.#registrar.current?.topUpPermits();
  }

  rewind(): void {
    const registration = this.checkCanSettle();
    this.#pendingAcks.flush();
    this.#decodeQueue.discardIncompleteChunks();
    this.#owner.dropQueued(this.topic);
    registration.redeliverAll();
    registration.topUpPermits();
  }

  acknowledgeCompletedBatch(batch: BatchAckState): void {
    catchIfPromise(this.#pendingAcks.add(batch));
  }

  #applyEntryAction(action: EntryAction, permitsUsed: number): void {
    const { current: registration, location } = this.#registrar;
    if (registration === undefined) return; // The broker redelivers everything anyway.
    const messages = action.kind === 'deliver' ? location.appendClusterToSchemaVersions(action.messages) : [];
    registration.recordDecodedEntry(permitsUsed, messages.length);
    if (messages.length > 0) this.#owner.onMessages(messages);
    else registration.topUpPermits();
    if (action.kind === 'discard') {
      const { connection, consumerId } = registration;
      const messageId = action.entries.map(toEntryIdData);
      connection.send('ACK', { consumerId, ackType: ACK_TYPE_NUMBERS.individual, messageId });
    }
    if (action.kind === 'resubscribe') this.#resubscribeForEntries();
    if (action.kind !== 'redeliver' || !registration.canSettle) return;
    if (supportsIndividualRedelivery(this.#spec.type)) registration.redeliver(action.entries.map(toEntryIdData));
    else this.redeliverAll();
  }

  /** On Shared, Pulsar 4.0.7 keeps routing an unfinished message to the closed consumer, and blocks if that has no permits. */
  #resubscribeForEntries(): void {
    const reason = 'a corrupt entry or a missing chunk is requested again';
    this.#pendingAcks.flush();
    if (this.#spec.type !== 'shared') return this.#registrar.resubscribe(reason);
    this.#registrar.current?.sendFlow(MAX_CHUNKS_PER_MESSAGE);
    this.#registrar.resubscribeAndForward(reason);
  }

  #sendAcks(type: AckType, messageId: readonly MessageIdData[]): Promise<unknown> {
    const registration = this.#registrar.current;
    if (registration === undefined) {
      return Promise.reject(connectionLostError(`cannot acknowledge on ${this.topic}: the connection was lost`));
    }
    const { connection, consumerId } = registration;
    return connection.requestAck({ consumerId, ackType: ACK_TYPE_NUMBERS[type], messageId }, this.topic);
  }

  /** Releases messages locally and returns their entry ids for the broker. */
  #prepareEntriesForRedelivery(ids: readonly MessageId[]): readonly MessageIdData[] {
    // Drop queued copies first, or they would be delivered in addition to the redelivered ones (N-33).
    this.#owner.dropQueued(this.topic, isInEntriesOf(ids));
    return this.#entryAcks.markNacked(ids.map((id) => ({ ...id, partition: this.#partition }))).map(toEntryIdData);
  }

  #reportState(state: SubscriptionState['state']): void {
    this.#reportedState = state;
    this.#owner.onStateChanged(this.state);
  }
}
