// Keeps one consumer of the official client attached. The client reconnects by itself, but if the broker rejects that once,
// the client stops trying and claims to be connected. Such a consumer is closed and replaced.
import { TransportError, toError } from '../../core/base/errors.js';
import { exponentialDelayMs } from '../../core/base/exponential-delay.js';
import type { Timer } from '../../ports/clock.js';
import { parseDiscardedEntry, parseRejectedReconnect } from './client-log.js';
import type { OfficialConsumer, OfficialConsumerConfig, OfficialMessage } from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { toTransportError } from './official-errors.js';

const INITIAL_RESUBSCRIBE_DELAY_MS = 100;
const MAX_RESUBSCRIBE_DELAY_MS = 5_000;

export interface ConsumerEvents {
  onMessage(message: OfficialMessage): void;
  onReceiveFailed(error: Error): void;
  /** The consumer was closed to be replaced, or its replacement is ready. */
  onReplacementStartedOrDone(): void;
}

export class ReconnectingConsumer {
  readonly #addonConnection: OfficialConnection;
  readonly #config: OfficialConsumerConfig;
  readonly #events: ConsumerEvents;
  readonly #stopWatchingLog: () => void;
  #consumer: OfficialConsumer;
  #pendingReceive: Promise<void> | undefined;
  /** The reason, while the consumer is being replaced. */
  #replacementReason: Error | undefined;
  #retryTimer: Timer | undefined;
  #closed = false;

  constructor(
    addonConnection: OfficialConnection,
    config: OfficialConsumerConfig,
    consumer: OfficialConsumer,
    events: ConsumerEvents,
  ) {
    this.#addonConnection = addonConnection;
    this.#config = config;
    this.#consumer = consumer;
    this.#events = events;
    this.#stopWatchingLog = addonConnection.clientLog.addLineListener(
      `[${config.topic}, ${config.subscription}, `,
      (line) => this.#onLogLine(line),
    );
  }

  get consumer(): OfficialConsumer {
    return this.#consumer;
  }

  get isConnected(): boolean {
    return this.#replacementReason === undefined && this.#consumer.isConnected();
  }

  /** The best known reason why the consumer is disconnected. */
  get disconnectReason(): Error {
    const cause = this.#addonConnection.clientLog.recentWarningOrError ?? 'check the broker and the network';
    const text = `the consumer of "${this.#config.topic}" is disconnected: ${cause}`;
    return this.#replacementReason ?? new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  /** Requests one message, unless a request is pending: several would resolve out of order. It cannot be cancelled. */
  requestMessage(): void {
    if (this.#pendingReceive !== undefined || this.#closed) return;
    // A request that is made during a replacement stays pending, and moves to the new consumer.
    this.#pendingReceive = this.#replacementReason === undefined ? this.#receive(this.#consumer) : Promise.resolve();
  }

  replaceConsumer(reason: Error): void {
    if (this.#replacementReason !== undefined || this.#closed) return;
    this.#replacementReason = reason;
    this.#events.onReplacementStartedOrDone();
    void this.#closeConsumer()
      .catch(() => undefined)
      .then(() => this.#resubscribeWithBackoff(0));
  }

  /** Sends the pending acknowledgements and returns all other messages to the broker. */
  close(): Promise<void> {
    this.#closed = true;
    this.#retryTimer?.cancel();
    this.#stopWatchingLog();
    return this.#closeConsumer();
  }

  /** The callbacks refer to `consumer`, which matters: collecting it during a `receive()` would end the process. */
  #receive(consumer: OfficialConsumer): Promise<void> {
    const ended = (): boolean => {
      if (consumer !== this.#consumer || this.#replacementReason !== undefined) return false;
      this.#pendingReceive = undefined;
      return !this.#closed;
    };
    return consumer.receive().then(
      (message) => {
        if (ended()) this.#events.onMessage(message);
      },
      (error: unknown) => {
        if (ended()) this.#events.onReceiveFailed(toTransportError(`receiving from "${this.#config.topic}"`, error));
      },
    );
  }

  async #resubscribeWithBackoff(failures: number): Promise<void> {
    const isClosed = (): boolean => this.#closed;
    try {
      if (!isClosed()) await this.#addonConnection.partitionsOf(this.#config.topic);
      if (isClosed()) return;
      this.#consumer = await this.#addonConnection.resubscribe(this.#config);
    } catch (error) {
      this.#replacementReason = toError(error);
      const retryMs = exponentialDelayMs(failures, INITIAL_RESUBSCRIBE_DELAY_MS, MAX_RESUBSCRIBE_DELAY_MS);
      const again = (): void => void this.#resubscribeWithBackoff(failures + 1);
      if (!isClosed()) this.#retryTimer = this.#addonConnection.options.clock.setTimer(retryMs, again);
      return;
    }
    if (isClosed()) return this.#closeConsumer().catch(() => undefined);
    this.#replacementReason = undefined;
    if (this.#pendingReceive !== undefined) this.#pendingReceive = this.#receive(this.#consumer);
    this.#events.onReplacementStartedOrDone();
  }

  #closeConsumer(): Promise<void> {
    if (this.#pendingReceive !== undefined) this.#addonConnection.delayCloseUntil(this.#pendingReceive);
    return this.#addonConnection.closeConsumerOrProducer(
      this.#consumer,
      `closing the consumer of "${this.#config.topic}"`,
    );
  }

  #onLogLine(line: string): void {
    const { topic, subscription } = this.#config;
    const answer = parseRejectedReconnect(line);
    if (answer !== undefined) {
      this.replaceConsumer(toTransportError(`subscribing to "${topic}" as "${subscription}"`, answer));
    }
    const entry = parseDiscardedEntry(line);
    if (entry === undefined) return;
    const text =
      'pulsar-client discarded a corrupt entry without a dead letter; use pulsework/wire to keep such entries';
    this.#addonConnection.reporter.logger.error(text, { topic, subscription, entry });
  }
}
