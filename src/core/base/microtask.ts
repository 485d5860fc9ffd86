// A replacement for `queueMicrotask`, which Jest's fake timers intercept.

const RESOLVED = Promise.resolve();

export function inMicrotask(run: () => void): void {
  void RESOLVED.then(run);
}
