// One SUBSCRIBE of a consumer. Owns what the broker forgets with it, such as permits, and the checks that watch it.
// It ends as a whole, and the next SUBSCRIBE gets a new object.
import type { EntryPosition } from '../../../core/message/message-id.js';
import { supportsIndividualRedelivery } from '../../../core/message/subscription-spec.js';
import { hasSegmentSuffix, isNonPersistentTopic } from '../../../core/message/topic-name.js';
import type { WireContext } from '../cluster/wire-context.js';
import type { BrokerAddress, Connection, ConsumerListener } from '../network/connection.js';
import { connectionLostError } from '../network/server-errors.js';
import type { HostPort } from '../network/service-url.js';
import type { CommandBody } from '../protocol/commands.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { BatchAckState } from './acks/batch-acks.js';
import { lacksRequiredOrderedNacks } from './acks/ordered-negative-ack.js';
import { PartialBatchCompleter } from './acks/partial-batch-completer.js';
import type { BacklogReading } from './backlog-poller.js';
import { DispatchNudger, type BacklogTrend } from './dispatch/dispatch-nudger.js';
import { DispatchWatchdog } from './dispatch/dispatch-watchdog.js';
import { markDeleteIfBacklogged, requestLastMessageId, type LastMessageIdResponse } from './dispatch/last-message.js';
import { checkForOrphanedReader } from './orphaned-reader-check.js';
import { Permits } from './dispatch/permits.js';
import { UnackedLimitMonitor } from './dispatch/unacked-limit-monitor.js';
import { buildSubscribeCommand, type ConsumerSpec } from './subscribe-command.js';

/** A grant of this size is flushed immediately. */
const MIN_PERMITS_TO_FLUSH_IMMEDIATELY = 100;

/** What all registrations of one consumer have in common. */
export interface ConsumedTopic {
  readonly context: WireContext;
  readonly spec: ConsumerSpec;
  /** Full name, with its partition. */
  readonly topic: string;
  /** The name in commands, which differs for a segment. */
  readonly brokerName: string;
  readonly partition: number;
}

/** The consumer, which keeps the messages and acknowledgements. */
export interface RegistrationOwner {
  /** How many messages the subscription wants to have queued or in flight. */
  readonly prefetchTarget: number;
  /** @param section as in `ConsumerListener.message`. */
  onEntry(position: EntryPosition, message: CommandBody<'MESSAGE'>, section: Buffer, generation: number): void;
  onActiveChanged(isActive: boolean): void;
  /** Drops the queued messages and calls `redeliverAll`. */
  rewind(): void;
  acknowledgeCompletedBatch(batch: BatchAckState): void;
}

export interface RegistrationAttempt {
  readonly connection: Connection;
  readonly consumerId: number;
  /** The last registration that the broker accepted. */
  readonly previous: ConsumerRegistration | undefined;
  /** The broker or the connection has ended this registration. */
  readonly onDetached: (reason: Error, assigned: BrokerAddress | undefined) => void;
  readonly onMigrated: (cluster: readonly HostPort[]) => void;
}

/** Settling during a seek would apply to the old position. Only a failed seek leads back to `registered`. */
type RegistrationPhase = 'subscribing' | 'registered' | 'seeking' | 'ended';

export class ConsumerRegistration implements ConsumerListener {
  readonly connection: Connection;
  readonly consumerId: number;
  /** Counts the consumer's accepted registrations from 1. Messages carry it as `connection`. */
  readonly generation: number;
  /** Whether it must request no messages, because the broker lacks the required ordered nacks. */
  readonly isSuspended: boolean;
  readonly permits = new Permits();
  readonly partialBatches: PartialBatchCompleter;
  readonly #consumed: ConsumedTopic;
  readonly #owner: RegistrationOwner;
  readonly #events: Pick<RegistrationAttempt, 'onDetached' | 'onMigrated'>;
  /** Passed on, because it remembers the size of the topic's entries. */
  readonly #nudger: DispatchNudger;
  #unackedLimitMonitor: UnackedLimitMonitor | undefined;
  #dispatchWatchdog: DispatchWatchdog | undefined;
  #orphanCheck: { close(): void } | undefined;
  #phase: RegistrationPhase = 'subscribing';
  /** Increases with each full redelivery, so that stale messages can be dropped. Exclusive and Failover only. */
  #consumerEpoch: number;
  #isActive: boolean | undefined;
  #hasReachedEnd = false;
  #lastBacklog: BacklogReading | undefined;

