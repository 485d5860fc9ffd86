// The `outage` rules of a workflow, and the jitter of default retries.
import { hours, minutes, seconds } from 'pulsework';
import type { StepOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { ids, running, startFleet } from '../../stories/support/story.js';
import { workflow } from '../sagas/saga-kit.js';

class BankDown extends Error {}

interface Plan {
  readonly count?: number;
  readonly hasRule?: boolean;
  readonly retryAfterMs?: number;
  readonly options?: StepOptions<unknown>;
}

/** Starts orders while the bank is down. */
async function startOrders({ count = 1, hasRule = true, retryAfterMs, options }: Plan = {}) {
  const bank = { error: new BankDown('connection refused') as Error | undefined, callTimes: [] as number[] };
  const charge = () => {
    bank.callTimes.push(fleet.clock.now());
    if (bank.error !== undefined) throw bank.error;
  };
  const order = workflow('order', (flow) => flow.step('charge', charge, { compensate: () => null, ...options }), {
    outage: hasRule ? [{ dependency: 'bank', errors: [BankDown], retryAfterMs }] : undefined,
  });
  const fleet = await startFleet(running(order), { workers: 1 });
  for (const id of ids('order', count)) await fleet.workflows.start(order, { id, input: null });
  const statusesAfter = async (waitMs: number) => {
    await fleet.advanceBy(waitMs);
    return [...new Set((await fleet.workflows.list({ name: 'order' })).map(({ status }) => status))];
  };
  const stalls = () => fleet.workers.flatMap(({ runtime }) => runtime.stalls().map(({ reason }) => reason));
  return { bank, fleet, statusesAfter, stalls };
}

it('a matching error uses no attempt, and shows as a stall until the dependency is back', async () => {
  const { bank, statusesAfter, stalls } = await startOrders();

  expect(await statusesAfter(hours(2))).toEqual(['running']);
  expect(stalls()).toEqual([expect.stringContaining('bank')]);

  bank.error = undefined;
  expect(await statusesAfter(minutes(6))).toEqual(['completed']);
  expect(stalls()).toEqual([]);
});

it('the first probe comes after `retryAfterMs`, and each later delay doubles', async () => {
  const { bank, statusesAfter } = await startOrders({ retryAfterMs: seconds(10) });

  await statusesAfter(seconds(75));

  const [firstMs = 0] = bank.callTimes;
  expect(bank.callTimes.map((atMs) => atMs - firstMs)).toEqual([0, seconds(10), seconds(30), seconds(70)]);
});

it('the runs that wait for one dependency share their probes and their log line', async () => {
  const { bank, fleet, statusesAfter } = await startOrders({ count: 30 });

  await statusesAfter(minutes(30));

  // Each run calls at once and after 5 and 20 minutes, and the worker probes about once a minute.
  expect(bank.callTimes.length).toBeLessThan(3 * 30 + 45);
  expect(fleet.logs.map(({ message }) => message).filter((message) => !message.includes('stalled'))).toEqual([
    'workflow steps wait for a dependency, and use no attempts',
  ]);
  bank.error = undefined;
  expect(await statusesAfter(minutes(7))).toEqual(['completed']);
});

it('a run with one failure does not wait long behind runs that keep failing', async () => {
  const charge = (id: string, attempt: number) => {
    if (id !== 'healthy' || attempt === 1) throw new BankDown();
  };
  const order = workflow('order', (flow) => flow.step('charge', ({ attempt }) => charge(flow.id, attempt)), {
    outage: [{ dependency: 'bank', errors: [BankDown] }],
  });
  const fleet = await startFleet(running(order), { workers: 1 });
  for (const id of ids('broken', 30)) await fleet.workflows.start(order, { id, input: null });
  await fleet.advanceBy(minutes(10));

  await fleet.workflows.start(order, { id: 'healthy', input: null });
  await fleet.advanceBy(minutes(8));

  expect((await fleet.workflows.describe(order, 'healthy'))?.status).toBe('completed');
});

it('after 12 hours, the step uses its attempts and is held', async () => {
  const { statusesAfter } = await startOrders();

  expect(await statusesAfter(hours(12.5))).toEqual(['running']);
  expect(await statusesAfter(hours(1))).toEqual(['stuck']);
});

it('another error uses attempts', async () => {
  const { bank, statusesAfter } = await startOrders();
  await statusesAfter(minutes(5));

  bank.error = new Error('invalid request');

  expect(await statusesAfter(hours(1.5))).toEqual(['stuck']);
});

it('no rule applies to a step with its own `maxDeliveries`', async () => {
  const { bank, statusesAfter } = await startOrders({ options: { redelivery: { maxDeliveries: 2 } } });

  expect([await statusesAfter(minutes(1)), bank.callTimes.length]).toEqual([['stuck'], 2]);
});

it('a rule that lacks its dependency is refused at startup', async () => {
  const outage = [{ errors: [BankDown] }] as never;

  await expect(async () => startFleet(running(workflow('order', async () => null, { outage })))).rejects.toThrow(
    'dependency',
  );
});

it('runs that fail together do not retry in the same second', async () => {
  const { bank, statusesAfter } = await startOrders({ count: 30, hasRule: false });

  await statusesAfter(minutes(9));

  const lastCalls = bank.callTimes.slice(-30).map((atMs) => Math.floor(atMs / seconds(1)));
  expect(new Set(lastCalls).size).toBeGreaterThan(15);
});

it('the jitter makes no step give up before its backoff has ended', async () => {
  const { bank, statusesAfter } = await startOrders({ count: 30, hasRule: false, options: { compensate: undefined } });

  // The nine default delays add up to 511 seconds.
  expect(await statusesAfter(seconds(510))).toEqual(['running']);
  bank.error = undefined;

  expect(await statusesAfter(seconds(30))).toEqual(['completed']);
});
