// A reference that services can hold before its target has started.
import { PulseworkError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import { systemClock } from '../../system/system-clock.js';

/** Turns a circular wait at startup into an error. */
const WAIT_MS = seconds(30);

export class LateReference<T extends object> {
  readonly #name: string;
  readonly #clock: Clock;
  readonly #waiting = new Set<(target: T) => void>();
  #target: T | undefined;

  constructor(name: string, clock: Clock = systemClock) {
    this.#name = name;
    this.#clock = clock;
  }

  /** Sets the target and resumes the calls that wait for it. */
  set(target: T): void {
    this.#target = target;
    for (const resume of this.#waiting) resume(target);
    this.#waiting.clear();
  }

  /** Returns the target. @throws PulseworkError ILLEGAL_STATE if `set` is not called within 30 s. */
  get(): Promise<T> {
    if (this.#target !== undefined) return Promise.resolve(this.#target);
    // `set` resolves this promise directly, so that a later call cannot overtake it.
    return new Promise((resolve, reject) => {
      const resume = (target: T): void => {
        timer.cancel();
        resolve(target);
      };
      const timer = this.#clock.setTimer(WAIT_MS, () => {
        this.#waiting.delete(resume);
        const message = `${this.#name} was not set within ${WAIT_MS} ms; call set() after startup, and do not await it in a hook that startup waits for, such as @postConstruct or onModuleInit`;
        reject(new PulseworkError('ILLEGAL_STATE', message));
      });
      this.#waiting.add(resume);
    });
  }
}
