// Connects a client's consumer or reader to the broker and forwards its deliveries.
import { notSupported, topicNotFound } from '../broker/base/broker-errors.js';
import type { ConsumerHandle } from '../broker/clients/consumer-handle.js';
import type { ConsumerSink, DeliveredEntry } from '../broker/dispatch/broker-consumer.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { ConsumerRequest } from '../broker/topics/broker-requests.js';
import type { SubscriptionStats } from '../broker/topics/topic-stats.js';
import {
  COMPACTION_SUBSCRIPTION,
  supportsIndividualRedelivery,
  type SubscriptionType,
} from '../../core/message/subscription-spec.js';
import { partitionOf } from '../../core/message/topic-name.js';
import { AUTO_CONSUME_TYPE_NUMBER } from '../client/cluster/topic-schema.js';
import type { CommandBody } from '../client/protocol/commands.js';
import { encodeMessageFrame } from './entry-conversion.js';
import { seekTarget } from './message-ids.js';
import { toRegistrableSchema } from './schema-commands.js';
import type { Session } from './session.js';

/** Indexed by the protocol's SubType. */
const SUBSCRIPTION_TYPES_BY_NUMBER: readonly SubscriptionType[] = ['exclusive', 'shared', 'failover', 'key-shared'];
/** The broker has only durable subscriptions. The server deletes those with this prefix when they are unused. */
const NON_DURABLE_SUBSCRIPTION_PREFIX = 'pulsework-non-durable-';
const NO_OP_SINK: ConsumerSink = {
  deliver: () => undefined,
  activeChanged: () => undefined,
  disconnected: () => undefined,
};

/** Deletes the subscriptions of readers that were connected when an earlier server crashed. */
export function removeNonDurableSubscriptions(broker: EmbeddedBroker): void {
  for (const topic of broker.topics()) {
    for (const subscription of broker.stats(topic).subscriptions.values()) removeIfUnused(broker, topic, subscription);
  }
}

function removeIfUnused(broker: EmbeddedBroker, topic: string, { name, consumers }: SubscriptionStats): void {
  if (name.startsWith(NON_DURABLE_SUBSCRIPTION_PREFIX) && consumers.length === 0) {
    broker.deleteSubscription(topic, name);
  }
}

export class ServerSideConsumer implements ConsumerSink {
  readonly request: ConsumerRequest;
  readonly handle: ConsumerHandle;
  /** Lets an Exclusive or Failover client discard messages sent before its last redelivery request. */
  epoch: number | undefined;
  isConnected: boolean = true;
  readonly #session: Session;
  readonly #consumerId: number;
  readonly #partition: number;

  constructor(session: Session, subscribe: CommandBody<'SUBSCRIBE'>) {
    const { broker } = session;
    const topic = broker.fullName(subscribe.topic);
    this.#session = session;
    this.#consumerId = subscribe.consumerId;
    this.#partition = partitionOf(topic);
    this.request = consumerRequest(subscribe);
    this.epoch = subscribe.consumerEpoch;
    if (subscribe.forceTopicCreation === false && !broker.hasTopic(topic)) throw topicNotFound(topic);
    const schema = toRegistrableSchema(subscribe.schema);
    if (schema !== undefined) broker.schemas.admit(topic, schema);
    // This broker does not compact, so it keeps every message of a topic that a table reads.
    if (subscribe.durable === false && subscribe.readCompacted === true) {
      broker.createSubscription(topic, COMPACTION_SUBSCRIPTION);
    }
    // A reader that reconnects after a seek still has its subscription, and keeps that position.
    if (subscribe.durable === false && this.stats() === undefined) this.#createSubscriptionAtStartId(subscribe);
    this.handle = broker.subscribe(this.request, this);
  }

  /** Returns undefined if the subscription does not exist. */
  stats(): SubscriptionStats | undefined {
    const { broker } = this.#session;
    const { topic, subscription } = this.request;
    return broker.hasTopic(topic) ? broker.stats(topic).subscriptions.get(subscription) : undefined;
  }

  deliver({ ledgerId, entryId, entry, unacked, redeliveryCount }: DeliveredEntry): void {
    const command = {
      consumerId: this.#consumerId,
      messageId: { ledgerId, entryId, partition: this.#partition },
      redeliveryCount,
      ackSet: unacked?.words(),
      consumerEpoch: supportsIndividualRedelivery(this.request.type) ? undefined : this.epoch,
    };
    try {
      this.#session.write(encodeMessageFrame(command, entry));
    } catch (error) {
      // The dispatcher is running, and must not lose its consumer before it returns.
      this.#session.broker.clock.nextTurn(() => this.#session.fail(error));
    }
  }

  activeChanged(isActive: boolean): void {
    this.#session.send('ACTIVE_CONSUMER_CHANGE', { consumerId: this.#consumerId, isActive });
  }

  endOfTopic(): void {
    this.#session.send('REACHED_END_OF_TOPIC', { consumerId: this.#consumerId });
  }

  disconnected(): void {
    if (!this.isConnected) return;
    this.isConnected = false;
    this.handle.close();
    this.#session.send('CLOSE_CONSUMER', { consumerId: this.#consumerId, requestId: -1 });
  }

  close(): void {
    this.isConnected = false;
    this.handle.close();
    const { broker } = this.#session;
    const stats = broker.isOpen ? this.stats() : undefined;
    if (stats !== undefined) removeIfUnused(broker, this.request.topic, stats);
  }

  #createSubscriptionAtStartId({
    startMessageId,
    startMessageRollbackDurationSec = 0,
  }: CommandBody<'SUBSCRIBE'>): void {
    const { broker } = this.#session;
    const rollbackMs = startMessageRollbackDurationSec * 1_000;
    const start =
      rollbackMs > 0 ? new Date(broker.clock.now() - rollbackMs) : startMessageId && seekTarget(startMessageId);
    if (start === undefined) return;
    // A seek disconnects its consumer, so it needs a temporary one.
    const handle = broker.subscribe(this.request, NO_OP_SINK);
    try {
      handle.seek(start);
    } finally {
      handle.close();
    }
  }
}

function consumerRequest(subscribe: CommandBody<'SUBSCRIBE'>): ConsumerRequest {
  const { topic, subscription, subType, consumerId, consumerName = '', keySharedMeta } = subscribe;
  const type = SUBSCRIPTION_TYPES_BY_NUMBER[subType];
  if (type === undefined) throw notSupported(`unknown subscription type ${subType}`);
  return {
    topic,
    subscription: subscribe.durable === false ? NON_DURABLE_SUBSCRIPTION_PREFIX + subscription : subscription,
    type,
    initialPosition: subscribe.initialPosition === 1 ? 'earliest' : 'latest',
    consumerName: consumerName === '' ? `consumer-${consumerId}` : consumerName,
    priority: subscribe.priorityLevel,
    acceptsAnySchema: subscribe.schema?.type === AUTO_CONSUME_TYPE_NUMBER,
    ...(type === 'key-shared' && {
      stickyRanges: keySharedMeta?.keySharedMode === 1 ? (keySharedMeta.hashRanges ?? []) : undefined,
      allowOutOfOrder: keySharedMeta?.allowOutOfOrderDelivery,
    }),
  };
}
