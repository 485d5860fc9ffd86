// Schedules a consumer's redeliveries for negative acknowledgements and ack timeouts. An entry is requested once, by
// whichever is due first.
import type { DelayedDeliveryBuffer } from './delayed-delivery-buffer.js';
import { toError } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { Subscription, SubscriptionState } from '../../../ports/transport.js';
import { AckTimeoutTracker } from '../../shared/redelivery/ack-timeout-tracker.js';
import { NegativeAckTracker, type NackedMessage } from '../../shared/redelivery/negative-ack-tracker.js';
import type { DeadLetterRouter } from './dead-letter-policy.js';
import type { RedeliveryOptions } from './wire-consumer-options.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';

const DEAD_LETTER_RETRY_MS = 5_000;

export interface ConsumerRedeliveryDependencies {
  /** Undefined without `deadLetterPolicy`. */
  readonly deadLetters?: DeadLetterRouter | undefined;
  /** Undefined unless the client delays messages. */
  readonly early?: DelayedDeliveryBuffer | undefined;
  readonly subscription: Pick<Subscription, 'redeliver'>;
  /** Whether entries can be redelivered individually, as on Shared and Key_Shared (N-31). */
  readonly redeliversIndividually: boolean;
  /** For log lines. */
  readonly subject: string;
  /** Called after a delay or timeout has triggered a redelivery request. */
  readonly onRedeliveryRequested?: ((ids: readonly MessageId[]) => void) | undefined;
}

/**
 * A received message to negatively acknowledge. Without `redeliveryCount` the fixed delay applies. Without `connection`
 * a stale delivery cannot be detected. Without keys, key order is not protected.
 */
export interface NackedDelivery extends NackedMessage, Pick<ReceivedMessage, 'key' | 'orderingKey'> {
  readonly connection?: number | undefined;
}

type RedeliveryTracker = NegativeAckTracker | AckTimeoutTracker;

export class ConsumerRedelivery {
  readonly #deps: ConsumerRedeliveryDependencies;
  readonly #clientOptions: ResolvedWireOptions;
  readonly #nacks: NegativeAckTracker;
  readonly #ackTimeouts: AckTimeoutTracker | undefined;
  /** The connection generation of each topic that this consumer is active on. */
  readonly #connectionGenerationByTopic = new Map<string, number>();