  constructor(consumed: ConsumedTopic, owner: RegistrationOwner, attempt: RegistrationAttempt) {
    const { context, spec, topic } = consumed;
    // Keeping `previous` would keep every earlier registration in memory.
    const { connection, consumerId, previous, ...events } = attempt;
    this.connection = connection;
    this.consumerId = consumerId;
    this.generation = (previous?.generation ?? 0) + 1;
    this.isSuspended = lacksRequiredOrderedNacks(spec, connection);
    this.#consumed = consumed;
    this.#owner = owner;
    this.#events = events;
    this.#nudger = previous === undefined ? new DispatchNudger() : previous.#nudger;
    this.#consumerEpoch = previous === undefined ? 0 : previous.#consumerEpoch;
    this.#lastBacklog = previous?.lastBacklog;
    this.partialBatches = new PartialBatchCompleter({
      topic,
      subscription: spec.subscription,
      connection,
      logger: context.options.logger,
      isStillSubscribed: () => this.canSettle,
      acknowledge: (batch) => owner.acknowledgeCompletedBatch(batch),
    });
  }

  get isEnded(): boolean {
    return this.#phase === 'ended';
  }

  get canSettle(): boolean {
    return this.#phase === 'registered';
  }

  /** Whether the broker may send more now. */
  get canReceive(): boolean {
    return this.permits.areAvailable && this.#unackedLimitMonitor?.isBlocked !== true;
  }

  /** The Failover status. Undefined until the broker reports it. */
  get isActive(): boolean | undefined {
    return this.#isActive;
  }

  /** Whether the topic was terminated and all of it is acknowledged. */
  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /** The latest backlog that any request has shown, also on an earlier registration. */
  get lastBacklog(): BacklogReading | undefined {
    return this.#lastBacklog;
  }

  /** Starts to receive the broker's commands for this consumer id. */
  listen(): void {
    this.connection.consumers.set(this.consumerId, this);
  }

