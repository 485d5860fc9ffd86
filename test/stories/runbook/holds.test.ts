// The runbook's pauses and holds, crossed with limits, children, timeouts and other repairs.
import { hours, minutes, retryAfter, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, results, startOrders, statuses } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

interface World {
  readonly ran: string[];
  readonly sleep: (ms: number) => Promise<void>;
  isBroken: boolean;
}
type Run = (flow: ExtendedFlow, world: World, input?: unknown) => Promise<unknown>;

const HOLD = { onStepExhausted: 'hold' };

async function start(run: Run, options = {}, started = ['a']) {
  const state = { ran: [] as string[], isBroken: true };
  const release =
    (given: object) =>
    ({ sleep }: Pick<World, 'sleep'>) => {
      const world = Object.assign(Object.create(state) as World, { sleep });
      const job = { name: 'job', version: 1, input: z.any(), ...given };
      return running(
        defineWorkflow({ ...job, run: (flow, input) => run(flow, world, input) }),
        defineWorkflow({
          name: 'parent',
          version: 1,
          input: z.any(),
          run: (flow) => flow.child('job', null, { id: 'a' }),
        }),
      );
    };
  const fleet = await startFleet(release(options));
  await startOrders(fleet, 'job', started);
  return { fleet, state, release };
}

const stallsOf = (fleet: TestFleet) =>
  fleet.workers
    .flatMap((worker) => (worker.isRunning ? worker.runtime.stalls() : []).map(({ reason }) => reason))
    .join();

const charge = (flow: ExtendedFlow, { ran }: World) =>
  flow.step('charge', () => ran.push('charge'), { compensate: () => ran.push('refund') });
const ship = (flow: ExtendedFlow, world: World) =>
  flow.step('ship', () => (world.isBroken ? retryAfter(100) : world.ran.push('ship')));
const checkout: Run = (flow, world) => charge(flow, world).then(() => ship(flow, world));

it('a held run that is cancelled compensates once its step is known to have had no effect', async () => {
  const { fleet, state } = await start(checkout, HOLD);
  await fleet.advanceBy(minutes(1));

  await fleet.workflows.cancel('job', 'a');
  await fleet.advanceBy(minutes(1));
  expect([await statuses(fleet, 'job'), state.ran]).toEqual([['stuck'], ['charge']]);
  await fleet.workflows.markFailed('job', 'a', 'ship');
  await fleet.advanceBy(minutes(1));

  expect([await statuses(fleet, 'job'), state.ran]).toEqual([['cancelled'], ['charge', 'refund']]);
});

it('a held run keeps its work beyond the timeout of its workflow', async () => {
  const { fleet, state } = await start(checkout, { ...HOLD, timeoutMs: minutes(10) });
  await fleet.advanceBy(minutes(12));

  expect([await statuses(fleet, 'job'), state.ran]).toEqual([['stuck'], ['charge']]);
});

it('a held run is logged, and continues after a deploy that switches the hold off', async () => {
  const { fleet, state, release } = await start(checkout, HOLD);
  await fleet.advanceBy(minutes(1));
  const errors = fleet.logs.filter(({ level }) => level === 'error');
  expect(errors).toMatchObject([{ fields: { id: 'a' } }]);
  expect(errors[0]?.message).not.toContain('compensation');
  await fleet.deploy(release({}));
  state.isBroken = false;

  await fleet.workflows.resume('job', 'a');
  await fleet.advanceBy(minutes(1));

  expect([await statuses(fleet, 'job'), state.ran]).toEqual([['completed'], ['charge', 'ship']]);
});

it('one resume continues every held item of a map', async () => {
  const { fleet, state } = await start(
    (flow, world) =>
      flow
        .map('ship', [1, 2, 3, 4], () => (world.isBroken ? retryAfter(100) : world.ran.push('ship')), {
          concurrency: 2,
        })
        .then(() => 'done'),
    HOLD,
  );
  await fleet.advanceBy(minutes(1));
  state.isBroken = false;

  await fleet.workflows.resume('job', 'a');

  expect(await results(fleet, 'job', ['a'])).toEqual(['done']);
  expect(state.ran).toHaveLength(4);
});

it('a step whose attempts all time out holds the run', async () => {
  const { fleet } = await start(
    (flow, { sleep }) =>
      flow.step('read', () => sleep(hours(1)), { timeoutMs: 1_000, redelivery: { maxDeliveries: 2 } }),
    HOLD,
  );
  await fleet.advanceBy(minutes(5));

  expect(await statuses(fleet, 'job')).toEqual(['stuck']);
});

it('a parent waits for its held child', async () => {
  const { fleet, state } = await start(checkout, HOLD, []);
  await startOrders(fleet, 'parent', ['p']);
  await fleet.advanceBy(minutes(5));
  state.isBroken = false;

  await fleet.workflows.resume('job', 'a');

  expect(await results(fleet, 'parent', ['p'])).toEqual([2]);
});

it('a resume of a held run during the pause of its type takes effect with the type', async () => {
  const { fleet, state } = await start(checkout, HOLD);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));
  state.isBroken = false;
  await fleet.workflows.resume('job', 'a');
  await fleet.advanceBy(minutes(5));
  expect(state.ran).toEqual(['charge']);

  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(1));

  expect(state.ran).toEqual(['charge', 'ship']);
});

it('a held run no longer says that it is paused after its type is resumed', async () => {
  const { fleet } = await start(async (flow, world) => flow.all([checkout(flow, world), flow.signal('go')]), HOLD);
  await fleet.advanceBy(minutes(1));
  const before = await fleet.workflows.describe('job', 'a');
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.signal('job', 'a', 'go');
  await fleet.advanceBy(minutes(1));

  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(1));

  expect(await fleet.workflows.describe('job', 'a')).toMatchObject({ status: 'stuck', error: before?.error });
});

