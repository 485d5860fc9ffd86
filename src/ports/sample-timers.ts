// Lets the test kit skip unread status reports, so that idle virtual days are cheap.
import type { Timers } from '../core/base/async/timers.js';

/** Empty outside tests. */
const sampleTimersByClock: WeakMap<Timers, Timers> = new WeakMap();

/** The timers for the pauses between the status samples of the worker that has this clock. */
export function sampleTimersOf(clock: Timers): Timers {
  return sampleTimersByClock.get(clock) ?? clock;
}

export function replaceSampleTimers(clock: Timers, timers: Timers): void {
  sampleTimersByClock.set(clock, timers);
}