  /** Sends the SUBSCRIBE. Call `start` once it is accepted. @throws TransportError */
  subscribe(spec: ConsumerSpec): Promise<unknown> {
    const { topic, brokerName } = this.#consumed;
    const consumer = { topic: brokerName, consumerId: this.consumerId, consumerEpoch: this.#consumerEpoch };
    return this.connection.request('SUBSCRIBE', buildSubscribeCommand(spec, consumer, this.connection), topic);
  }

  start(): void {
    const { spec, topic } = this.#consumed;
    this.#phase = 'registered';
    if (spec.startOf !== undefined) this.#startOrphanCheck();
    if (isNonPersistentTopic(topic)) return;
    // Brokers limit unacknowledged messages only on Shared and Key_Shared subscriptions.
    if (supportsIndividualRedelivery(spec.type)) this.#startUnackedLimitMonitor();
    // A reader or a compacted view can rightly leave messages after its mark-delete position undelivered.
    else if (spec.startOf === undefined && spec.readCompacted !== true) this.#startDispatchWatchdog();
  }

  /** Ends it without telling the broker. Idempotent. */
  end(): void {
    if (this.isEnded) return;
    this.#phase = 'ended';
    this.connection.consumers.delete(this.consumerId);
    this.#unackedLimitMonitor?.close();
    this.#orphanCheck?.close();
    this.#dispatchWatchdog?.stop();
  }

  /** Ends it here and at the broker, which takes back its messages. Never rejects. */
  async close(): Promise<void> {
    this.end();
    const request = this.connection.request('CLOSE_CONSUMER', { consumerId: this.consumerId }, this.#consumed.topic);
    await request.catch(() => undefined);
  }

  /** Grants permits so that the owner's `prefetchTarget` messages are queued or in flight. */
  topUpPermits(): void {
    const target = this.#owner.prefetchTarget;
    if (this.#phase === 'ended' || this.isSuspended || target < 1) return;
    const messagePermits = this.permits.topUpTo(target);
    if (messagePermits < 1) return;
    this.sendFlow(messagePermits);
    // This event loop turn may last until the queue is empty. Flush so that the broker can refill it meanwhile.
    if (messagePermits >= MIN_PERMITS_TO_FLUSH_IMMEDIATELY) this.connection.flush();
  }

  /** Grants permits beyond the owner's target, unless the owner wants no messages. */
  grantExtraPermits(messagePermits: number): void {
    if (messagePermits < 1 || this.#owner.prefetchTarget < 1) return;
    this.permits.recordExtraPermits(messagePermits);
    this.sendFlow(messagePermits);
  }

  /** Does not update `permits`. */
  sendFlow(messagePermits: number): void {
    this.connection.send('FLOW', { consumerId: this.consumerId, messagePermits });
  }

  /** Records a decoded entry that used `permitsUsed` permits and added `queued` messages to the queue. */
  recordDecodedEntry(permitsUsed: number, queued: number): void {
    this.permits.recordReceivedEntry(permitsUsed, queued);
    if (permitsUsed > 0) this.#unackedLimitMonitor?.recordEntrySize(permitsUsed);
  }

  /** Whether an entry predates a full redelivery request, or now belongs to another consumer. */
  isStale(message: CommandBody<'MESSAGE'>): boolean {
    return this.#predatesRewind(message) || this.#isActive === false;
  }

  redeliver(messageIds: readonly MessageIdData[]): void {
    this.connection.send('REDELIVER_UNACKNOWLEDGED_MESSAGES', { consumerId: this.consumerId, messageIds });
  }

  redeliverAll(): void {
    const consumerEpoch = ++this.#consumerEpoch;
    this.connection.send('REDELIVER_UNACKNOWLEDGED_MESSAGES', { consumerId: this.consumerId, consumerEpoch });
  }

  /** Call when the consumer holds no message, to check that the broker starts delivering. */
  expectDelivery(): void {
    if (!this.isEnded) this.#dispatchWatchdog?.start();
  }

  /** After a success, end this registration. Only a new one separates older messages from those after the seek. */
  async seek(position: Pick<CommandBody<'SEEK'>, 'messageId' | 'messagePublishTime'>): Promise<void> {
    this.#phase = 'seeking';
    try {
      await this.connection.request('SEEK', { consumerId: this.consumerId, ...position }, this.#consumed.topic);
    } catch (error) {
      if (!this.isEnded) this.#phase = 'registered';
      throw error;
    }
  }

  /** @throws TransportError; PulseworkError MESSAGE_ID_INVALID above 2^53-1. */
  fetchLastMessage(): Promise<LastMessageIdResponse> {
    const { topic, partition } = this.#consumed;
    return requestLastMessageId(this.connection, { topic, partition, consumerId: this.consumerId });
  }

  /** @throws TransportError */
  async fetchStats(): Promise<CommandBody<'CONSUMER_STATS_RESPONSE'> | undefined> {
    const stats = await this.connection.request(
      'CONSUMER_STATS',
      { consumerId: this.consumerId },
      this.#consumed.topic,
    );
    if (stats.name !== 'CONSUMER_STATS_RESPONSE') return undefined;
    const { msgBacklog, unackedMessages = 0 } = stats.body;
    // The broker counts a consumer's unacknowledged messages only on Shared and Key_Shared subscriptions.
    const held = supportsIndividualRedelivery(this.#consumed.spec.type) ? unackedMessages : (msgBacklog ?? 0);
    if (msgBacklog !== undefined) this.#recordBacklog(msgBacklog, held > 0);
    return stats.body;
  }

  message(message: CommandBody<'MESSAGE'>, section: Buffer): void {
    // No permit was granted yet, so the entry was meant for an earlier registration with this consumer id.
    if (this.#phase === 'subscribing') return;
    const { ledgerId, entryId } = message.messageId;
    const position = { ledgerId, entryId, partition: this.#consumed.partition };
    this.#unackedLimitMonitor?.recordReceivedEntry(position);
    this.#nudger.recordEntry(section.length);
    // A non-persistent topic does not announce a takeover. It just starts to deliver.
    if (this.#isActive === false && isNonPersistentTopic(this.#consumed.topic)) this.activeChanged(true);
    if (this.#dispatchWatchdog !== undefined && !this.#predatesRewind(message)) {
      if (this.#isActive === false && this.#dispatchWatchdog.hasRequestedRedelivery) this.activeChanged(true);
      if (this.#isActive !== false) this.#dispatchWatchdog.stop();
    }
    this.#owner.onEntry(position, message, section, this.generation);
  }

  activeChanged(isActive: boolean): void {
    // An active consumer that is confirmed as active may hold messages.
    if (!isActive || this.#isActive === false) this.expectDelivery();
    this.#isActive = isActive;
    this.#owner.onActiveChanged(isActive);
  }

  endReached(): void {
    const { context, spec, topic, brokerName } = this.#consumed;
    this.#hasReachedEnd = true;
    if (brokerName !== topic) return;
    context.options.logger?.info(
      `subscription "${spec.subscription}" reached the end of the terminated topic ${topic}`,
    );
  }

  detached(reason: Error, assigned?: BrokerAddress): void {
    this.end();
    this.#events.onDetached(reason, assigned);
  }

  migrated(cluster: readonly HostPort[]): void {
    this.#events.onMigrated(cluster);
  }

  #recordBacklog(entries: number, isHeld: boolean): void {
    this.#lastBacklog = { entries, isHeld, atMs: this.#consumed.context.options.clock.elapsedMs() };
  }

  /** An empty subscription needs no second request for its backlog. */
  async #fetchLastMessageAndBacklog(): Promise<LastMessageIdResponse> {
    const response = await this.fetchLastMessage();
    // See `segment-end.ts`.
    if (hasSegmentSuffix(this.#consumed.topic)) return response;
    if (response.markDeletePosition !== undefined && markDeleteIfBacklogged(response) === undefined) {
      this.#recordBacklog(0, false);
    }
    return response;
  }

  #predatesRewind({ consumerEpoch }: CommandBody<'MESSAGE'>): boolean {
    return consumerEpoch !== undefined && consumerEpoch < this.#consumerEpoch;
  }

  #startOrphanCheck(): void {
    const { context, spec, topic, brokerName } = this.#consumed;
    this.#orphanCheck = checkForOrphanedReader(context, {
      spec,
      brokerName,
      connection: this.connection,
      isSeeking: () => this.#phase === 'seeking',
      onOrphaned: () => {
        if (this.isEnded) return;
        void this.close();
        this.detached(connectionLostError(`the broker unloaded ${topic} without disconnecting its reader`));
      },
    });
  }

  #startDispatchWatchdog(): void {
    const { context, spec, topic } = this.#consumed;
    this.#dispatchWatchdog = new DispatchWatchdog(context, {
      topic,
      subscription: spec.subscription,
      isReadyForMessages: () => this.canSettle && this.permits.areAvailable,
      isStandby: () => this.#isActive === false,
      fetchLastMessageId: () => this.#fetchLastMessageAndBacklog(),
      redeliverAll: () => this.#owner.rewind(),
    });
    this.#dispatchWatchdog.start();
  }

  #startUnackedLimitMonitor(): void {
    const { context, spec, topic, partition } = this.#consumed;
    const { connection, consumerId, permits } = this;
    this.#unackedLimitMonitor = new UnackedLimitMonitor(context, {
      topic,
      partition,
      subscription: spec.subscription,
      consumerId,
      connection,
      isStarved: () => permits.areAvailable && permits.queuedMessageCount === 0,
      isSeeking: () => this.#phase === 'seeking',
      fetchStats: () => this.fetchStats(),
      onIdleWithBacklog:
        spec.type === 'key-shared' ? (undelivered, trend) => this.#nudgeDispatcher(undelivered, trend) : undefined,
      onPermitsLost: (atBroker) => {
        permits.syncWithBroker(atBroker);
        this.topUpPermits();
      },
    });
  }

  #nudgeDispatcher(undelivered: number, trend: BacklogTrend): boolean {
    const target = this.#owner.prefetchTarget;
    if (target < 1) return false;
    this.grantExtraPermits(this.#nudger.permitsToGrant(undelivered, this.permits.availableAtBroker, target, trend));
    return this.#nudger.isScanning;
  }
}
