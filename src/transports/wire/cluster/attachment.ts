// Keeps a producer, consumer or watcher registered, reconnecting with backoff. Only one attempt runs at a time, so
// rapid disconnects cannot leak or duplicate a registration.
import { TransportError, toError } from '../../../core/base/errors.js';
import type { Timer } from '../../../ports/clock.js';
import type { StallSlot } from '../../../ports/stall-slot.js';
import type { Connection } from '../network/connection.js';
import { isPermanent, reconnectBackoff, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosed, connectionLost } from '../network/server-errors.js';

export interface AttachmentDependencies {
  /** For logs, e.g. `producer of persistent://…`. */
  readonly subject: string;
  /** Runs one attempt. Must undo partial work before it throws. */
  attach(): Promise<void>;
  /** Whether a reconnect error is permanent. If so, `failed` is called. */
  givesUp(error: unknown): boolean;
  failed(error: unknown): void;
  /** Whether a permanent error is part of normal operation, and needs no warning. */
  isExpected?(error: unknown): boolean;
  /** Set while the broker is silent, and from a loss until the next successful attempt. */
  readonly stall?: StallSlot | undefined;
  /** The connection of the attempt that has just succeeded. */
  connection?(): Connection | undefined;
}

export class Attachment {
  readonly #deps: AttachmentDependencies;
  readonly #options: RetryOptions;
  readonly #backoff: (failures: number) => number;
  #isAttaching = false;
  /** A disconnect happened during the current attempt, which may not have noticed it. */
  #lostDuringAttempt = false;
  #failures = 0;
  /** The backoff delay before the last successful attempt. */
  #lastBackoffMs = 0;
  #attachedAtMs = 0;
  #timer: Timer | undefined;
  #watchedConnection: Connection | undefined;
  #closed = false;
  readonly #onClientClosed = (): void => {
    this.close();
    this.#deps.failed(alreadyClosed('the wire client'));
  };

  constructor(deps: AttachmentDependencies, options: RetryOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#backoff = reconnectBackoff(options);
  }

  /**
   * Attaches for the first time. Retries transient errors for up to `operationTimeoutMs`, except CONSUMER_BUSY and
   * PRODUCER_BUSY.
   * @throws TransportError from the last attempt.
   */
  open(): Promise<void> {
    const givesUp = (error: unknown): boolean => this.#closed || isPermanent(error) || isBusyError(error);
    return retryTransient(() => this.#attemptAttach(), this.#options, givesUp);
  }

  /** Reports a disconnect and schedules a reconnect. */
  onDisconnected(reason: Error = connectionLost(`${this.#deps.subject} is disconnected`)): void {
    if (this.#watchedConnection !== undefined) this.#deps.stall?.set(reason);
    this.#watchConnection(undefined);
    if (this.#isAttaching) this.#lostDuringAttempt = true;
    else this.#reconnectAfterLoss();
  }

  /** Resets the backoff after a receipt or a message. */
  resetBackoff(): void {
    this.#failures = 0;
    this.#lastBackoffMs = 0;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#options.closed?.removeEventListener('abort', this.#onClientClosed);
    this.#watchConnection(undefined);
    this.#deps.stall?.clear();
  }

  #watchConnection(connection: Connection | undefined): void {
    const { stall } = this.#deps;
    if (stall === undefined) return;
    this.#watchedConnection?.silence.delete(stall);
    this.#watchedConnection = connection;
    connection?.silence.add(stall);
  }

  async #attemptAttach(): Promise<void> {
    this.#isAttaching = true;
    this.#lostDuringAttempt = false;
    try {
      await this.#deps.attach();
      this.#attachedAtMs = this.#options.clock.now();
    } finally {
      this.#isAttaching = false;
    }
    if (this.#closed) return;
    this.#options.closed?.addEventListener('abort', this.#onClientClosed);
    if (this.#wasDisconnected()) {
      this.#reconnectAfterLoss();
      return;
    }
    this.#deps.stall?.clear();
    this.#watchConnection(this.#deps.connection?.());
  }

  #wasDisconnected(): boolean {
    return this.#lostDuringAttempt;
  }

  /**
   * A registration that made no progress and lasted less than its backoff delay counts as a failure. This avoids a
   * tight loop against a broker that accepts clients and then drops them, for example because it cannot write.
   */
  #reconnectAfterLoss(): void {
    const lastedMs = this.#options.clock.now() - this.#attachedAtMs;
    if (lastedMs >= this.#lastBackoffMs) this.#failures = 0;
    this.#scheduleReconnect();
  }

  #scheduleReconnect(): void {
    if (this.#closed) return;
    this.#timer?.cancel();
    this.#lastBackoffMs = this.#nextBackoffMs();
    this.#timer = this.#options.clock.setTimer(this.#lastBackoffMs, () => void this.#reconnect());
  }

  async #reconnect(): Promise<void> {
    try {
      await this.#attemptAttach();
    } catch (error) {
      if (this.#closed) return;
      const givesUp = this.#deps.givesUp(error);
      const next = givesUp ? '; this producer is closed, and a runtime opens a new one for its next publish' : '';
      if (this.#deps.isExpected?.(error) !== true)
        this.#options.logger?.warn(`${this.#deps.subject}: reconnect failed${next}`, { error, givesUp });
      if (givesUp) {
        this.#deps.stall?.clear();
        this.#deps.failed(error);
      } else {
        this.#deps.stall?.set(toError(error));
        this.#scheduleReconnect();
      }
    }
  }

  #nextBackoffMs(): number {
    this.#failures += 1;
    return this.#backoff(this.#failures);
  }
}

function isBusyError(error: unknown): boolean {
  return error instanceof TransportError && (error.code === 'CONSUMER_BUSY' || error.code === 'PRODUCER_BUSY');
}
