// Keeps the workflow calls of `testRuntime` and `testWorkflow` from hanging on a clock that nobody advances.
import { isPromise } from '../../core/base/async/is-promise.js';
import { sleepOneRealMs } from '../../system/real-event-loop.js';
import type { Workflows } from '../../workflow/workflows.js';
import type { FakeClock } from '../faults/fake-clock.js';
import { ClockDriver } from './clock-driver.js';
import type { DeterminismCheck } from './determinism-check.js';

/** A test that leaves the clock alone for this long is waiting for the call, and has not just begun it early. */
const STALLED_AFTER_REAL_MS = 1_000;

interface Kit {
  readonly clock: FakeClock;
  settled(): Promise<void>;
}

/** A query or update runs workflow code, which needs turns of the clock while the test awaits the answer. */
export function settleDuringQueriesAndUpdates(workflows: Workflows, kit: Kit): void {
  wrapInPlace(workflows, ['query', 'runUpdate', 'resolve', 'awaitResumeVerdict'], (call) => {
    void kit.settled();
    return call();
  });
}

/** Advances the clock for a call that has stalled the test. Real I/O would look the same, so it must have none. */
export function advanceForStalledCalls(
  workflows: Workflows,
  kit: Kit,
  determinism: DeterminismCheck,
  isClosed: () => boolean,
): void {
  const { clock } = kit;
  const watch = (call: () => unknown, method: string): Promise<unknown> => {
    const work = call() as Promise<unknown>;
    let isDone = false;
    const rescue = async (): Promise<unknown> => {
      for (let stalledMs = 0; stalledMs < STALLED_AFTER_REAL_MS; stalledMs++) {
        const before = clock.activityCount;
        await sleepOneRealMs();
        if (isDone || isClosed()) return work;
        if (clock.activityCount !== before) stalledMs = 0;
      }
      return driver.run(work, `${method}()`, 0, () => determinism.throwIfFailed());
    };
    return Promise.race([work, rescue()]).finally(() => (isDone = true));
  };
  const driver = new ClockDriver(clock, () => kit.settled());
  const watchReader = (call: () => unknown): unknown => wrapInPlace(call() as object, ['next'], watch);
  const watchHandle = (handle: unknown): unknown =>
    wrapInPlace(wrapInPlace(handle as object, ['result'], watch), ['stream'], watchReader);
  wrapInPlace(workflows, ['query', 'runUpdate', 'resolve', 'retry', 'delete', 'terminateWithChildren'], watch);
  wrapInPlace(workflows, ['handle', 'start', 'signalWithStart', 'fork'], (call) => {
    const handle = call();
    return isPromise(handle) ? handle.then(watchHandle) : watchHandle(handle);
  });
}

/** Keeps the object's identity, because the application's references point at it too. */
function wrapInPlace(
  target: object,
  methods: readonly string[],
  wrap: (call: () => unknown, method: string) => unknown,
): object {
  for (const method of methods) {
    const original = Reflect.get(target, method) as (...args: unknown[]) => unknown;
    Reflect.set(target, method, (...args: unknown[]) => wrap(() => original.apply(target, args), method));
  }
  return target;
}
