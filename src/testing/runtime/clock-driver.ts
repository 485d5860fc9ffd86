// Advances a virtual clock while a test awaits a call, so that no call hangs.
import { PulseworkError } from '../../core/base/errors.js';
import { isPromise } from '../../core/base/async/is-promise.js';
import { days } from '../../core/base/options.js';
import { sleepOneRealMs } from '../../system/real-event-loop.js';
import type { FakeClock } from '../faults/fake-clock.js';
import { interceptMethods } from '../faults/intercept-methods.js';

const MAX_WAIT_MS = days(1);

export class ClockDriver {
  readonly #clock: FakeClock;
  readonly #settle: () => Promise<void>;
  readonly #findLastWarning: (() => string | undefined) | undefined;
  readonly #throwIfTestFailed: (() => void) | undefined;
  /** Concurrent calls share each step, so that they take no more virtual time than one call. */
  #step: Promise<unknown> | undefined;

  /**
   * @param findLastWarning explains a call that timed out.
   * @param throwIfTestFailed ends a workflow call that would otherwise wait a day for a blocked workflow.
   */
  constructor(
    clock: FakeClock,
    settle: () => Promise<void>,
    findLastWarning?: () => string | undefined,
    throwIfTestFailed?: () => void,
  ) {
    this.#clock = clock;
    this.#settle = settle;
    this.#findLastWarning = findLastWarning;
    this.#throwIfTestFailed = throwIfTestFailed;
  }

  /**
   * Advances from timer to timer until `work` ends.
   * @param realMs how long to wait for real I/O first.
   * @throws PulseworkError CALL_TIMED_OUT after a virtual day.
   */
  async run<T>(work: PromiseLike<T>, what: string, realMs: number = 0, beforeStep?: () => void): Promise<T> {
    const state = { isDone: false, isOverdue: false };
    const finish = (): void => void (state.isDone = true);
    work.then(finish, finish);
    const limit = this.#clock.setTimer(MAX_WAIT_MS, () => (state.isOverdue = true));
    await this.#settle();
    for (let waitedMs = 0; !state.isDone && waitedMs < realMs; waitedMs++) await sleepOneRealMs().then(this.#settle);
    try {
      while (!state.isDone && !state.isOverdue) {
        beforeStep?.();
        await (this.#step ??= this.#clock.advanceToNextTimer().finally(() => (this.#step = undefined)));
      }
    } finally {
      limit.cancel();
    }
    if (state.isDone) return work;
    const warning = this.#findLastWarning?.();
    const warned = warning === undefined ? '' : `; the last warning was: ${warning}`;
    throw new PulseworkError(
      'CALL_TIMED_OUT',
      `${what} did not end within a day of virtual time; check what it waits for, or call advanceBy() first${warned}`,
    );
  }

  /**
   * Wraps a workflow API, its schedules and its handles, so that the clock runs while their calls are awaited.
   * @param guard may end a call early.
   */
  drive<T extends object>(api: T, guard: (work: Promise<unknown>) => Promise<unknown> = (work) => work): T {
    const overrides = 'schedules' in api ? { schedules: this.drive(api.schedules as object, guard) } : {};
    const driveIfHandle = (value: unknown): unknown => (isHandleOrIterator(value) ? this.drive(value, guard) : value);
    const driven: T = interceptMethods(
      api,
      (method, call) => {
        const result = call();
        if (!isPromise(result)) return driveIfHandle(result);
        const work = guard(result.then(driveIfHandle));
        return whenAwaited(work, () => this.run(work, `${method}()`, 0, this.#throwIfTestFailed));
      },
      Symbol.asyncIterator in api ? { [Symbol.asyncIterator]: () => driven } : overrides,
    );
    return driven;
  }
}

function isHandleOrIterator(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  return Symbol.asyncIterator in value || typeof Reflect.get(value, 'result') === 'function';
}

/** Returns a promise that calls `run` on its first use. A test can thus begin a call and await it later. */
function whenAwaited<T>(work: Promise<T>, run: () => Promise<T>): Promise<T> {
  let running: Promise<T> | undefined;
  work.catch(() => undefined);
  const then: Promise<T>['then'] = (onValue, onError) => (running ??= run()).then(onValue, onError);
  // `await` skips the `then` method of a promise whose constructor is `Promise`.
  return Object.assign(new Promise<T>(() => undefined), { constructor: undefined, then });
}