it('a signal that arrives in time during a pause wins over its timeout', async () => {
  const { fleet } = await start((flow) => flow.signal('paid', { timeoutMs: minutes(10) }));
  await fleet.workflows.pause('job', 'a');
  await fleet.advanceBy(minutes(5));
  await fleet.workflows.signal('job', 'a', 'paid', 'in time');
  await fleet.advanceBy(minutes(20));

  await fleet.workflows.unpause('job', 'a');

  expect(await results(fleet, 'job', ['a'])).toEqual(['in time']);
});

it('a pause holds a workflow whose running step is its last before continueAsNew', async () => {
  const { fleet, state } = await start(async (flow, { ran, sleep }, input) => {
    await flow.step('page', () => sleep(seconds(30)).then(() => ran.push(String(input))));
    return input === 'a' ? flow.continueAsNew('b') : 'done';
  });
  await fleet.workflows.pause('job', 'a');
  await fleet.advanceBy(minutes(5));
  expect(state.ran).toEqual(['a']);

  await fleet.workflows.unpause('job', 'a');

  expect(await results(fleet, 'job', ['a'])).toEqual(['done']);
  expect(state.ran).toEqual(['a', 'b']);
});

it('a paused workflow forks once it is terminated, and its fork is not paused', async () => {
  const { fleet, state } = await start((flow, { ran }) =>
    flow.sleep('wait', minutes(1)).then(() => flow.step('ship', () => ran.push(flow.id))),
  );
  await fleet.workflows.pause('job', 'a');
  await expect(fleet.workflows.fork('job', 'a', { id: 'copy' })).rejects.toThrow('terminate it first');
  await fleet.workflows.terminate('job', 'a');
  await fleet.workflows.fork('job', 'a', { id: 'copy' });
  await fleet.advanceBy(minutes(5));

  expect(state.ran).toEqual(['copy']);
});

it('a paused type keeps the limit and the order of its queue', async () => {
  let active = 0;
  let peak = 0;
  const { fleet, state } = await start(
    (flow, { ran, sleep }) =>
      flow.step('ship', async () => {
        peak = Math.max(peak, ++active);
        await sleep(seconds(30));
        active -= 1;
        ran.push(flow.id);
      }),
    { limits: { concurrency: 1 } },
    [],
  );
  for (const id of ORDERS) await startOrders(fleet, 'job', [id]);
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(10));
  expect(state.ran).toHaveLength(1);

  await fleet.workflows.resumeType('job');
  await results(fleet, 'job');

  expect([state.ran, peak]).toEqual([ORDERS, 1]);
});

it('a paused workflow keeps its place in a queue, and the workflows behind it are reported', async () => {
  const { fleet, state } = await start(
    (flow, { ran }) => flow.sleep('wait', minutes(1)).then(() => flow.step('ship', () => ran.push(flow.id))),
    { limits: { concurrency: 1 } },
    [],
  );
  for (const id of ['a', 'b', 'c']) await startOrders(fleet, 'job', [id]);
  await fleet.workflows.pause('job', 'b');
  await fleet.advanceBy(minutes(22));
  expect(stallsOf(fleet)).toContain('waited for their limit');

  await fleet.workflows.unpause('job', 'b');
  await fleet.advanceBy(minutes(3));

  expect(state.ran).toEqual(['a', 'b', 'c']);
});

it('a paused type that holds work is reported until its resume, also after a restart', async () => {
  const { fleet } = await start(charge, {}, []);
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));
  await startOrders(fleet, 'job');
  await fleet.advanceBy(minutes(15));
  expect(stallsOf(fleet)).toContain('"job" is paused');
  await fleet.restart();
  await fleet.advanceBy(minutes(11));
  expect(stallsOf(fleet)).toContain('"job" is paused');

  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(seconds(15));

  expect(stallsOf(fleet)).toBe('');
});

it('a paused workflow answers queries', async () => {
  const { fleet } = await start((flow) => (flow.query('stage', () => 'waiting'), flow.signal('go')));
  await fleet.workflows.pauseType('job');
  await fleet.workflows.pause('job', 'a');
  await fleet.advanceBy(minutes(1));

  expect(await fleet.workflows.query('job', 'a', 'stage')).toBe('waiting');
});

it('a workflow that is paused while its step runs on a worker that shuts down keeps the result', async () => {
  const { fleet, state } = await start(async (flow, world) => {
    await flow.step('copy', () => world.sleep(seconds(15)).then(() => world.ran.push('copy')));
    return charge(flow, world);
  });
  await fleet.workflows.pause('job', 'a');
  await fleet.restart();
  await fleet.advanceBy(minutes(2));
  expect(state.ran).toEqual(['copy']);

  await fleet.workflows.unpause('job', 'a');

  expect(await results(fleet, 'job', ['a'])).toEqual([2]);
});

it('the cancellation of a paused workflow waits for the resume, and then compensates', async () => {
  const { fleet, state } = await start((flow, world) => charge(flow, world).then(() => flow.signal('go')));
  await fleet.workflows.pause('job', 'a');
  await fleet.workflows.cancel('job', 'a');
  await fleet.advanceBy(minutes(2));
  expect(state.ran).toEqual(['charge']);

  await fleet.workflows.unpause('job', 'a');
  await fleet.advanceBy(minutes(1));

  expect(state.ran).toEqual(['charge', 'refund']);
});
