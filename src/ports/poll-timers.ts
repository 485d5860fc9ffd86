// Lets the test kit skip the polls of a store in which nothing changes, so that idle virtual days are cheap.
import type { Timers } from '../core/base/timers.js';

/** Replaces the clock for the pauses between polls of a store. Empty outside tests. */
export const pollTimersByStore: WeakMap<object, Timers> = new WeakMap();
