// A reference that services can hold before its target has started.
import { isPromise } from '../../core/base/async/is-promise.js';
import { PulseworkError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import { systemClock } from '../../system/system-clock.js';

/** Turns a circular wait at startup into an error. */
const RESOLVE_TIMEOUT_MS = seconds(30);

/** An application that supplies the target of a reference. */
export interface ReferenceTargetProvider<T> {
  readonly get: () => Promise<T>;
  readonly isClosed: () => boolean;
  /** Used only while no other source is open. */
  readonly isFallback: boolean;
}

interface TestClockRegistration {
  readonly clock: Clock;
  /** Each function fails one waiting call. */
  readonly timeoutCallbacks: Set<() => void>;
}

/** The open test runtimes. A reference that a test forgot to list has no other link to that test's clock. */
const testClocks: Set<TestClockRegistration> = new Set();

/**
 * Makes references without a clock of their own also time out on `clock`, until a newer call replaces it.
 * @returns a function that ends this and fails the calls that still wait.
 */
export function registerTestClock(clock: Clock): () => void {
  const time: TestClockRegistration = { clock, timeoutCallbacks: new Set() };
  testClocks.add(time);
  return () => {
    testClocks.delete(time);
    for (const fail of time.timeoutCallbacks) fail();
  };
}

export class LateReference<T extends object> {
  readonly #name: string;
  readonly #clock: Clock | undefined;
  readonly #waiters = new Set<(target: T | Promise<T>) => void>();
  #target: T | undefined;
  /** In order of preference. */
  #targetProviders: readonly ReferenceTargetProvider<T>[] = [];

  constructor(name: string, clock?: Clock) {
    this.#name = name;
    this.#clock = clock;
  }

  /** Sets the target and resumes the calls that wait for it. An application that is started from a config needs no call. */
  set(target: T): void {
    this.#target = target;
    for (const resume of this.#waiters) resume(target);
  }

  /** Follows the newest open source, unless `set` is called. Tests start one config many times. @internal */
  connect(source: ReferenceTargetProvider<T>): void {
    const open = this.#targetProviders.filter((each) => !each.isClosed());
    this.#targetProviders = source.isFallback ? [...open, source] : [source, ...open];
    for (const resume of this.#waiters) resume(source.get());
  }

  /** Returns the target. @throws PulseworkError ILLEGAL_STATE if there is none within 30 s. */
  get(): Promise<T> {
    if (this.#target !== undefined) return Promise.resolve(this.#target);
    // Waiting calls and later calls resolve in the same number of steps, so that none overtakes another.
    return new Promise((resolve, reject) => {
      const source = this.#targetProviders.find((each) => !each.isClosed()) ?? this.#targetProviders[0];
      if (source !== undefined) return void source.get().then(resolve, reject);
      const virtual = this.#clock === undefined ? [...testClocks].at(-1) : undefined;
      const stopWaiting = (): void => {
        this.#waiters.delete(resume);
        virtual?.timeoutCallbacks.delete(fail);
        for (const timer of timers) timer?.cancel();
      };
      const resume = (target: T | Promise<T>): void => {
        stopWaiting();
        if (isPromise(target)) target.then(resolve, reject);
        else resolve(target);
      };
      const fail = (): void => {
        stopWaiting();
        const message = `${this.#name} was not set within ${RESOLVE_TIMEOUT_MS} ms; list it in "references" of the config or call set() after startup, and do not await it in a hook that startup waits for, such as onStart, @postConstruct or onModuleInit`;
        reject(new PulseworkError('ILLEGAL_STATE', message));
      };
      const timers = [this.#clock ?? systemClock, virtual?.clock].map((clock) =>
        clock?.setTimer(RESOLVE_TIMEOUT_MS, fail),
      );
      virtual?.timeoutCallbacks.add(fail);
      this.#waiters.add(resume);
    });
  }
}
