// The first stage of the pipeline. Receives one message at a time, drops stale and duplicate messages, and delays
// messages that arrive before their delivery time.
import { sameEntry, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { readSourceRedrive } from '../../core/message/origin.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Subscription } from '../../ports/transport.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import { deliverAtMsOf } from '../../core/message/deliver-at.js';
import { brokerDeliverAtMsOf } from '../base/delayed-delivery.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { canBeNackedIndividually } from '../state/individual-nack.js';
import {
  NonPersistentIdGenerator,
  isNonPersistent,
  classifyNonPersistentTopics,
} from '../state/non-persistent-messages.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { CompactedCursor } from '../state/compacted-cursor.js';
import { ForeignLetterFilter } from './foreign-letter-filter.js';
import { MixedKeyBatchDetector } from './mixed-key-batch-detector.js';
import { retryReceive } from './receive-retry.js';

/** Yield after this many messages, so that a handler that feeds its own topic cannot starve I/O and timers. */
const MAX_MESSAGES_PER_TICK = 256;

/** A delivery to schedule, or a message that only needs an acknowledgement: a duplicate, or another subscription's retry. */
export type AdmissionResult = DeliveryRecord | { readonly duplicateId: MessageId };

export interface ReceiverOptions {
  readonly plan: HandlerPlan;
  readonly source: Pick<Subscription, 'receive'>;
  readonly connections: TopicConnections;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks | undefined;
  readonly compactedCursor: CompactedCursor | undefined;
  readonly stalls: { receiveFailed(error: Error): void };
  readonly clock: Clock;
  readonly randomForIds: () => number;
  readonly logger: Logger;
  readonly wake: () => void;
}

export class Receiver {
  readonly #options: ReceiverOptions;
  #stopController: AbortController = new AbortController();
  #stopSignal: AbortSignal = this.#stopController.signal;
  readonly #nonPersistentIds: NonPersistentIdGenerator | undefined;
  readonly #mixedKeyBatchDetector: MixedKeyBatchDetector | undefined;
  readonly #foreignLetterFilter: ForeignLetterFilter;
  /** The latest message of each topic, if more of its producer batch may follow. */
  readonly #lastMidBatchMessageByTopic: Map<string, ReceivedMessage> = new Map();
  #bufferedMessage: ReceivedMessage | undefined;
  #isReceiving = false;
  #isStopped = false;
  #isRestarting = false;
  #hasSubscriptionEnded = false;
  #receiveCountThisTick = 0;
  #needsTransactionalBatchWarning: boolean;

  constructor(options: ReceiverOptions) {
    const { plan, clock, logger } = options;
    this.#options = options;
    // A pattern can match non-persistent topics without starting with that prefix.
    const isPersistent = [plan.spec, plan.retry?.spec ?? plan.spec].every(
      (spec) => spec.pattern === undefined && classifyNonPersistentTopics(spec) === 'none',
    );
    this.#nonPersistentIds = isPersistent ? undefined : new NonPersistentIdGenerator(clock, options.randomForIds);
    this.#mixedKeyBatchDetector = plan.ordering === 'key' ? new MixedKeyBatchDetector(plan.name, logger) : undefined;
    this.#foreignLetterFilter = new ForeignLetterFilter(plan, logger);
    this.#needsTransactionalBatchWarning = plan.transactional !== undefined;
  }

  /** Whether `requestMessage` may be called. */
  get canRequestMessage(): boolean {
    if (this.#isReceiving || this.#hasSubscriptionEnded || this.#isStopped) return false;
    return this.#options.compactedCursor?.holdsBackReplay !== true;
  }

  /** Whether the transport closed the subscription unexpectedly. */
  get hasSubscriptionEnded(): boolean {
    return this.#hasSubscriptionEnded;
  }

  /** The id of the message that `admitBufferedMessage` admits next, if it has arrived. */
  get bufferedMessageId(): MessageId | undefined {
    return this.#bufferedMessage?.id;
  }

  /** Whether more messages of this producer batch may follow. A topic delivers them one after the other. */
  isReceivingBatch(batch: MessageId): boolean {
    const latest = this.#lastMidBatchMessageByTopic.get(batch.topic);
    return latest !== undefined && sameEntry(latest.id, batch) && this.#options.connections.isConnected(latest);
  }

  /** Asks the transport for the next message. Calls `wake` when it can be taken. */
  requestMessage(): void {
    this.#isReceiving = true;
    this.#receiveCountThisTick += 1;
    if (this.#receiveCountThisTick <= MAX_MESSAGES_PER_TICK) return this.#receive();
    this.#options.clock.nextTurn(() => {
      this.#receiveCountThisTick = 0;
      this.#receive();
    });
  }

  /** Admits the requested message. Returns undefined if it has not arrived or needs no further action. */
  admitBufferedMessage(): AdmissionResult | undefined {
    const message = this.#bufferedMessage;
    this.#bufferedMessage = undefined;
    return message && this.#admit(readSourceRedrive(message));
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopController.abort();
  }

  /** Undoes `stop`. */
  resume(): void {
    this.#isStopped = false;
    this.#stopController = new AbortController();
    this.#stopSignal = this.#stopController.signal;
  }

  /** Aborts a pending `receive` and asks again, because the source has gained a topic. */
  restartReceive(): void {
    if (!this.#isReceiving || this.#isStopped) return;
    this.#isRestarting = true;
    this.stop();
    this.resume();
  }

  #receive(): void {
    this.#options.source.receive(this.#stopSignal).then(this.#onReceived, this.#onReceiveFailed);
  }

  readonly #onReceived = (message: ReceivedMessage | undefined): void => {
    const { logger, plan, wake } = this.#options;
    this.#isReceiving = false;
    // The broker redelivers the message after the subscription closes.
    if (this.#isStopped) return;
    this.#bufferedMessage = message;
    const wasRestarted = this.#isRestarting;
    this.#isRestarting = false;
    if (message !== undefined || wasRestarted) return wake();
    this.#hasSubscriptionEnded = true;
    logger.error('the transport closed the subscription unexpectedly; restart the worker to resume consuming', {
      handler: plan.name,
    });
  };

  readonly #onReceiveFailed = async (failure: unknown): Promise<void> => {
    const { plan, source: subscription, stalls } = this.#options;
    const onReceiveFailed = (error: Error): void => stalls.receiveFailed(error);
    const context = { ...this.#options, subscription, handler: plan.name, signal: this.#stopSignal, onReceiveFailed };
    this.#onReceived(await retryReceive(failure, context));
  };

  #admit(message: ArrivedMessage): AdmissionResult | undefined {
    const { connections, registry, compactedCursor } = this.#options;
    if (connections.isFromLostConnection(message)) return undefined;
    if (message.letter !== undefined && this.#foreignLetterFilter.rejects(message)) return { duplicateId: message.id };
    compactedCursor?.onReceived(message.id);
    this.#trackProducerBatch(message);
    const arrival = registry.admit(this.#nonPersistentIds?.assignSyntheticId(message) ?? message);
    if (arrival instanceof DeliveryRecord) return this.#admitNew(arrival, message);
    if (arrival.duplicateOf === 'acknowledged') return { duplicateId: message.id };
    return arrival.duplicateOf === 'in-progress' && arrival.record.awaitsRedelivery ? arrival.record : undefined;
  }

  #trackProducerBatch(message: ReceivedMessage): void {
    const { topic, batchIndex, batchSize } = message.id;
    if (batchIndex + 1 < batchSize) this.#lastMidBatchMessageByTopic.set(topic, message);
    else if (this.#lastMidBatchMessageByTopic.size > 0) this.#lastMidBatchMessageByTopic.delete(topic);
    this.#mixedKeyBatchDetector?.onMessage(message);
    if (this.#needsTransactionalBatchWarning && batchSize > 1) this.#warnAboutTransactionalBatch(message);
  }

  #admitNew(record: DeliveryRecord, received: ReceivedMessage): AdmissionResult | undefined {
    const { registry, orderedNegativeAcks, compactedCursor } = this.#options;
    if (compactedCursor?.isSuperseded(received) === true) {
      registry.markAcknowledged(record);
      return { duplicateId: received.id };
    }
    // Older values of the key may have run again, so a result from before the disconnect is not enough.
    if (compactedCursor !== undefined) record.discardSettlement();
    if (orderedNegativeAcks?.returnToBrokerIfKeyBlocked(received) !== true) return this.#delayUntilDeliverAt(record);
    registry.leaveUnacked(record);
    return undefined;
  }

  /**
   * Delays a message that arrived before its delivery time (Y-20). Uses a delayed nack if the message can be
   * redelivered individually. Otherwise returns the record, which waits in memory.
   */
  #delayUntilDeliverAt(record: DeliveryRecord): DeliveryRecord | undefined {
    const { plan, registry, clock } = this.#options;
    const { id, letter } = record.message;
    if (!plan.delaysInClient && !(letter !== undefined && isNonPersistent(id))) {
      // A redelivery would raise the broker's count, and could be early again.
      const deliverAtMs = brokerDeliverAtMsOf(record.message, plan.spec.type);
      if (deliverAtMs > record.dueMs && deliverAtMs > clock.now()) record.delayUntil(deliverAtMs);
      return record;
    }
    const dueMs = deliverAtMsOf(record.message);
    if (dueMs <= 0) return record;
    if (dueMs <= clock.now()) {
      // Another worker may have nacked the message only to delay it. Assume the lower attempt count.
      if (record.history.uncountedRedeliveries === 0) record.discountRedelivery();
      return record;
    }
    record.delayUntil(Math.max(record.dueMs, dueMs));
    if (
      !supportsIndividualRedelivery(plan.spec.type) ||
      !canBeNackedIndividually(id) ||
      plan.ordering !== 'none' ||
      letter !== undefined
    ) {
      return record;
    }
    registry.nackWithoutCountingAttempt(record, record.dueMs);
    return undefined;
  }

  /** By default, a broker never deletes a batch whose messages were committed by different consumers. */
  #warnAboutTransactionalBatch({ id }: ReceivedMessage): void {
    this.#needsTransactionalBatchWarning = false;
    this.#options.logger.warn(
      'transactional handler received a producer batch, which can stay in the backlog after a crash or an aborted transaction; set acknowledgmentAtBatchIndexLevelEnabled=true on the brokers or turn off producer batching',
      { handler: this.#options.plan.name, topic: id.topic },
    );
  }
}
