// Keeps a producer, consumer or watcher registered, reconnecting with backoff. Only one attempt runs at a time, so
// rapid disconnects cannot leak or duplicate a registration.
import { TransportError, toError } from '../../../core/base/errors.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import type { Connection } from '../network/connection.js';
import { isPermanent, createReconnectBackoff, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosedError, connectionLostError } from '../network/server-errors.js';

export interface ReconnectorDependencies {
  /** For logs, e.g. `producer of persistent://…`. */
  readonly logLabel: string;
  /** Runs one attempt. Must undo partial work before it throws. */
  attemptConnect(): Promise<void>;
  /** Whether a reconnect error is permanent. If so, `onPermanentFailure` is called. */
  isPermanentError(error: unknown): boolean;
  onPermanentFailure(error: unknown): void;
  /** Whether a permanent error is part of normal operation, and needs no warning. */
  isExpected?(error: unknown): boolean;
  /** Set while the broker is silent, and from a loss until the next successful attempt. */
  readonly stall?: OperationStallTracker | undefined;
  /** The connection of the attempt that has just succeeded. */
  connection?(): Connection | undefined;
}

export class Reconnector {
  readonly #deps: ReconnectorDependencies;
  readonly #options: RetryOptions;
  readonly #backoffMsFor: (failures: number) => number;
  #isConnecting = false;
  /** A disconnect happened during the current attempt, which may not have noticed it. */
  #wasDisconnectedDuringAttempt = false;
  #consecutiveFailureCount = 0;
  /** The backoff delay before the last successful attempt. */
  #lastBackoffMs = 0;
  #connectedAtMs = 0;
  readonly #nextAttempt: Alarm;
  #connectionWatchedForSilence: Connection | undefined;
  #closed = false;
  readonly #onClientClosed = (): void => {
    this.close();
    this.#deps.onPermanentFailure(alreadyClosedError('the wire client'));
  };

  constructor(deps: ReconnectorDependencies, options: RetryOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#nextAttempt = new Alarm(options.clock, () => void this.#reconnect());
    this.#backoffMsFor = createReconnectBackoff(options);
  }

  /**
   * Attaches for the first time. Retries transient errors for up to `operationTimeoutMs`, except CONSUMER_BUSY and
   * PRODUCER_BUSY.
   * @throws TransportError from the last attempt.
   */
  open(): Promise<void> {
    const givesUp = (error: unknown): boolean => this.#closed || isPermanent(error) || isConsumerOrProducerBusy(error);
    return retryTransient(() => this.#attemptConnect(), this.#options, givesUp);
  }

  /** Reports a disconnect and schedules a reconnect. */
  onDisconnected(reason: Error = connectionLostError(`${this.#deps.logLabel} is disconnected`)): void {
    if (this.#connectionWatchedForSilence !== undefined) this.#deps.stall?.set(reason);
    this.#watchForBrokerSilence(undefined);
    if (this.#isConnecting) this.#wasDisconnectedDuringAttempt = true;
    else this.#reconnectAfterDisconnect();
  }

  /** Resets the backoff after a receipt or a message. */
  resetBackoff(): void {
    this.#consecutiveFailureCount = 0;
    this.#lastBackoffMs = 0;
  }

  close(): void {
    this.#closed = true;
    this.#nextAttempt.close();
    this.#options.closed?.removeEventListener('abort', this.#onClientClosed);
    this.#watchForBrokerSilence(undefined);
    this.#deps.stall?.clear();
  }

  #watchForBrokerSilence(connection: Connection | undefined): void {
    const { stall } = this.#deps;
    if (stall === undefined) return;
    this.#connectionWatchedForSilence?.silence.delete(stall);
    this.#connectionWatchedForSilence = connection;
    connection?.silence.add(stall);
  }

  async #attemptConnect(): Promise<void> {
    this.#isConnecting = true;
    this.#wasDisconnectedDuringAttempt = false;
    try {
      await this.#deps.attemptConnect();
      this.#connectedAtMs = this.#options.clock.now();
    } finally {
      this.#isConnecting = false;
    }
    if (this.#closed) return;
    this.#options.closed?.addEventListener('abort', this.#onClientClosed);
    if (this.#hasAttemptLostConnection()) {
      this.#reconnectAfterDisconnect();
      return;
    }
    this.#deps.stall?.clear();
    this.#watchForBrokerSilence(this.#deps.connection?.());
  }

  #hasAttemptLostConnection(): boolean {
    return this.#wasDisconnectedDuringAttempt;
  }

  /**
   * A registration that made no progress and lasted less than its backoff delay counts as a failure. This avoids a
   * tight loop against a broker that accepts clients and then drops them, for example because it cannot write.
   */
  #reconnectAfterDisconnect(): void {
    const lastedMs = this.#options.clock.now() - this.#connectedAtMs;
    if (lastedMs >= this.#lastBackoffMs) this.#consecutiveFailureCount = 0;
    this.#scheduleReconnect();
  }

  #scheduleReconnect(): void {
    if (this.#closed) return;
    this.#lastBackoffMs = this.#nextBackoffMs();
    this.#nextAttempt.set(this.#lastBackoffMs);
  }

  async #reconnect(): Promise<void> {
    try {
      await this.#attemptConnect();
    } catch (error) {
      if (this.#closed) return;
      const givesUp = this.#deps.isPermanentError(error);
      const next = givesUp ? '; its pending publishes fail' : '';
      if (this.#deps.isExpected?.(error) !== true) {
        this.#options.logger?.warn(`${this.#deps.logLabel}: reconnect failed${next}`, { error, givesUp });
      }
      if (givesUp) {
        this.#deps.stall?.clear();
        this.#deps.onPermanentFailure(error);
      } else {
        this.#deps.stall?.set(toError(error));
        this.#scheduleReconnect();
      }
    }
  }

  #nextBackoffMs(): number {
    this.#consecutiveFailureCount += 1;
    return this.#backoffMsFor(this.#consecutiveFailureCount);
  }
}

function isConsumerOrProducerBusy(error: unknown): boolean {
  return error instanceof TransportError && (error.code === 'CONSUMER_BUSY' || error.code === 'PRODUCER_BUSY');
}
