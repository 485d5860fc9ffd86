// A subscription on the wire client. Keeps one consumer per topic, partition or segment as the topics change.
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import { MAX_BATCH_SIZE } from '../../../core/client/ack-set.js';
import { foreignMessageIdError, type PerTopicMap, type SeekTarget } from '../../../core/client/topic-parts.js';
import { checkMessageIdList, type MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { hasSegmentSuffix } from '../../../core/message/topic-name.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import type { PrefetchControl } from '../../../ports/prefetch-control.js';
import type { SubscriptionState } from '../../../ports/transport.js';
import { ExtendedSubscription, type ExtendedChannel } from '../../shared/subscriptions/extended-subscription.js';
import type { ReceiveQueueObserver } from '../../shared/subscriptions/multi-topic-subscription.js';
import type { ChannelFlow } from '../../shared/subscriptions/topic-channel.js';
import { SegmentSource } from '../cluster/segment-source.js';
import type { TopicSource } from '../cluster/topic-source.js';
import type { WireContext } from '../cluster/wire-context.js';
import { SuspendedSubscriptionLogger } from './acks/ordered-negative-ack.js';
import { BacklogPoller } from './backlog-poller.js';
import type { LastMessageIdResponse } from './dispatch/last-message.js';
import { FlowControl } from './flow-control.js';
import { SegmentGate } from './segment-gate.js';
import type { ConsumerSpec } from './subscribe-command.js';
import { TopicConsumer, type ConsumerOwner } from './topic-consumer.js';
import { TopicConsumers, type TopicConsumersDependencies } from './topic-consumers.js';

/** Dependencies and initial state of a subscription. */
export interface WireSubscriptionDependencies {
  readonly source: TopicSource;
  /** Called once at close. */
  readonly forget: (closed: WireSubscription) => void;
  /** Whether to request no messages until `resume()`. @default false */
  readonly paused?: boolean | undefined;
}

export class WireSubscription extends ExtendedSubscription {
  readonly #spec: ConsumerSpec;
  readonly #deps: WireSubscriptionDependencies;
  /** Keyed by the full name of the topic or partition. */
  readonly #consumers: TopicConsumers;
  readonly #suspensionLog: SuspendedSubscriptionLogger;
  readonly #flowControl: FlowControl;
  readonly #backlogPoller: BacklogPoller;
  readonly #segmentSource: SegmentSource;
  readonly #segmentGate: SegmentGate;
  #isOpen = false;
  readonly #context: WireContext;

  private constructor(context: WireContext, spec: ConsumerSpec, deps: WireSubscriptionDependencies) {
    super(spec);
    this.#context = context;
    this.#spec = spec;
    this.#deps = deps;
    this.#suspensionLog = new SuspendedSubscriptionLogger(context.options.logger, context.options.clock);
    const owner: ConsumerOwner = {
      ...this.channelOwner,
      isOpen: () => this.#isOpen,
      onMessages: (messages) => {
        this.#backlogPoller.onMessagesArrived();
        this.channelOwner.onMessages(messages);
      },
    };
    this.#segmentSource = new SegmentSource(context, deps.source, {
      topics: spec.topics,
      subscription: spec.subscription,
      isDurable: spec.startOf === undefined,
      isTransactional: spec.transactionalAcks === true,
      startsAtLatest: spec.initialPosition === 'latest',
      createsMissingTopics: spec.createTopics !== false,
    });
    const consumers: TopicConsumersDependencies = {
      logLabel: `subscription "${spec.subscription}" on ${deps.source.text}`,
      stall: new OperationStallTracker(context.reports, { kind: 'connection', subscription: spec.subscription }),
      messageOf: (error) => context.reports.messageOf(error),
      create: (topic, isNewPartition) => this.#createConsumer(topic, isNewPartition, owner),
      skipsMissingTopics: (topic) => {
        const segment = this.#segmentSource.findSegment(topic);
        // A sealed segment may have been removed just now. If it stays in the layout, a later attempt reports it.
        return segment === undefined ? spec.createTopics === false : segment.isSealed && !this.#isOpen;
      },
      onAdded: (consumer) => this.#flowControl.grantPermits(consumer),
      onRemoved: (consumer) => this.#onConsumerRemoved(consumer),
    };
    this.#consumers = new TopicConsumers(consumers, context.options);
    this.#flowControl = new FlowControl(spec, this.#consumers, this.queue, context.options.clock);
    this.#segmentGate = new SegmentGate(context, spec, {
      source: this.#segmentSource,
      consumers: this.#consumers,
      onConsumerReleased: (consumer) => this.#flowControl.grantPermits(consumer),
      onSegmentFinished: () => this.#onTopicsChanged(),
    });
    this.#backlogPoller = new BacklogPoller(context.options.clock, () => this.#consumers.all());
    this.#flowControl.setPaused(deps.paused === true);
  }

  /** Subscribes to all current topics or to none. Later topics are added as they appear. @throws TransportError */
  static async open(
    context: WireContext,
    spec: ConsumerSpec,
    deps: WireSubscriptionDependencies,
  ): Promise<WireSubscription> {
    const subscription = new WireSubscription(context, spec, deps);
    try {
      await subscription.#open();
      return subscription;
    } catch (error) {
      await subscription.close();
      throw error;
    }
  }

  async #open(): Promise<void> {
    const topics = await this.#segmentSource.open(() => this.#onTopicsChanged());
    await this.#consumers.open(topics);
    await this.#segmentSource.registerSubscriptions();
    await this.#segmentGate.checkNoPreMigrationBacklog();
    this.#isOpen = true;
    this.#flowControl.grantPermitsToAll();
    this.#onTopicsChanged();
  }

  #onTopicsChanged(): void {
    if (!this.#isOpen || this.isClosed) return;
    this.#segmentGate.onLayoutChanged();
    this.#consumers.setTopics(
      this.#segmentSource.topics().filter((topic) => !this.#segmentGate.isSegmentFinished(topic)),
    );
  }

  /** A new partition or segment holds only new messages, so it is read from the start regardless of `initialPosition`. */
  #createConsumer(topic: string, isNewPartition: boolean, owner: ConsumerOwner): TopicConsumer {
    const segment = this.#segmentSource.findSegment(topic);
    const isNew =
      isNewPartition || (segment !== undefined && (this.#isOpen || this.#segmentSource.mayLackCursor(segment)));
    const spec: ConsumerSpec = {
      ...this.#spec,
      ...(isNew && { initialPosition: 'earliest' }),
      // The broker creates the storage of a listed segment on first use.
      ...(segment !== undefined && { createTopics: !segment.isLegacy }),
    };
    const consumer = new TopicConsumer(this.#context, topic, spec, owner, segment?.brokerName);
    consumer.isWaitingForOlderSegments = this.#segmentGate.mustWaitForOlderSegments(topic);
    return consumer;
  }

  /** @throws PulseworkError MESSAGE_ID_INVALID when one of `ids` cannot be acknowledged here; TransportError ALREADY_CLOSED. */
  checkIds(ids: readonly MessageId[]): void {
    checkMessageIdList(ids);
    for (const id of ids) if (!this.isKnownToBeAcknowledged(id)) this.acknowledgingChannelOf(id);
  }

  /**
   * Like `checkIds`, for a cumulative acknowledgement.
   * @throws TransportError NOT_SUPPORTED on Shared and Key_Shared.
   */
  checkCumulative(id: MessageId): void {
    this.cumulativeChannelOf(id);
  }

  /**
   * Whether the topic of `id` is still subscribed. Returns false after a deleted topic is removed.
   * @throws PulseworkError MESSAGE_ID_INVALID if `id` is not from this subscription; TransportError ALREADY_CLOSED.
   */
  readsTopicOf(id: MessageId): boolean {
    return this.findChannel(id) !== undefined;
  }

  /** @internal */
  get prefetchControl(): PrefetchControl {
    return this.#flowControl;
  }

  /** @internal */
  async confirmConnections(): Promise<void> {
    await Promise.all(this.#consumers.all().map((consumer) => consumer.confirmConnection()));
  }

  /** Raises an adaptive prefetch to its limit, regardless of how fast messages are taken. */
  readAhead(): void {
    this.#flowControl.useMaxPrefetch();
  }

  override async seek(to: SeekTarget): Promise<void> {
    this.checkOpen();
    if (this.#spec.startOf === undefined && this.#isScalable) {
      const remedy = 'stop the workers and move the subscription with the admin API';
      const text = `subscription "${this.#spec.subscription}" cannot seek on a scalable topic; ${remedy}`;
      throw new TransportError('NOT_SUPPORTED', text, { retriable: false });
    }
    await super.seek(to);
  }

  /**
   * Returns the last message id of each topic or partition, keyed by full name. An empty topic maps to undefined.
   * @throws TransportError CONNECTION_LOST (retriable), ALREADY_CLOSED.
   */
  async lastMessageIds(): Promise<ReadonlyMap<string, MessageId | undefined>> {
    return new Map([...(await this.lastMessages())].map(([topic, { last }]) => [topic, last]));
  }

  /** Like `lastMessageIds`, including each mark-delete position. */
  async lastMessages(): Promise<ReadonlyMap<string, LastMessageIdResponse>> {
    this.checkOpen();
    const consumers = this.#consumers.all();
    return new Map(await Promise.all(consumers.map(async (one) => [one.topic, await one.fetchLastMessage()] as const)));
  }

  /** A consumer of a scalable topic may have only some of its segments. @internal */
  async fetchPositions(): Promise<ReadonlyMap<string, LastMessageIdResponse> | undefined> {
    return this.#isScalable ? undefined : this.lastMessages();
  }

  /** The unacknowledged entries across all consumers, as of the last poll. The first call starts the polling. */
  backlog(): number | undefined {
    return this.#backlogPoller.readCachedBacklog();
  }

  /** The full names of the subscribed topics, with each partition listed separately. */
  topics(): readonly string[] {
    return this.states().map(({ topic }) => topic);
  }

  /** Whether all topics are terminated and fully acknowledged, so that no more messages will arrive. */
  override hasReachedEnd(): boolean {
    return !this.#isScalable && super.hasReachedEnd();
  }

  /** @internal */
  warning(): string | undefined {
    return this.#segmentSource.warning();
  }

  /** The current state of each topic, as first reported by `onState`. */
  states(): readonly SubscriptionState[] {
    return this.channelStates();
  }

  /** Sets the message observer. Call it in the event loop turn that opened the subscription, before messages arrive. */
  watchMessages(watch: ReceiveQueueObserver): void {
    this.queueObserver = watch;
  }

  /** Returns the queued messages that match `wanted`, in order. */
  queued(wanted: (message: ReceivedMessage) => boolean): readonly ReceivedMessage[] {
    return this.queue.filter(wanted);
  }

  /** @internal */
  hasQueued(wanted: (message: ReceivedMessage) => boolean): boolean {
    return this.queue.some(wanted);
  }

  /** @internal */
  consumerOf(topic: string): TopicConsumer | undefined {
    return this.#consumers.get(topic);
  }

  protected get channels(): PerTopicMap<ExtendedChannel> {
    return this.#consumers;
  }

  protected get flow(): ChannelFlow {
    return this.#flowControl;
  }

  protected get transactionOwner(): object {
    return this.#context;
  }

  protected release(): Promise<void> {
    this.#backlogPoller.close();
    this.#deps.forget(this);
    this.#segmentSource.close();
    this.#segmentGate.close();
    this.#suspensionLog.close();
    return this.#consumers.close();
  }

  protected override onStateChanged(state: SubscriptionState): void {
    if (state.state === 'suspended') this.#suspensionLog.logSuspended(this.#spec.subscription, state.topic);
    super.onStateChanged(state);
  }

  /** Returns undefined only if the message's topic was removed, and throws for any other topic. */
  protected override findChannel(id: MessageId): ExtendedChannel | undefined {
    const consumer = super.findChannel(id);
    if (id.batchSize > MAX_BATCH_SIZE) {
      throw new PulseworkError(
        'MESSAGE_ID_INVALID',
        `the batchSize of a message id must be at most ${MAX_BATCH_SIZE}, got ${id.batchSize}`,
      );
    }
    if (consumer === undefined && !this.#consumers.wasRemoved(id.topic)) {
      throw foreignMessageIdError(this.#spec.subscription, id);
    }
    return consumer;
  }

  protected override missingChannelError({ topic }: MessageId): Error {
    const text = `subscription "${this.#spec.subscription}" does not read ${topic} any more: the topic was deleted`;
    return new TransportError('TOPIC_NOT_FOUND', text, { retriable: false });
  }

  /** A drained segment has no consumer, and all its messages are acknowledged already. */
  protected override isKnownToBeAcknowledged(id: MessageId): boolean {
    return this.findChannel(id) === undefined && hasSegmentSuffix(id.topic);
  }

  get #isScalable(): boolean {
    return this.#segmentSource.segmentsPerTopic().length > 0;
  }

  #onConsumerRemoved(consumer: TopicConsumer): void {
    const isSegment = this.#segmentSource.segmentsOfTopic(consumer.topic).length > 0;
    this.onStateChanged({ ...consumer.state, state: 'lost', ...(isSegment && { isFinished: true }) });
    if (!this.isClosed) this.#flowControl.grantPermitsToAll();
  }
}
