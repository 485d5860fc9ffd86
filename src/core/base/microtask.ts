// A replacement for `queueMicrotask`, which Jest's fake timers intercept.

const RESOLVED_PROMISE = Promise.resolve();

export function inMicrotask(run: () => void): void {
  void RESOLVED_PROMISE.then(run);
}
