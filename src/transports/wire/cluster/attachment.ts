// Keeps a producer, consumer or watcher registered, reconnecting with backoff. Only one attempt runs at a time, so
// rapid disconnects cannot leak or duplicate a registration.
import { TransportError, toError } from '../../../core/base/errors.js';
import type { Timer } from '../../../ports/clock.js';
import type { StallSlot } from '../../../ports/stall-slot.js';
import type { Connection } from '../network/connection.js';
import { isPermanent, reconnectWaits, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosed, connectionLost } from '../network/server-errors.js';

export interface AttachmentParts {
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
  readonly #parts: AttachmentParts;
  readonly #options: RetryOptions;
  readonly #backoff: (failures: number) => number;
  #attempting = false;
  /** A disconnect happened during the current attempt, which may not have noticed it. */
  #lostDuringAttempt = false;
  #failures = 0;
  /** The backoff delay before the last successful attempt. */
  #waitedMs = 0;
  #attachedAtMs = 0;
  #timer: Timer | undefined;
  #watched: Connection | undefined;
  #closed = false;
  readonly #clientClosed = (): void => {
    this.close();
    this.#parts.failed(alreadyClosed('the wire client'));
  };

  constructor(parts: AttachmentParts, options: RetryOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#backoff = reconnectWaits(options);
  }

  /**
   * Attaches for the first time. Retries transient errors for up to `operationTimeoutMs`, except CONSUMER_BUSY and
   * PRODUCER_BUSY.
   * @throws TransportError from the last attempt.
   */
  open(): Promise<void> {
    const givesUp = (error: unknown): boolean => this.#closed || isPermanent(error) || isBusy(error);
    return retryTransient(() => this.#attempt(), this.#options, givesUp);
  }

  /** Reports a disconnect and schedules a reconnect. */
  lost(reason: Error = connectionLost(`${this.#parts.subject} is disconnected`)): void {
    if (this.#watched !== undefined) this.#parts.stall?.set(reason);
    this.#watch(undefined);
    if (this.#attempting) this.#lostDuringAttempt = true;
    else this.#reschedule();
  }

  /** Resets the backoff after a receipt or a message. */
  worked(): void {
    this.#failures = 0;
    this.#waitedMs = 0;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#options.closed?.removeEventListener('abort', this.#clientClosed);
    this.#watch(undefined);
    this.#parts.stall?.clear();
  }

  #watch(connection: Connection | undefined): void {
    const { stall } = this.#parts;
    if (stall === undefined) return;
    this.#watched?.silence.delete(stall);
    this.#watched = connection;
    connection?.silence.add(stall);
  }

  async #attempt(): Promise<void> {
    this.#attempting = true;
    this.#lostDuringAttempt = false;
    try {
      await this.#parts.attach();
      this.#attachedAtMs = this.#options.clock.now();
    } finally {
      this.#attempting = false;
    }
    if (this.#closed) return;
    this.#options.closed?.addEventListener('abort', this.#clientClosed);
    if (this.#wasLost()) {
      this.#reschedule();
      return;
    }
    this.#parts.stall?.clear();
    this.#watch(this.#parts.connection?.());
  }

  #wasLost(): boolean {
    return this.#lostDuringAttempt;
  }

  /**
   * A registration that made no progress and lasted less than its backoff delay counts as a failure. This avoids a
   * tight loop against a broker that accepts clients and then drops them, for example because it cannot write.
   */
  #reschedule(): void {
    const lastedMs = this.#options.clock.now() - this.#attachedAtMs;
    if (lastedMs >= this.#waitedMs) this.#failures = 0;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#closed) return;
    this.#timer?.cancel();
    this.#waitedMs = this.#nextWaitMs();
    this.#timer = this.#options.clock.setTimer(this.#waitedMs, () => void this.#reconnect());
  }

  async #reconnect(): Promise<void> {
    try {
      await this.#attempt();
    } catch (error) {
      if (this.#closed) return;
      const givesUp = this.#parts.givesUp(error);
      const next = givesUp ? '; this producer is closed, and a runtime opens a new one for its next publish' : '';
      if (this.#parts.isExpected?.(error) !== true)
        this.#options.logger?.warn(`${this.#parts.subject}: reconnect failed${next}`, { error, givesUp });
      if (givesUp) {
        this.#parts.stall?.clear();
        this.#parts.failed(error);
      } else {
        this.#parts.stall?.set(toError(error));
        this.#schedule();
      }
    }
  }

  #nextWaitMs(): number {
    this.#failures += 1;
    return this.#backoff(this.#failures);
  }
}

function isBusy(error: unknown): boolean {
  return error instanceof TransportError && (error.code === 'CONSUMER_BUSY' || error.code === 'PRODUCER_BUSY');
}
