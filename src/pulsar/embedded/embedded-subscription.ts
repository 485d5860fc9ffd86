// A subscription on the embedded broker. Keeps one attachment per topic or partition as the topics change.
import type { ConsumerHandle } from '../broker/clients/consumer-handle.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { PerTopicMap } from '../../core/client/topic-parts.js';
import type { InitialPosition, SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { PrefetchControl } from '../../ports/prefetch-control.js';
import type { SubscriptionPositions, TransportObserver } from '../../ports/transport.js';
import { ExtendedSubscription, type ExtendedChannel } from '../shared/subscriptions/extended-subscription.js';
import { PermitFlow } from '../shared/subscriptions/permit-flow.js';
import type { ChannelFlow } from '../shared/subscriptions/topic-channel.js';
import { TopicAttachment } from './topic-attachment.js';
import type { TopicSource } from './topic-source.js';

/** Permits cost no round trip here, so a larger queue would only use memory. */
const MAX_ADAPTIVE_PREFETCH = 32;

export interface EmbeddedSubscriptionDependencies {
  readonly broker: EmbeddedBroker;
  readonly spec: SubscriptionSpec;
  readonly source: TopicSource;
  readonly reports: TransportObserver;
  /** Called once at close. */
  readonly forget: () => void;
}

export class EmbeddedSubscription extends ExtendedSubscription {
  readonly #deps: EmbeddedSubscriptionDependencies;
  /** By full topic name, with one entry per partition. */
  readonly #attachmentsByTopic = new Map<string, TopicAttachment>();
  readonly #flow: PermitFlow<TopicAttachment>;

  /** @internal */
  readonly prefetchControl: PrefetchControl = {
    returnKeepsCountsAndOrder: true,
    attach: (worker) => this.#flow.attach(worker),
    queuedMessages: () => this.queue.filter(() => true),
    returnEntriesToBroker: (ids) => this.negativeAcknowledgeOrdered([], ids),
    closeConsumer: (topic) => {
      this.#attachmentsByTopic.get(topic)?.close();
      this.channelOwner.dropQueued(topic);
    },
  };

  /** Connects at once, to all topics or none. @throws TransportError CONSUMER_BUSY, TOPIC_NOT_FOUND. */
  constructor(deps: EmbeddedSubscriptionDependencies) {
    super(deps.spec);
    this.#deps = deps;
    const { broker, source, spec } = deps;
    const prefetch = spec.adaptivePrefetch === true ? Math.min(spec.prefetch, MAX_ADAPTIVE_PREFETCH) : spec.prefetch;
    this.#flow = new PermitFlow(prefetch, this.#attachmentsByTopic, this.queue, broker.clock);
    try {
      for (const topic of source.topics()) this.#attachTopic(topic, spec.initialPosition).connect();
    } catch (error) {
      for (const attachment of this.#attachmentsByTopic.values()) attachment.close();
      throw error;
    }
    source.follow(() => this.#syncTopics());
    for (const attachment of this.#attachmentsByTopic.values()) attachment.reportConnected();
  }

  backlog(): number {
    const { broker, spec } = this.#deps;
    const topics = this.topics().filter((topic) => broker.hasTopic(topic));
    const own = topics.map((topic) => broker.stats(topic).subscriptions.get(spec.subscription));
    return own.reduce((sum, subscription) => sum + (subscription?.backlog ?? 0), 0);
  }

  /** Returns the full names of the subscribed topics, listing each partition separately. */
  topics(): readonly string[] {
    return [...this.#attachmentsByTopic.keys()];
  }

  /** The last deliverable entry and the mark-delete position of each topic. @throws TransportError CONNECTION_LOST. @internal */
  positions(): readonly (ReturnType<ConsumerHandle['positions']> & { readonly topic: string })[] {
    return [...this.#attachmentsByTopic].map(([topic, attachment]) => ({
      topic,
      ...attachment.checkConnected().consumerHandle.positions(),
    }));
  }

  /** @internal */
  async fetchPositions(): Promise<SubscriptionPositions> {
    return new Map(
      this.positions().map(({ topic, lastReadable, markDelete }) => [
        topic,
        { last: lastReadable.entryId < 0 ? undefined : lastReadable, markDeletePosition: markDelete },
      ]),
    );
  }

  protected get channels(): PerTopicMap<ExtendedChannel> {
    return this.#attachmentsByTopic;
  }

  protected get flow(): ChannelFlow {
    return this.#flow;
  }

  protected get transactionOwner(): object | undefined {
    return this.#deps.broker.transactions?.place;
  }

  protected release(): void {
    this.#deps.source.close();
    for (const attachment of this.#attachmentsByTopic.values()) attachment.close();
    this.#deps.forget();
  }

  #attachTopic(topic: string, initialPosition: InitialPosition): TopicAttachment {
    const { broker, spec, source, reports } = this.#deps;
    const { subscription, type, consumerName, orderedNegativeAck: mode = 'disabled' } = spec;
    const { priorityLevel: priority, stickyRanges, acceptsAnySchema } = spec;
    const request = {
      topic,
      subscription,
      type,
      initialPosition,
      consumerName,
      priority,
      stickyRanges,
      acceptsAnySchema,
    };
    const keepsKeyOrder = type === 'key-shared' && broker.options.keySharedNegativeAckOrdering;
    const settings = {
      subscribeRequest: request,
      orderedNegativeAck: keepsKeyOrder && mode !== 'disabled',
      deliverUnreadable: spec.deliverUnreadable === true,
      observer: reports,
    };
    const attachment = new TopicAttachment(broker, settings, {
      ...this.channelOwner,
      grantPermits: (to) => this.#flow.grantPermits(to),
      isSubscribedTo: (wanted) => source.wants(wanted),
    });
    this.#attachmentsByTopic.set(topic, attachment);
    return attachment;
  }

  /** Updates the attachments after topics are added or removed. */
  #syncTopics(): void {
    const topics = new Set(this.#deps.source.topics());
    const read = new Set(this.topics().map(withoutPartition));
    for (const [topic, attachment] of this.#attachmentsByTopic) if (!topics.has(topic)) this.#detachTopic(attachment);
    for (const topic of topics) {
      // A state listener may close the subscription at any step.
      if (this.isClosed || this.#attachmentsByTopic.has(topic)) continue;
      // Read a new partition from its start regardless of the initial position, because all its messages are new.
      const isNewPartition = read.has(withoutPartition(topic)) && withoutPartition(topic) !== topic;
      this.#attachTopic(topic, isNewPartition ? 'earliest' : this.#deps.spec.initialPosition).reconnect();
    }
    this.#flow.grantPermitsToAll();
  }

  #detachTopic(attachment: TopicAttachment): void {
    this.#attachmentsByTopic.delete(attachment.topic);
    attachment.close();
    this.onStateChanged({ ...attachment.state, state: 'lost' });
  }
}
