// Tells an activation that it has something to do, whether or not it is waiting.
import type { Clock } from '../../../ports/clock.js';
import { InboxReadTracker } from './inbox-read-tracker.js';

export class Waker {
  readonly inboxReads: InboxReadTracker;
  #wasWoken = false;
  #isDraining = false;
  #resolveWait: (() => void) | undefined;

  constructor(clock: Clock) {
    this.inboxReads = new InboxReadTracker(clock);
  }

  /** Whether a wake-up is still unprocessed. */
  get wasWoken(): boolean {
    return this.#wasWoken;
  }

  /** Whether the worker is shutting down, so that no step may start. */
  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** Makes the activation check for new events and results. */
  wake(): void {
    this.inboxReads.forceNextRead();
    this.wakeWithoutEvent();
  }

  wakeWithoutEvent(): void {
    this.#wasWoken = true;
    this.#resolveWait?.();
  }

  drain(): void {
    this.#isDraining = true;
    this.wake();
  }

  async wait(): Promise<void> {
    if (!this.#wasWoken) await new Promise<void>((resolve) => (this.#resolveWait = resolve));
    this.#wasWoken = false;
    this.#resolveWait = undefined;
  }
}
