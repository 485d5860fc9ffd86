// The runbook's pauses, holds and stalls, crossed with other features and events.
import { hours, minutes, retryAfter, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, stayDown } from '../support/events.js';
import { ORDERS, orders, placeOrders, startOrders, statuses } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const JOB = { name: 'job', version: 1, input: z.any() };
const stalls = (fleet: TestFleet) =>
  fleet.workers.flatMap((worker) => (worker.isRunning ? worker.runtime.stalls() : []));

async function start(run: (flow: ExtendedFlow, ran: string[]) => Promise<unknown>, options = {}) {
  const ran: string[] = [];
  const fleet = await startFleet(running(defineWorkflow({ ...JOB, ...options, run: (flow) => run(flow, ran) })));
  return { fleet, ran };
}
const ship = (flow: ExtendedFlow, ran: string[]) => flow.step('ship', () => ran.push(flow.id));
const shipLater = (flow: ExtendedFlow, ran: string[]) => flow.sleep('wait', minutes(2)).then(() => ship(flow, ran));

it.each(SHORT_EVENTS)('a paused type runs no step of a triggered workflow through %s', async (_, event) => {
  const { fleet, ran } = await start(ship, { triggers: [startOn(orders, { id: ({ payload }) => payload })] });
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));
  await placeOrders(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(5));
  expect(ran).toEqual([]);

  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(2));
  expect(ran.toSorted()).toEqual(ORDERS);
});

it('a workflow that was paused twice continues after one resume, but not after the resume of its type', async () => {
  const { fleet, ran } = await start(shipLater);
  await startOrders(fleet, 'job', ['a', 'b']);
  for (let count = 0; count < 2; count++) await fleet.workflows.pause('job', 'a');
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(5));
  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(1));
  expect(ran).toEqual(['b']);

  await fleet.workflows.unpause('job', 'a');
  await fleet.advanceBy(minutes(1));
  expect(ran).toEqual(['b', 'a']);
});

it('a workflow of a paused type can be terminated, and its retry waits for the resume', async () => {
  const { fleet, ran } = await start(shipLater);
  await startOrders(fleet, 'job', ['a']);
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.terminate('job', 'a');
  await fleet.advanceBy(seconds(30));
  expect(await statuses(fleet, 'job')).toEqual(['terminated']);

  await fleet.workflows.retry('job', 'a');
  await fleet.advanceBy(minutes(5));
  expect(ran).toEqual([]);
  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(5));
  expect(ran).toEqual(['a']);
});

it('the retry of a workflow that was paused and terminated runs', async () => {
  const { fleet, ran } = await start(shipLater);
  await startOrders(fleet, 'job', ['a']);
  await fleet.workflows.pause('job', 'a');
  await fleet.workflows.terminate('job', 'a');
  await fleet.workflows.retry('job', 'a');
  await fleet.advanceBy(minutes(5));
  expect(ran).toEqual(['a']);
});

it('a step whose backoff is ended during a pause runs at the resume', async () => {
  const { fleet, ran } = await start((flow, ran) =>
    flow.step('ship', () => ran.push('ship') > 1 || retryAfter(hours(1))),
  );
  await startOrders(fleet, 'job', ['a']);
  await fleet.workflows.pause('job', 'a');
  await fleet.workflows.retryNow('job', 'a');
  await fleet.advanceBy(minutes(1));
  expect(ran).toHaveLength(1);

  await fleet.workflows.unpause('job', 'a');
  await fleet.advanceBy(minutes(1));
  expect(await statuses(fleet, 'job')).toEqual(['completed']);
});

it('a held run is held again if the resume comes before the fix, and keeps its other parallel results', async () => {
  let isBroken = true;
  const { fleet, ran } = await start(
    (flow, ran) =>
      flow.all([ship(flow, ran), flow.step('bill', () => (isBroken ? retryAfter(100) : ran.push('billed')))]),
    { onStepExhausted: 'hold' },
  );
  await startOrders(fleet, 'job', ['a']);
  for (isBroken of [true, false]) {
    await fleet.restart();
    await fleet.advanceBy(minutes(1));
    expect(await statuses(fleet, 'job')).toEqual(['stuck']);
    await fleet.workflows.resume('job', 'a');
    await fleet.advanceBy(minutes(1));
  }
  expect(ran).toEqual(['a', 'billed']);
});

it.each([
  ['latest', 1],
  ['none', 1],
  ['all', 0],
] as const)('after hours without workers, catchUp "%s" causes %i stalls for ten minutes', async (catchUp, count) => {
  const { fleet } = await start(ship);
  await fleet.workflows.schedules.set('job', 'hourly', { cron: '0 * * * *', input: null, catchUp, overlap: 'queue' });
  await stayDown(fleet, hours(3.5));
  await fleet.advanceBy(minutes(2));
  expect(stalls(fleet)).toMatchObject(
    Array(count).fill({ subkind: 'workflow', reason: expect.stringMatching(/hourly.*tick|tick.*hourly/) }),
  );

  await fleet.advanceBy(minutes(10));
  expect(stalls(fleet)).toEqual([]);
});
