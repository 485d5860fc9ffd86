// A connection's pending requests by id. Each has a timeout, and all fail when the connection closes.
import { TransportError } from '../../../core/base/errors.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { Command } from '../protocol/commands.js';
import type { RequestId } from '../protocol/request-id.js';

interface PendingRequest {
  readonly description: string;
  readonly resolve: (answer: Command) => void;
  readonly reject: (error: Error) => void;
  readonly timer: Timer;
  readonly onQueuedByBroker: (() => void) | undefined;
}

export class RequestTable {
  readonly #clock: Clock;
  readonly #pending = new Map<RequestId, PendingRequest>();
  #lastId = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  /**
   * @param subject names the request in errors.
   * @param queued called if the broker queues the request.
   * @throws TransportError CALL_TIMED_OUT, or the error passed to `failAll`.
   */
  awaitResponse(id: RequestId, subject: string, timeoutMs: number, queued?: () => void): Promise<Command> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.setTimer(timeoutMs, () => {
        const text = `${subject}: timed out after ${timeoutMs} ms; the broker may still have processed it`;
        this.fail(id, new TransportError('CALL_TIMED_OUT', text, { retriable: true }));
      });
      this.#pending.set(id, { description: subject, resolve, reject, timer, onQueuedByBroker: queued });
    });
  }

  /** The request's description, or undefined if it is not pending. */
  descriptionOf(id: RequestId): string | undefined {
    return this.#pending.get(id)?.description;
  }

  /** Cancels the timeout of a request that the broker has queued indefinitely. */
  markQueuedByBroker(id: RequestId): void {
    const waiting = this.#pending.get(id);
    waiting?.timer.cancel();
    waiting?.onQueuedByBroker?.();
  }

  resolve(id: RequestId, answer: Command): void {
    this.#removePending(id)?.resolve(answer);
  }

  fail(id: RequestId, error: Error): void {
    this.#removePending(id)?.reject(error);
  }

  failAll(error: Error): void {
    for (const id of [...this.#pending.keys()]) this.fail(id, error);
  }

  #removePending(id: RequestId): PendingRequest | undefined {
    const waiting = this.#pending.get(id);
    this.#pending.delete(id);
    waiting?.timer.cancel();
    return waiting;
  }
}