  constructor(deps: ConsumerRedeliveryDependencies, options: RedeliveryOptions, clientOptions: ResolvedWireOptions) {
    this.#deps = deps;
    this.#clientOptions = clientOptions;
    const { clock, random, logger } = clientOptions;
    const shared = {
      clock,
      random,
      onRequestFailed: (error: Error, { length }: readonly MessageId[]) =>
        logger?.debug(
          `${deps.subject}: redelivery of ${length} entries could not be requested, will retry: ${error.message}`,
        ),
      onBackoffFailed: (error: Error) =>
        logger?.error(`${deps.subject}: the backoff function failed: ${error.message}`),
    };
    const { negativeAckRedeliveryDelayMs: delayMs, negativeAckBackoff, ackTimeoutMs = 0, ackTimeoutBackoff } = options;
    this.#nacks = new NegativeAckTracker({
      ...shared,
      delayMs,
      backoff: negativeAckBackoff,
      redeliver: (ids) => this.#redeliver(ids, this.#nacks),
    });
    if (ackTimeoutMs > 0) {
      const timeouts: AckTimeoutTracker = new AckTimeoutTracker({
        ...shared,
        timeoutMs: ackTimeoutMs,
        backoff: ackTimeoutBackoff,
        redeliver: (ids) => this.#redeliver(ids, timeouts),
      });
      this.#ackTimeouts = timeouts;
    }
  }

  /** Whether `delivered` must be called for each delivery. */
  get tracksDeliveries(): boolean {
    return this.#ackTimeouts !== undefined || this.#deps.deadLetters !== undefined;
  }

  /** Whether no redelivery or timeout is pending. */
  get isIdle(): boolean {
    return this.#nacks.size === 0 && (this.#ackTimeouts?.size ?? 0) === 0 && (this.#deps.deadLetters?.size ?? 0) === 0;
  }

  /** Call before delivery. @returns true if the message is dead-lettered instead. */
  deadLetterIfOverLimit(message: ReceivedMessage): boolean {
    if (this.#deps.deadLetters?.isOverLimit(message) !== true) return false;
    void this.#deadLetter(message);
    return true;
  }

  delivered(message: ReceivedMessage): void {
    if (!this.#isFromCurrentConnection(message)) return;
    this.#ackTimeouts?.add(message);
    this.#deps.deadLetters?.received(message);
  }

  /**
   * Ignores a message whose connection was lost, because the broker redelivers it anyway.
   * @returns the redelivery time in epoch milliseconds, or undefined if the message was ignored.
   */
  negativeAcknowledge(message: NackedDelivery): number | undefined {
    if (!this.#isFromCurrentConnection(message)) return undefined;
    this.#ackTimeouts?.remove(message.id);
    return this.#nacks.negativeAcknowledge(message);
  }

  /** Cancels the ack timeout of a message whose entry is already being redelivered. */
  discarded(id: MessageId): void {
    this.#deps.deadLetters?.forget(id);
    this.#ackTimeouts?.remove(id);
  }

  /** Cancels the delays and timeouts of acknowledged messages. */
  acknowledged(ids: readonly MessageId[]): void {
    for (const id of ids) {
      this.#nacks.acknowledge(id);
      this.#deps.deadLetters?.forget(id);
      this.#ackTimeouts?.remove(id);
    }
  }

  /** Like `acknowledged`, for all messages up to `id`. */
  acknowledgedThrough(id: MessageId): void {
    this.#nacks.acknowledgeCumulative(id);
    this.#ackTimeouts?.removeThrough(id);
  }

  /** Cancels the timers of returned entries, including other messages of the same batches. */
  redeliveryRequested(ids: readonly MessageId[]): void {
    if (!this.#deps.redeliversIndividually) return this.#clearPendingRedeliveries();
    this.#deps.early?.dropEntries(ids);
    this.acknowledged(ids.map((id) => ({ ...id, batchIndex: -1 })));
  }

  /** On disconnect or standby, the broker takes back unacknowledged messages without counting it. */
  stateChanged({ topic, connection, state }: SubscriptionState): void {
    if (state !== 'lost' && state !== 'standby') {
      this.#connectionGenerationByTopic.set(topic, connection);
      return;
    }
    this.#connectionGenerationByTopic.delete(topic);
    this.#clearPendingRedeliveries(topic);
  }

  async close(): Promise<void> {
    this.#nacks.close();
    this.#deps.early?.close();
    this.#ackTimeouts?.close();
    await this.#deps.deadLetters?.close();
  }

  async #redeliver(due: readonly MessageId[], tracker: RedeliveryTracker): Promise<void> {
    const ids = due.filter((entry) => !this.#deadLetterIfExhausted(entry, tracker));
    if (ids.length === 0) return;
    await this.#deps.subscription.redeliver(ids);
    this.redeliveryRequested(ids);
    this.#deps.onRedeliveryRequested?.(ids);
  }

  /** Only the messages that `tracker` holds have failed. The application may still acknowledge the rest of the batch. */
  #deadLetterIfExhausted(entry: MessageId, tracker: RedeliveryTracker): boolean {
    const messages = this.#deps.deadLetters?.messagesOnLastDelivery(entry).filter(({ id }) => tracker.has(id)) ?? [];
    if (messages.length === 0) return false;
    this.acknowledged(messages.map(({ id }) => id));
    for (const message of messages) void this.#deadLetter(message);
    return true;
  }

  async #deadLetter(message: ReceivedMessage): Promise<void> {
    const { deadLetters, subject } = this.#deps;
    const { clock, logger } = this.#clientOptions;
    try {
      await deadLetters?.move(message);
    } catch (error) {
      logger?.error(`${subject}: could not dead-letter a message, will retry: ${toError(error).message}`);
      if (!this.#isFromCurrentConnection(message)) return;
      deadLetters?.received(message);
      this.#nacks.add(message.id, clock.now() + DEAD_LETTER_RETRY_MS);
    }
  }

  #isFromCurrentConnection({ id, connection }: NackedDelivery): boolean {
    const { topic } = id;
    if (topic === '') return this.#connectionGenerationByTopic.size > 0; // Valid only on a single-topic subscription.
    const now = this.#connectionGenerationByTopic.get(topic);
    return now !== undefined && (connection === undefined || connection === now);
  }

  #clearPendingRedeliveries(topic?: string): void {
    this.#nacks.clear(topic);
    this.#deps.early?.drop((id) => topic === undefined || id.topic === topic);
    this.#deps.deadLetters?.clear(topic);
    this.#ackTimeouts?.clear(topic);
  }
}
