// The pause between two tries of a call. A test that awaits the call cannot advance its clock, and must not hang.
import { sleep } from '../../core/base/async/waits.js';
import type { Clock } from '../../ports/clock.js';

/** @returns false if a test's clock has stopped before the delay was over */
export async function sleepUnlessStopped(clock: Clock, delayMs: number): Promise<boolean> {
  let isOver = false;
  const sleeping = sleep(clock, delayMs).then(() => void (isOver = true));
  await (clock.waitUnlessStopped?.(sleeping) ?? sleeping);
  return isOver;
}
