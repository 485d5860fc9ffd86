// Lets a caller wait for a workflow store that is down. The limit counts from the start of the outage, so that later
// calls fail at once and do not pile up.
import { PulseworkError, isClosedError, toError } from '../../core/base/errors.js';
import { exponentialDelayMs } from '../../core/base/exponential-delay.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import { tagErrorAsOutage } from '../../handlers/base/publish-failure.js';
import type { Publishers } from '../../handlers/publish/publishers.js';
import { isStoreUnavailable } from '../intake/store-failures.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { sleepUnlessStopped } from './caller-sleep.js';

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = seconds(1);

interface Dependencies {
  readonly clock: Clock;
  readonly records: WorkflowRecords;
  newSeed(): string;
}

interface Outage {
  readonly startMs: number;
  readonly lastFailureMs: number;
  readonly error: Error;
}

export class StoreWait {
  readonly #deps: Dependencies;
  readonly #publishers: Pick<Publishers, 'pendingCalls'>;
  readonly #maxWaitMs: number;
  #outage: Outage | undefined;

  constructor(deps: Dependencies, publishers: Pick<Publishers, 'pendingCalls'>, maxWaitMs: number) {
    this.#deps = deps;
    this.#publishers = publishers;
    this.#maxWaitMs = maxWaitMs;
  }

  /**
   * Repeats `attempt` while the store is down. A handler or step that rethrows the outage uses no attempt.
   * @param attempt must be idempotent, because a failed write may have been stored
   * @param calledMs when the caller began to wait, if it has waited for earlier calls, in elapsed time
   * @throws store errors
   */
  async run<T>(attempt: () => Promise<T>, calledMs: number = Infinity): Promise<T> {
    const outage = this.#outage;
    // If the store hangs, each queued call would otherwise add a timeout of its own.
    if (outage !== undefined && outage.lastFailureMs > calledMs && this.#timeLeftMs(outage) <= 0) throw outage.error;
    return this.track(this.#repeat(attempt));
  }

  /** Call when the store has answered another call. */
  onAnswered(): void {
    this.#outage = undefined;
  }

  /** A handler that times out while `waiting` is pending uses no attempt. */
  async track<T>(waiting: Promise<T>): Promise<T> {
    const { pendingCalls } = this.#publishers;
    const call = pendingCalls && { target: { store: this.#storeName }, startedMs: this.#deps.clock.now() };
    if (call !== undefined) pendingCalls?.add(call);
    try {
      return await waiting;
    } finally {
      if (call !== undefined) pendingCalls?.delete(call);
    }
  }

  async #repeat<T>(attempt: () => Promise<T>): Promise<T> {
    let hasFailedAlone = false;
    for (let failures = 0; ; failures++) {
      const triedMs = this.#deps.clock.elapsedMs();
      try {
        const result = await attempt();
        this.onAnswered();
        return result;
      } catch (error) {
        if (!mayBeOutage(error)) throw error;
        if (await this.#isOutage(error)) await this.#pause(this.#recordFailure(error, triedMs), failures);
        // The outage may have ended before the probe, so one such failure proves nothing.
        else if (hasFailedAlone) throw error;
        else hasFailedAlone = true;
      }
    }
  }

  async #isOutage(error: unknown): Promise<boolean> {
    return isStoreUnavailable(error) || this.#deps.records.isOutage(error, () => this.#deps.newSeed());
  }

  #recordFailure(thrown: unknown, triedMs: number): Outage {
    const error = thrown instanceof PulseworkError ? thrown : storeFailedError(this.#storeName, thrown);
    tagErrorAsOutage({ kind: 'transient', error, store: this.#storeName });
    const known = this.#outage;
    // After a time without calls, nothing shows that this is still the same outage.
    const isKnown = known !== undefined && triedMs - known.lastFailureMs <= this.#maxWaitMs;
    this.#outage = { startMs: isKnown ? known.startMs : triedMs, lastFailureMs: this.#deps.clock.elapsedMs(), error };
    return this.#outage;
  }

  /** @throws the error of the outage, if no time is left */
  async #pause(outage: Outage, failures: number): Promise<void> {
    const { clock } = this.#deps;
    const delayMs = Math.min(this.#timeLeftMs(outage), exponentialDelayMs(failures, FIRST_RETRY_MS, MAX_RETRY_MS));
    if (delayMs <= 0 || !(await sleepUnlessStopped(clock, delayMs))) throw outage.error;
  }

  #timeLeftMs({ startMs }: Outage): number {
    return startMs + this.#maxWaitMs - this.#deps.clock.elapsedMs();
  }

  get #storeName(): string {
    return `workflow store ${this.#deps.records.storeName}`;
  }
}

function mayBeOutage(error: unknown): boolean {
  if (isClosedError(error)) return false;
  return !(error instanceof PulseworkError) || error.code === 'STORE_FAILED' || isStoreUnavailable(error);
}

function storeFailedError(store: string, cause: unknown): PulseworkError {
  return new PulseworkError('STORE_FAILED', `the ${store} failed: ${toError(cause).message}`, { cause });
}
