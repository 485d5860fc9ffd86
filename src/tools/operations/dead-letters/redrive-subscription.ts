// Stands in for a handler's subscription during a redrive, and delivers only the selected letters.
import { TransportError } from '../../../core/base/errors.js';
import { formatMessageId, type MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { ReceiveQueue } from '../../../core/client/receive-queue.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import type { MessageOrigin } from '../../../core/message/origin.js';
import type { SettlementReport } from '../../../ports/telemetry.js';
import type { InTransaction } from '../../../ports/transaction.js';
import type { Subscription, SubscriptionState } from '../../../ports/transport.js';
import type { ArrivedMessage } from '../../../handlers/state/arrived-message.js';
import type { LetterOutcome } from './letter-removal-sweep.js';

/** The cursor hides reconnects. */
const CONNECTION_GENERATION = 1;

interface InFlightLetter {
  /** Undefined if the handler's transactions are scalable, and therefore cannot acknowledge a dead letter. */
  readonly source: Subscription | undefined;
  readonly resolveOutcome: (fate: LetterOutcome) => void;
}

export class RedriveSubscription implements Subscription {
  readonly #queue: ReceiveQueue = new ReceiveQueue();
  readonly #inFlightLetters: Map<string, InFlightLetter> = new Map();
  readonly #topicsReportedConnected: Set<string> = new Set();
  readonly #onFailure: (error: Error) => void;
  #stateListener: ((state: SubscriptionState) => void) | undefined;
  #onEmpty: (() => void) | undefined;
  #isClosed = false;

  constructor(onFailure: (error: Error) => void) {
    this.#onFailure = onFailure;
  }

  /** Resolves once the handler has taken every letter. A queue here would defeat the rate limit after a pause. */
  async whenEmpty(): Promise<void> {
    if (this.#queue.length > 0 && !this.#isClosed) await new Promise<void>((resolve) => (this.#onEmpty = resolve));
  }

  /** Resolves once the outgoing messages or the new dead letter are confirmed. */
  async deliverToHandler(
    message: Omit<ReceivedMessage, 'connection' | 'redeliveryCount'>,
    origin: MessageOrigin,
    source?: Subscription,
  ): Promise<LetterOutcome> {
    if (this.#isClosed) return 'unprocessed';
    const { topic } = message.id;
    if (!this.#topicsReportedConnected.has(topic)) {
      this.#stateListener?.({ topic, connection: CONNECTION_GENERATION, state: 'connected' });
    }
    this.#topicsReportedConnected.add(topic);
    const letter = { ...origin, attempts: 0, republished: 0, dueMs: 0 };
    const arrived: ArrivedMessage = { ...message, letter, connection: CONNECTION_GENERATION, redeliveryCount: 0 };
    return new Promise((end) => {
      this.#inFlightLetters.set(formatMessageId(message.id), {
        source: isScalableTopic(origin.originTopic ?? '') ? undefined : source,
        resolveOutcome: end,
      });
      if (this.#queue.hasWaiter) this.#queue.resolveWaiter(arrived);
      else this.#queue.push(arrived);
    });
  }

  recordSettlement({ id, settlement }: SettlementReport): void {
    if (settlement !== 'acknowledge' && settlement !== 'dead-letter') return;
    const key = formatMessageId(id);
    this.#inFlightLetters.get(key)?.resolveOutcome(settlement === 'acknowledge' ? 'completed' : 'failed');
    this.#inFlightLetters.delete(key);
  }

  async receive(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    if (this.#isClosed || signal.aborted) return undefined;
    this.#onEmpty?.();
    return this.#queue.take() ?? this.#queue.wait(signal);
  }

  /** The sweep acknowledges letters. Only a transactional handler has to do so itself, together with its messages. */
  async acknowledge(ids: readonly MessageId[], options?: InTransaction): Promise<void> {
    if (options?.transaction === undefined) return;
    for (const id of ids) await this.#inFlightLetters.get(formatMessageId(id))?.source?.acknowledge([id], options);
  }

  /** Retries wait in memory, so the runtime requests a redelivery only after a failed transaction. */
  async redeliver(): Promise<void> {
    const message = 'a transaction of the handler was not confirmed; run the redrive again';
    this.#onFailure(new TransportError('TRANSACTION_OUTCOME_UNKNOWN', message, { retriable: true }));
  }

  acknowledgeCumulative(): Promise<void> {
    return rejectAsUnsupported('cumulative acknowledgement');
  }

  seek(): Promise<void> {
    return rejectAsUnsupported('seeking');
  }

  pause(): void {
    // There are no permits to withhold.
  }

  resume(): void {
    // See `pause`.
  }

  onState(report: (state: SubscriptionState) => void): void {
    this.#stateListener = report;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#queue.resolveWaiter(undefined);
    this.#onEmpty?.();
  }

  /** Call after the runtime has closed. */
  markInFlightUnprocessed(): void {
    for (const { resolveOutcome } of this.#inFlightLetters.values()) resolveOutcome('unprocessed');
  }
}

async function rejectAsUnsupported(feature: string): Promise<never> {
  throw new TransportError('NOT_SUPPORTED', `a redrive does not support ${feature}`, { retriable: false });
}
