// Defers work until no promise callback is left to run, without waiting for I/O or timers.
import { callbackify } from 'node:util';

// An import of `node:process` would open the three standard streams, which takes milliseconds.
// oxlint-disable-next-line typescript/unbound-method -- it does not use `this`, and binding would hide its `clock`
const nextTick: (run: () => void) => void = process.nextTick;

/** Jest may have faked `nextTick` already, which adds a `clock` to it. `callbackify` still reaches the real one. */
const realNextTick: (run: () => void) => void = 'clock' in nextTick ? callbackify(() => Promise.resolve()) : nextTick;

/** No time passes, so this works with any `Clock`. */
export function afterMicrotasks(run: () => void): void {
  // A tick that is queued from a microtask waits for the whole microtask queue.
  void Promise.resolve(run).then(realNextTick);
}
