// Limits the local steps that run on a worker. Each active workflow may always run one, so that a fan-out cannot stop
// the others. The default limit gives way when no step ends, because steps may be waiting for each other.
import { seconds } from '../../core/base/options.js';
import { Alarm, type Timers } from '../../core/base/async/timers.js';

const DEFAULT_LIMIT = 1_000;
/** The default limit doubles each time that no waiting step could start for this long. */
const STALL_MS = seconds(5);

export class StepSlots {
  readonly #configuredLimit: number;
  readonly #stall: Alarm | undefined;
  readonly #waiters: Set<() => void> = new Set();
  #limit: number;
  #takenCount = 0;

  constructor(limit: number | undefined, clock: Timers) {
    this.#configuredLimit = limit ?? DEFAULT_LIMIT;
    this.#limit = this.#configuredLimit;
    const giveWay = (): void => {
      this.#limit = 2 * this.#takenCount;
      this.#wakeWaiters();
    };
    this.#stall = limit === undefined ? new Alarm(clock, giveWay) : undefined;
  }

  /** @param onRoom identifies the workflow, and is called once a refused step may try again */
  tryTake(isOnlyStep: boolean, onRoom: () => void): boolean {
    if (!isOnlyStep && this.#takenCount >= this.#limit) {
      this.#waiters.add(onRoom);
      this.#stall?.ensureSet(STALL_MS);
      return false;
    }
    this.#takenCount += 1;
    return true;
  }

  isWaiting(onRoom: () => void): boolean {
    return this.#waiters.has(onRoom);
  }

  /** Also ends the wait of `onRoom`. */
  release(count: number, onRoom: () => void): void {
    this.#takenCount -= count;
    this.#waiters.delete(onRoom);
    if (this.#takenCount < this.#configuredLimit) this.#limit = this.#configuredLimit;
    if (this.#takenCount < this.#limit) this.#wakeWaiters();
  }

  #wakeWaiters(): void {
    this.#stall?.cancel();
    for (const wake of this.#waiters) wake();
    this.#waiters.clear();
  }
}
