// Applies `callTimeoutMs` to transport and store calls. After a timeout the result is unknown and the caller retries. A
// late result is ignored, or released if it is a resource.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { releaseOnArrival } from '../../core/base/async/waits.js';
import type { Clock } from '../../ports/clock.js';
import type { RuntimeStall, StallReporter } from '../../ports/operation-stall-tracker.js';
import { FixedDurationTimeouts, type Deadline } from './fixed-duration-timeouts.js';
import { OperationStalls } from '../../ports/operation-stalls.js';

/** A call that takes longer is reported as a stall. */
const SLOW_CALL_THRESHOLD_MS = 8_000;
/** How long the stall of a timed-out call waits for a retry or a late answer. */
const CLEAR_STALL_AFTER_TIMEOUT_MS = 60_000;
/** A slow call that fails has not recovered. Its stall lasts until the caller's own stall, or the next slow call, is reported. */
const CLEAR_STALL_AFTER_FAILURE_MS = 15_000;

export class TimedCalls {
  /** Where callers report a port that keeps failing. */
  readonly stalls: StallReporter;
  /** The timeout has two stages, so that a fast call costs only one deadline. */
  readonly #slowCallDeadlines: FixedDurationTimeouts;
  readonly #timeoutDeadlines: FixedDurationTimeouts;
  readonly #slowCallReporter: OperationStalls;
  readonly #timeoutMs: number;

  #closed = false;

  constructor(clock: Clock, timeoutMs: number, stalls: StallReporter<RuntimeStall>) {
    this.stalls = stalls;
    const slowMs = Math.min(SLOW_CALL_THRESHOLD_MS, timeoutMs);
    this.#slowCallDeadlines = new FixedDurationTimeouts(clock, slowMs);
    this.#timeoutDeadlines = new FixedDurationTimeouts(clock, timeoutMs - slowMs);
    const scope = { kind: 'slow-call', graceMs: SLOW_CALL_THRESHOLD_MS - slowMs } as const;
    this.#slowCallReporter = new OperationStalls({ clock, stalls, scope, expiryMs: CLEAR_STALL_AFTER_TIMEOUT_MS });
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Resolves with the result of `call`, or rejects with CALL_TIMED_OUT. A synchronous throw becomes a rejection.
   * @param dependency what `call` waits for, to name it if it is slow.
   * @param topic the topic that `call` writes to, if a slow call concerns only its users.
   */
  run<T>(what: string, call: () => Promise<T>, dependency = 'the broker', topic?: string): Promise<T> {
    if (this.#closed) return Promise.reject(this.#closedError(what));
    return new Promise<T>((resolve, reject) => {
      let deadline: Deadline = this.#slowCallDeadlines.add(
        () => (deadline = this.#reportSlowAndArmTimeout(what, dependency, topic, reject)),
      );
      const succeeded = (value: T): void => {
        deadline.remove();
        this.#slowCallReporter.clear(what);
        resolve(value);
      };
      const failed = (error: unknown): void => {
        deadline.remove();
        this.#slowCallReporter.clearAfter(what, CLEAR_STALL_AFTER_FAILURE_MS);
        reject(toError(error));
      };
      try {
        call().then(succeeded, failed);
      } catch (error) {
        failed(error);
      }
    });
  }

  /** Reports slow user code as a stall for as long as it runs, without a timeout. */
  watch<T>(what: string, running: Promise<T>, dependency: string, topic: string): Promise<T> {
    if (this.#closed) return running;
    let error: Error | undefined;
    const deadline = this.#slowCallDeadlines.add(() => {
      error = new Error(`${what} has not received a response from ${dependency}`);
      this.#slowCallReporter.addWaiter(error, { name: what, error, dependency, topic });
    });
    return running.finally(() => {
      deadline.remove();
      if (error === undefined) return;
      this.#slowCallReporter.removeWaiter(error);
      this.#slowCallReporter.clear(what);
    });
  }

  /** Like `run`, for a call that returns a resource. If the resource arrives after the timeout, it goes to `release`. */
  acquire<T>(
    what: string,
    call: () => Promise<T>,
    release: (late: T) => unknown,
    dependency?: string,
    topic?: string,
  ): Promise<T> {
    let acquiring: Promise<T> | undefined;
    const result = this.run(what, () => (acquiring = call()), dependency, topic);
    result.catch(() => releaseOnArrival(acquiring, release));
    return result;
  }

  /** Whether the runtime has closed: nothing reaches the broker any more. */
  get closed(): boolean {
    return this.#closed;
  }

  /** Rejects pending and future calls. The broker redelivers unsettled messages. */
  close(): void {
    this.#closed = true;
    this.#slowCallReporter.close();
    this.#slowCallDeadlines.expireAll();
    this.#timeoutDeadlines.expireAll();
  }

  /** Reports the call as a stall and starts the rest of its timeout. */
  #reportSlowAndArmTimeout(
    what: string,
    dependency: string,
    topic: string | undefined,
    reject: (error: Error) => void,
  ): Deadline {
    const error = new Error(`${what} has not received a response from ${dependency}`);
    this.#slowCallReporter.addWaiter(error, { name: what, error, dependency, topic });
    const remove = (): void => {
      timeout.remove();
      this.#slowCallReporter.removeWaiter(error);
    };
    const timeout = this.#timeoutDeadlines.add(() => {
      remove();
      reject(this.#closed ? this.#closedError(what) : this.#timeoutError(what));
    });
    return { remove };
  }

  #closedError(what: string): PulseworkError {
    return new PulseworkError('ALREADY_CLOSED', `${what}: the runtime is closed`);
  }

  #timeoutError(what: string): PulseworkError {
    return new PulseworkError(
      'CALL_TIMED_OUT',
      `${what} timed out after ${this.#timeoutMs} ms; it may still have succeeded`,
    );
  }
}
