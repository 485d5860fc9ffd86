// Keeps the consumer of one topic registered. Creates a new registration after a disconnect or a seek, and on request.
import { evictOldest } from '../../../core/base/bounded.js';
import { TransportError, toError } from '../../../core/base/errors.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { DeletedPartitionGuard } from '../cluster/deleted-partition-guard.js';
import { Reconnector, type ReconnectorDependencies } from '../cluster/reconnector.js';
import { TopicBrokerLocator } from '../cluster/topic-broker-locator.js';
import type { BrokerAddress, Connection } from '../network/connection.js';
import { alreadyClosedError, connectionLostError } from '../network/server-errors.js';
import { lacksRequiredOrderedNacks, orderedNackUnsupportedError } from './acks/ordered-negative-ack.js';
import { ConsumerRegistration, type ConsumedTopic, type RegistrationOwner } from './consumer-registration.js';
import { toSeekCommandFields } from './dispatch/seek-position.js';

/** If a topic is unloaded during a SUBSCRIBE, the broker can reject that consumer id for as long as the connection lasts. */
const CONSUMER_ID_IN_USE_TEXT = 'is already present on the connection';
/** The broker soon finishes the messages that it routes to a closed consumer, so only recent ones matter. */
const MAX_FORWARDING_CONSUMERS = 100;

const ignore = (): void => undefined;

export interface RegistrarOwner extends RegistrationOwner {
  /** Whether a broker without the required ordered nacks suspends the topic. Otherwise the attempt fails. */
  readonly maySuspend: boolean;
  onRegistered(registration: ConsumerRegistration): void;
  /** A registration has ended other than by `close`. The broker redelivers everything that it held. */
  onRegistrationLost(reason: Error): void;
}

export class ConsumerRegistrar {
  readonly location: TopicBrokerLocator;
  readonly #consumed: ConsumedTopic;
  readonly #owner: RegistrarOwner;
  readonly #reconnector: Reconnector;
  readonly #deletedPartitionGuard: DeletedPartitionGuard;
  /** Closed registrations whose entries go to the current one. */
  readonly #forwarding = new Set<ConsumerRegistration>();
  /** For the next attempt. */
  #consumerId: number;
  #latest: ConsumerRegistration | undefined;
  #nextRegistration = Promise.withResolvers<void>();
  /** Reconnecting waits for it. Never rejects. */
  #lastSeekAnswer: Promise<void> | undefined;
  #isPartitionMissing = false;
  #closed = false;

  constructor(consumed: ConsumedTopic, owner: RegistrarOwner) {
    const { context, spec, topic, brokerName } = consumed;
    this.location = new TopicBrokerLocator(context, brokerName);
    this.#consumed = consumed;
    this.#owner = owner;
    this.#consumerId = context.nextId();
    this.#deletedPartitionGuard = new DeletedPartitionGuard(context, topic);
    const reconnecting: ReconnectorDependencies = {
      logLabel: `subscription "${spec.subscription}" on ${topic}`,
      attemptConnect: () => this.#connectAndSubscribe(),
      stall: new OperationStallTracker(context.reports, { kind: 'connection', topic, subscription: spec.subscription }),
      connection: () => this.current?.connection,
      // A subscription retries forever, because a deleted topic or revoked permission may be restored.
      isPermanentError: () => false,
      onPermanentFailure: () => undefined,
    };
    this.#reconnector = new Reconnector(reconnecting, context.options);
  }

  /** The last registration that the broker accepted. It may have ended. */
  get latest(): ConsumerRegistration | undefined {
    return this.#latest;
  }

  /** Undefined while the consumer is disconnected or closed. */
  get current(): ConsumerRegistration | undefined {
    return this.#latest?.isEnded === false ? this.#latest : undefined;
  }

  /** @throws TransportError */
  open(): Promise<void> {
    return this.#reconnector.open();
  }

  /** @throws TransportError ALREADY_CLOSED, CONNECTION_LOST. */
  checkConnected(): ConsumerRegistration {
    const { current } = this;
    if (current !== undefined) return current;
    this.#checkOpen();
    const { spec, topic } = this.#consumed;
    throw connectionLostError(
      `subscription "${spec.subscription}" lost its connection for ${topic} and is reconnecting`,
    );
  }

  /** Call when a message arrives. */
  resetBackoff(): void {
    this.#reconnector.resetBackoff();
  }

  /** Closes the current registration, and reconnects as after a disconnect. */
  resubscribe(reason: string): void {
    const { current } = this;
    if (current === undefined) return;
    void current.close();
    this.#onDetached(connectionLostError(reason), undefined);
  }

