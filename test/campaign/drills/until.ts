// Waits for a step of a drill.
import { setTimeout as sleep } from 'node:timers/promises';
import { minutes } from 'pulsework';

/** A check that throws is repeated, because servers are restarting. @throws if `what` has not happened in time */
export async function until(
  what: string,
  check: () => boolean | Promise<boolean>,
  limitMs = minutes(5),
): Promise<void> {
  let cause: unknown;
  for (const endMs = Date.now() + limitMs; Date.now() < endMs;) {
    try {
      if (await check()) return;
    } catch (error) {
      cause = error;
    }
    await sleep(500);
  }
  throw new Error(`the drill did not get as far as ${what}`, { cause });
}
