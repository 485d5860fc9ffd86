// Lets a benchmark begin once its workflow waits.
import { setTimeout } from 'node:timers/promises';
import type { ExtendedHandle } from '../../src/workflow.js';

const POLL_INTERVAL_MS = 20;

export async function untilWaitingFor(handle: Pick<ExtendedHandle, 'describe'>, name: string): Promise<void> {
  while ((await handle.describe())?.waits[0]?.name !== name) await setTimeout(POLL_INTERVAL_MS);
}