  /**
   * Like `resubscribe`, but entries that the broker still sends to the closed consumer reach the next registration.
   * That one gets a new consumer id, which tells those entries apart from its own.
   */
  resubscribeAndForward(reason: string): void {
    const closed = this.current;
    if (closed === undefined) return;
    this.#consumerId = this.#consumed.context.nextId();
    this.resubscribe(reason);
    if (this.#closed) return;
    closed.connection.consumers.set(closed.consumerId, {
      activeChanged: ignore,
      endReached: ignore,
      detached: ignore,
      migrated: ignore,
      message: (message, section) => this.current?.message(message, section),
    });
    this.#forwarding.add(closed);
    this.#limitForwarding(MAX_FORWARDING_CONSUMERS);
  }

  /**
   * Replaces the registration on the same connection. The new one registers first, because a broker forgets all
   * redelivery counts when its last consumer leaves.
   * @param isAllowed called just before the old one is closed.
   */
  async replace(isAllowed: () => boolean): Promise<boolean> {
    const old = this.#latest;
    if (old?.canSettle !== true) return false;
    const { context, spec } = this.#consumed;
    const next = this.#createRegistration(old.connection, context.nextId());
    const isAccepted = await next.subscribe(spec).then(
      () => true,
      () => false,
    );
    const isReplaced = isAccepted && this.#latest === old && this.current?.canSettle === true && isAllowed();
    if (isReplaced) {
      void old.close();
      this.#owner.onRegistrationLost(connectionLostError('the consumer was replaced'));
    }
    // A state listener may have closed the consumer just now.
    if (!isReplaced || this.#closed) {
      void next.close();
      return isReplaced;
    }
    this.#consumerId = next.consumerId;
    next.listen();
    this.#adopt(next);
    return true;
  }

  /**
   * Seeks, then waits up to `requestTimeoutMs` for the next registration. The broker disconnects consumers before or
   * after it responds. Call it only after the previous seek has ended.
   * @param onMoved called after a success, before the consumer reconnects.
   */
  async seek(to: SeekTarget, onMoved: () => void): Promise<void> {
    const moved = this.checkConnected()
      .seek(toSeekCommandFields(to))
      .then(() => {
        onMoved();
        this.resubscribe('reconnecting after a seek');
      });
    this.#lastSeekAnswer = moved.catch(() => undefined);
    await moved;
    const { clock, requestTimeoutMs } = this.#consumed.context.options;
    await endsWithin(clock, this.#nextRegistration.promise, requestTimeoutMs);
  }

  /** Resolves once the broker has answered, if a registration was open. Idempotent. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#reconnector.close();
    this.#limitForwarding(0);
    this.#nextRegistration.resolve();
    await this.current?.close();
  }

  async #connectAndSubscribe(): Promise<void> {
    const { context, spec, topic, partition } = this.#consumed;
    await this.#lastSeekAnswer;
    // Reconnecting must not create a partition, so it first tries without. A partition can exist in metadata only.
    const isReconnectToPartition = this.#latest !== undefined && partition >= 0;
    if (this.#isPartitionMissing) await this.#deletedPartitionGuard.checkMayRecreate();
    const attemptSpec = isReconnectToPartition && !this.#isPartitionMissing ? { ...spec, createTopics: false } : spec;
    this.#isPartitionMissing = false;
    const connection = await this.location.connect();
    this.#checkOpen();
    // Opening fails; later the topic is suspended instead (K-50).
    if (lacksRequiredOrderedNacks(spec, connection) && !this.#owner.maySuspend) {
      throw orderedNackUnsupportedError(topic, context.options.experimentalOrderedNegativeAck);
    }
    const registration = this.#createRegistration(connection, this.#consumerId);
    registration.listen();
    try {
      await this.location.rejectIfTopicUnloaded(registration.subscribe(attemptSpec));
    } catch (error) {
      this.#isPartitionMissing = isReconnectToPartition && hasCode(error, 'TOPIC_NOT_FOUND');
      this.#abandon(registration, error);
      throw error;
    }
    // A registration that completes after `close()` must not hold messages.
    if (this.#closed) void registration.close();
    this.#checkOpen();
    if (registration.isEnded || !connection.isOpen) {
      throw connectionLostError(`subscription on ${topic}: disconnected while registering with the broker`);
    }
    this.#adopt(registration);
  }

  #abandon(registration: ConsumerRegistration, error: unknown): void {
    const isIdInUse = toError(error).message.includes(CONSUMER_ID_IN_USE_TEXT);
    if (isIdInUse) this.#consumerId = this.#consumed.context.nextId();
    // After a timeout the broker may still have registered the consumer, which would hold messages forever.
    if (isIdInUse || hasCode(error, 'CALL_TIMED_OUT')) void registration.close();
    else registration.end();
  }

  #createRegistration(connection: Connection, consumerId: number): ConsumerRegistration {
    return new ConsumerRegistration(this.#consumed, this.#owner, {
      connection,
      consumerId,
      previous: this.#latest,
      onDetached: (reason, assigned) => this.#onDetached(reason, assigned),
      onMigrated: (cluster) => this.location.onTopicMigrated(cluster),
    });
  }

  #adopt(registration: ConsumerRegistration): void {
    this.#latest = registration;
    this.#deletedPartitionGuard.reset();
    registration.start();
    this.#owner.onRegistered(registration);
    this.#nextRegistration.resolve();
    this.#nextRegistration = Promise.withResolvers<void>();
  }

  #onDetached(reason: Error, assigned: BrokerAddress | undefined): void {
    this.location.onTopicUnloaded(reason, assigned);
    this.#owner.onRegistrationLost(reason);
    this.#reconnector.onDisconnected(reason);
  }

  #limitForwarding(limit: number): void {
    evictOldest(this.#forwarding, limit, (closed) => {
      this.#forwarding.delete(closed);
      closed.connection.consumers.delete(closed.consumerId);
    });
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosedError(`subscription "${this.#consumed.spec.subscription}"`);
  }
}

function hasCode(error: unknown, code: TransportError['code']): boolean {
  return error instanceof TransportError && error.code === code;
}
