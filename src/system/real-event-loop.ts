// Waits on the real event loop, even if a test runner installed fake timers before this module was loaded.
import { scheduler } from 'node:timers/promises';
import type { Timers } from '../core/base/async/timers.js';

/** node:test replaces methods on the scheduler object, but not on its prototype. */
const originalScheduler = Object.getPrototypeOf(scheduler) as typeof scheduler;

/** Resolves when a `setImmediate` callback would run. */
export function waitForRealEventLoopTurn(): Promise<void> {
  return originalScheduler.yield.call(scheduler);
}

/** Lets pending I/O make progress. */
export function sleepOneRealMs(): Promise<void> {
  return originalScheduler.wait.call(scheduler, 1);
}

/** Timers that fire although a test has installed fake ones. */
export const realTimers: Timers = {
  setTimer(delayMs, run) {
    const cancellation = new AbortController();
    originalScheduler.wait.call(scheduler, delayMs, { signal: cancellation.signal }).then(run, () => undefined);
    return { cancel: () => cancellation.abort() };
  },
};
