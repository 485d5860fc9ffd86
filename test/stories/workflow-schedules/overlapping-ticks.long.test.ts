// docs/guides/workflows/workflow-schedules.md: the runs of a schedule hang, are retried, or meet a rollback.
import { hours, minutes, poison, seconds } from 'pulsework';
import type { FleetProcess } from 'pulsework/testing';
import {
  defineWorkflow,
  scheduledTime,
  type ExtendedFlow,
  type ScheduleOptions,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

function release(
  run: (flow: ExtendedFlow, process: FleetProcess) => Promise<unknown>,
  schedule: Omit<ScheduleOptions, 'input'>,
  options: Pick<WorkflowOptions, 'timeoutMs' | 'graceMs' | 'limits' | 'onStepExhausted'> = {},
) {
  return (process: FleetProcess) => {
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      ...options,
      run: (flow) => run(flow, process),
    });
    const schedules = [{ workflow: 'job', id: 'regular', input: null, ...schedule }];
    return { workflows: { ...running(job).workflows, schedules } };
  };
}

const COMPENSATED = { compensate: (): void => undefined, timeoutMs: minutes(4) };

/** Each attempt of the first tick's step hangs. */
async function startWithHangingTick(stepOptions: object, options: Pick<WorkflowOptions, 'onStepExhausted'> = {}) {
  const ticks = new Set<string>();
  function sync(id: string) {
    ticks.add(id);
    return id === [...ticks][0] ? new Promise<void>(() => undefined) : undefined;
  }
  const fleet = await startFleet(
    release(
      (flow) => flow.step('sync', () => sync(flow.id), stepOptions),
      { everyMs: minutes(5), overlap: 'skip' },
      { timeoutMs: minutes(10), graceMs: minutes(1), ...options },
    ),
  );
  return { fleet, ticks };
}

it.each([
  ['without a compensation', {}],
  ["with a compensation, its own timeout and onCancel: 'stop'", { ...COMPENSATED, onCancel: 'stop' }],
])('timeoutMs and graceMs let the schedule continue after a step %s hangs', async (_, stepOptions) => {
  const { fleet, ticks } = await startWithHangingTick(stepOptions);
  await fleet.advanceBy(minutes(41));

  expect(await fleet.workflows.list({ status: 'cancelled' })).toHaveLength(1);
  expect(ticks.size).toBeGreaterThanOrEqual(5);
});

const FOUR_ATTEMPTS = { ...COMPENSATED, redelivery: { maxDeliveries: 4 } };

it('a step with a compensation that hangs stops the schedule until it is marked as failed', async () => {
  const { fleet, ticks } = await startWithHangingTick(FOUR_ATTEMPTS);
  await fleet.advanceBy(hours(1));
  const stuck = await fleet.workflows.list({ status: 'stuck' });
  expect([stuck.length, ticks.size]).toEqual([1, 1]);
  await fleet.workflows.markFailed('job', stuck[0]!.id, 'sync');
  await fleet.advanceBy(minutes(11));

  expect(await fleet.workflows.list({ status: 'cancelled' })).toHaveLength(1);
  expect(ticks.size).toBe(3);
});

it("onStepExhausted: 'fail' lets the schedule continue after the last attempt of such a step", async () => {
  const { fleet, ticks } = await startWithHangingTick(FOUR_ATTEMPTS, { onStepExhausted: 'fail' });
  await fleet.advanceBy(hours(1));

  expect(await fleet.workflows.list({ status: 'cancelled' })).toHaveLength(1);
  expect(ticks.size).toBeGreaterThanOrEqual(5);
});

it("three failed ticks of overlap 'queue' are retried one at a time", async () => {
  const billing = { isUp: false, active: 0, peak: 0 };
  async function bill({ sleep }: FleetProcess) {
    if (!billing.isUp) return poison('billing is down');
    billing.peak = Math.max(billing.peak, ++billing.active);
    await sleep(seconds(20));
    return billing.active--;
  }
  const fleet = await startFleet(
    release((flow, process) => flow.step('bill', () => bill(process)), { everyMs: minutes(5), overlap: 'queue' }),
  );
  await fleet.advanceBy(minutes(16));
  billing.isUp = true;
  for (const left of [3, 2, 1]) {
    const [first, ...others] = await fleet.workflows.list({ status: 'failed' });
    expect(others).toHaveLength(left - 1);
    await fleet.workflows.retry('job', first!.id);
    for (const { id } of others) await expect(fleet.workflows.retry('job', id)).rejects.toThrow('one run at a time');
    await fleet.advanceBy(seconds(40));
  }

  expect(await fleet.workflows.list({ status: 'completed' })).toHaveLength(3);
  expect(billing.peak).toBe(1);
});

it('a schedule that keeps its id runs each tick once through a change and its rollback', async () => {
  const billed: number[] = [];
  const bill = (flow: ExtendedFlow) => flow.step('bill', () => void billed.push(scheduledTime(flow)!.getTime()));
  const before = release(bill, { everyMs: minutes(10) });
  const fleet = await startFleet(before);
  for (const next of [release(bill, { everyMs: minutes(10), attributes: { region: 'eu' } }), before]) {
    await fleet.advanceBy(minutes(12));
    await fleet.deploy(next);
  }
  await fleet.advanceBy(minutes(10));

  expect(billed.map((ms) => ms - billed[0]!)).toEqual([0, minutes(10), minutes(20)]);
});
