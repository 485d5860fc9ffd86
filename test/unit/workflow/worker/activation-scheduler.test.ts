// What a worker does with a wake-up that reaches it directly, and so has reached no other worker.
import { describe, expect, it, vi } from 'vitest';
import type { WakeUpChannel } from '../../../../src/ports/workflow/wake-up-channel.js';
import { FakeClock } from '../../../../src/testing.js';
import { ActivationScheduler } from '../../../../src/workflow/worker/activation-scheduler.js';
import { KEY, ignore } from '../../../support/workflow/manual-worker.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { workerParts } from '../../../support/workflow/worker-parts.js';

describe('a direct wake-up', () => {
  async function scheduling(isSkipped: boolean, wasAcquired: boolean) {
    const clock = new FakeClock();
    const deps = workerParts((await memoryRecords()).records, clock);
    vi.spyOn(deps.skippedRecords, 'has').mockReturnValue(isSkipped);
    const passOn = vi.fn();
    const receive = vi.fn<WakeUpChannel['receive']>(() => ignore);
    const run = () => new Promise<undefined>((resolve) => void clock.setTimer(10, () => resolve(undefined)));
    const task = { run, wasAcquired, wasWoken: false, wake: ignore, drain: ignore, interrupt: ignore, abandon: ignore };
    const scheduler = new ActivationScheduler({
      deps,
      concurrency: 10,
      scanIntervalMs: 1_000,
      onScanForDueWorkflows: ignore,
      wakeUpChannel: { receive, expectStart: () => ignore, send: async () => undefined },
      workflowNames: [KEY.name],
      passOn,
      createControllerTask: () => task,
    });
    return { clock, scheduler, passOn, receive };
  }

  it.each([
    ['has run the workflow', false, true, false, 0],
    ['has left the workflow to another release', true, true, false, 1],
    ['could not acquire the workflow', false, false, false, 1],
    ['was already trying to acquire the workflow', false, false, true, 0],
  ])('is passed on only if it had no effect: the worker %s', async (_, isSkipped, wasAcquired, isActive, count) => {
    const { clock, scheduler, passOn, receive } = await scheduling(isSkipped, wasAcquired);
    scheduler.start();
    if (isActive) scheduler.wake(KEY);
    await clock.advanceBy(0);

    receive.mock.calls[0]![1](KEY);
    await clock.advanceBy(10);

    expect(passOn).toHaveBeenCalledTimes(count);
  });

  it('is not received by a worker that was stopped before it started', async () => {
    const { scheduler, receive } = await scheduling(false, true);
    scheduler.abandon();

    scheduler.start();

    expect(receive).not.toHaveBeenCalled();
  });
});
