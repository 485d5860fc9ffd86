// Promises that wait for a timer, for other work, or for a later call.
import type { Timers } from './timers.js';

/** Whether `work` finishes within `limitMs` (may be `Infinity`) and before `hurried`. `work` must not reject. */
export function endsWithin(
  clock: Timers,
  work: Promise<unknown>,
  limitMs: number,
  hurried?: Promise<void>,
): Promise<boolean> {
  return new Promise((resolve) => {
    const ended = (inTime: boolean): void => {
      timer?.cancel();
      resolve(inTime);
    };
    const timer = limitMs === Infinity ? undefined : clock.setTimer(Math.max(0, limitMs), () => ended(false));
    void work.then(() => ended(true));
    void hurried?.then(() => ended(false));
  });
}

/** Resolves after `delayMs`. Resolves early, and cancels its timer, if `signal` aborts. */
export function sleep(clock: Timers, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimer(delayMs, end);
    if (signal?.aborted === true) end();
    else signal?.addEventListener('abort', end);
  });
}

/** Releases a resource that nobody waits for any more, as soon as it arrives. Ignores failures to acquire or release it. */
export function releaseOnArrival<T>(acquiring: Promise<T> | undefined, release: (resource: T) => unknown): void {
  acquiring?.then(release).catch(() => undefined);
}
