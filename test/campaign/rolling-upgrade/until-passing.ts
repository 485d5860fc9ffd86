// Repeats a check until the workers have caught up.
import { setTimeout as sleep } from 'node:timers/promises';
import { minutes, systemClock } from '../../../src/index.js';

const MAX_WAIT_MS = minutes(3);

/** Returns the violations that remain when the wait is over. */
export async function untilPassing(check: () => Promise<string[]>): Promise<string[]> {
  const endMs = systemClock.now() + MAX_WAIT_MS;
  for (;;) {
    const violations = await check();
    if (violations.length === 0 || systemClock.now() > endMs) return violations;
    await sleep(1_000);
  }
}
