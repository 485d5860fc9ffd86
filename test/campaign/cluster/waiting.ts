// Waits for conditions, retries cluster operations and writes the run's timeline.
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

/** Three times the client's longest reconnect backoff. */
const RECOVERY_TIMEOUT_MS = 180_000;
const POLL_INTERVAL_MS = 1_000;

/** Broker starts and admin calls can fail while the cluster elects a leader or waits for a session to expire. */
export async function retry(folder: string, operation: () => Promise<unknown>): Promise<void> {
  const succeeded = await eventually(() =>
    operation().then(
      () => true,
      (error: unknown) => {
        log(folder, `retrying after ${String(error)}`);
        return false;
      },
    ),
  );
  if (!succeeded) throw new Error('the cluster did not recover; see run.log');
}

export function log(folder: string, line: string): void {
  appendFileSync(join(folder, 'run.log'), `${new Date().toISOString()} ${line}\n`);
}

/** Returns false if the condition does not hold within the recovery timeout. */
export async function eventually(condition: () => boolean | Promise<boolean>): Promise<boolean> {
  const deadlineMs = Date.now() + RECOVERY_TIMEOUT_MS;
  while (!(await condition())) {
    if (Date.now() > deadlineMs) return false;
    await sleep(POLL_INTERVAL_MS);
  }
  return true;
}
