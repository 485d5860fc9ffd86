// Defers work until no promise callback is left to run, without waiting for I/O or timers.
import { nextTick } from 'node:process';

/** No time passes, so this works with any `Clock`. */
export function afterMicrotasks(run: () => void): void {
  // A tick that is queued from a microtask waits for the whole microtask queue.
  void Promise.resolve(run).then(nextTick);
}
