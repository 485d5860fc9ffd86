// A replacement for `queueMicrotask`, which Jest's fake timers intercept.

const RESOLVED_PROMISE = Promise.resolve();

export function runInMicrotask(run: () => void): void {
  void RESOLVED_PROMISE.then(run);
}
