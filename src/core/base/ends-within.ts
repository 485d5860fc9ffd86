// Waits for a promise with a timeout.

/** A subset of `Clock`, because core must not import ports. */
interface Timers {
  setTimer(delayMs: number, run: () => void): { cancel(): void };
}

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
