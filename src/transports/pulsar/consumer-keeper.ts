// Keeps one consumer of the official client attached. The client reconnects by itself, but if the broker rejects that once,
// the client stops trying and claims to be connected. Such a consumer is closed and replaced.
import { TransportError, toError } from '../../core/base/errors.js';
import type { Timer } from '../../ports/clock.js';
import { discardedEntry, rejectedReconnect } from './client-log.js';
import type { OfficialConsumer, OfficialConsumerConfig, OfficialMessage } from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { transportError } from './official-errors.js';

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 5_000;

export interface ConsumerEvents {
  arrived(message: OfficialMessage): void;
  failed(error: Error): void;
  /** The consumer was closed to be replaced, or its replacement is ready. */
  changed(): void;
}

export class ConsumerKeeper {
  readonly #official: OfficialConnection;
  readonly #config: OfficialConsumerConfig;
  readonly #events: ConsumerEvents;
  readonly #stopWatching: () => void;
  #consumer: OfficialConsumer;
  #receiving: Promise<void> | undefined;
  /** The reason, while the consumer is being replaced. */
  #replacing: Error | undefined;
  #retry: Timer | undefined;
  #closed = false;

  constructor(
    official: OfficialConnection,
    config: OfficialConsumerConfig,
    consumer: OfficialConsumer,
    events: ConsumerEvents,
  ) {
    this.#official = official;
    this.#config = config;
    this.#consumer = consumer;
    this.#events = events;
    this.#stopWatching = official.log.watch(`[${config.topic}, ${config.subscription}, `, (line) =>
      this.#onLogLine(line),
    );
  }

  get consumer(): OfficialConsumer {
    return this.#consumer;
  }

  get isConnected(): boolean {
    return this.#replacing === undefined && this.#consumer.isConnected();
  }

  /** The best known reason why the consumer is disconnected. */
  get outage(): Error {
    const cause = this.#official.log.lastProblem ?? 'check the broker and the network';
    const text = `the consumer of "${this.#config.topic}" is disconnected: ${cause}`;
    return this.#replacing ?? new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  /** Requests one message, unless a request is pending: several would resolve out of order. It cannot be cancelled. */
  requestMessage(): void {
    if (this.#receiving !== undefined || this.#closed) return;
    // A request that is made during a replacement stays pending, and moves to the new consumer.
    this.#receiving = this.#replacing === undefined ? this.#receive(this.#consumer) : Promise.resolve();
  }

  replace(reason: Error): void {
    if (this.#replacing !== undefined || this.#closed) return;
    this.#replacing = reason;
    this.#events.changed();
    void this.#closeConsumer()
      .catch(() => undefined)
      .then(() => this.#reopen(FIRST_RETRY_MS));
  }

  /** Sends the pending acknowledgements and returns all other messages to the broker. */
  close(): Promise<void> {
    this.#closed = true;
    this.#retry?.cancel();
    this.#stopWatching();
    return this.#closeConsumer();
  }

  /** The callbacks refer to `consumer`, which matters: collecting it during a `receive()` would end the process. */
  #receive(consumer: OfficialConsumer): Promise<void> {
    const ended = (): boolean => {
      if (consumer !== this.#consumer || this.#replacing !== undefined) return false;
      this.#receiving = undefined;
      return !this.#closed;
    };
    return consumer.receive().then(
      (message) => {
        if (ended()) this.#events.arrived(message);
      },
      (error: unknown) => {
        if (ended()) this.#events.failed(transportError(`receiving from "${this.#config.topic}"`, error));
      },
    );
  }

  async #reopen(retryMs: number): Promise<void> {
    const isClosed = (): boolean => this.#closed;
    try {
      if (!isClosed()) await this.#official.partitionsOf(this.#config.topic);
      if (isClosed()) return;
      this.#consumer = await this.#official.resubscribe(this.#config);
    } catch (error) {
      this.#replacing = toError(error);
      const again = (): void => void this.#reopen(Math.min(retryMs * 2, MAX_RETRY_MS));
      if (!isClosed()) this.#retry = this.#official.options.clock.setTimer(retryMs, again);
      return;
    }
    if (isClosed()) return this.#closeConsumer().catch(() => undefined);
    this.#replacing = undefined;
    if (this.#receiving !== undefined) this.#receiving = this.#receive(this.#consumer);
    this.#events.changed();
  }

  #closeConsumer(): Promise<void> {
    if (this.#receiving !== undefined) this.#official.finishBeforeClosing(this.#receiving);
    return this.#official.closeHandle(this.#consumer, `closing the consumer of "${this.#config.topic}"`);
  }

  #onLogLine(line: string): void {
    const { topic, subscription } = this.#config;
    const answer = rejectedReconnect(line);
    if (answer !== undefined) this.replace(transportError(`subscribing to "${topic}" as "${subscription}"`, answer));
    const entry = discardedEntry(line);
    if (entry === undefined) return;
    const text =
      'pulsar-client discarded a corrupt entry without a dead letter; use pulsework/wire to keep such entries';
    this.#official.reports.logger.error(text, { topic, subscription, entry });
  }
}
