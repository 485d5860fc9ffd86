// The problems that workers report about workflows, and when those reports clear.
import { inspect } from 'node:util';
import { hours, minutes, poison, retryAfter } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { ids, running, startFleet } from '../support/story.js';

type Sleep = (ms: number) => Promise<void>;

async function start(run: (flow: ExtendedFlow, sleep: Sleep) => Promise<unknown>, options = {}, count = 1) {
  const fleet = await startFleet(({ sleep }) => {
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.any(),
      ...options,
      run: (flow) => run(flow, sleep),
    });
    return { workflows: { ...running(job).workflows, redact: (text: string) => text.replaceAll('hunter2', '***') } };
  });
  for (const id of ids('job', count)) await fleet.workflows.start('job', { id, input: null });
  return fleet;
}

async function stallsAfter(fleet: TestFleet, ms: number) {
  await fleet.advanceBy(ms);
  return fleet.workers.flatMap(({ runtime }) => runtime.stalls().map(({ reason }) => reason)).join();
}

const hang = (flow: ExtendedFlow, sleep: Sleep) => flow.step('read', () => sleep(hours(5)));
const fail = (flow: ExtendedFlow) =>
  flow.step(
    'call',
    () => {
      throw new Error('the password hunter2 is wrong');
    },
    { redelivery: { maxDeliveries: 1_000, backoff: () => 10_000 } },
  );

it('a failed workflow is logged once, with its redacted error', async () => {
  const fleet = await start((flow) => flow.step('call', () => poison('the password hunter2 is wrong')));
  await fleet.advanceBy(minutes(1));
  await fleet.restart();

  expect(fleet.logs.filter(({ level }) => level === 'error')).toMatchObject([{ fields: { id: 'job-001' } }]);
  expect(inspect(fleet.logs, { depth: 6 })).not.toContain('hunter2');
});

it('a step that keeps failing is reported after a crash too, with its redacted error', async () => {
  const fleet = await start(fail);
  expect(await stallsAfter(fleet, minutes(3))).toContain('keeps failing: the password *** is wrong');

  await crashAll(fleet);

  expect(await stallsAfter(fleet, minutes(3))).toContain('keeps failing');
  expect(inspect(fleet.logs, { depth: 6 })).not.toContain('hunter2');
});

it('a compensation that hangs is reported', async () => {
  const fleet = await start(async (flow, sleep) => {
    await flow.step('charge', () => 1, { compensate: () => sleep(hours(5)) });
    await flow.step('ship', () => poison('closed'));
  });

  expect(await stallsAfter(fleet, minutes(12))).toContain('without a heartbeat');
});

it('the report of a hanging step ends with the termination of its workflow', async () => {
  const fleet = await start(hang);
  expect(await stallsAfter(fleet, minutes(12))).toContain('without a heartbeat');

  await fleet.workflows.terminate('job', 'job-001');

  expect(await stallsAfter(fleet, minutes(3))).toBe('');
});

it('a step that hangs in a paused workflow is reported', async () => {
  const fleet = await start(hang);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.pause('job', 'job-001');

  expect(await stallsAfter(fleet, minutes(12))).toContain('without a heartbeat');
});

it('a long step with heartbeats, a long sleep and a wait for a signal are not reported', async () => {
  const fleet = await start(
    (flow, sleep) =>
      Promise.all([
        flow.step('copy', async ({ heartbeat }) => {
          for (let page = 0; page < 10; page++) await sleep(minutes(3)).then(() => heartbeat(page));
        }),
        flow.sleep('wait', hours(1)),
        flow.signal('paid'),
      ]),
    { limits: { concurrency: 5 } },
  );

  expect(await stallsAfter(fleet, minutes(25))).toBe('');
});

it('the queue of one key is reported while many workflows of other keys run', async () => {
  const limits = { perKey: { key: (tenant: string) => tenant, concurrency: 1 } };
  const fleet = await start((flow) => flow.signal('done'), { limits }, 0);
  for (const group of [ids('older', 101), ['busy-1', 'busy-2'], ids('newer', 101)]) {
    for (const id of group) await fleet.workflows.start('job', { id, input: id.startsWith('busy') ? 'busy' : id });
    await fleet.advanceBy(1_000);
  }

  expect(await stallsAfter(fleet, minutes(22))).toContain('waited for their limit');
});

it('the report of a queue ends after the queue has drained', async () => {
  const fleet = await start((flow) => flow.sleep('wait', minutes(25)), { limits: { concurrency: 1 } }, 2);

  expect(await stallsAfter(fleet, minutes(22))).toContain('waited for their limit');
  expect(await stallsAfter(fleet, minutes(15))).toBe('');
});

it('a schedule that was paused for hours has missed no ticks', async () => {
  const fleet = await start((flow) => flow.step('ship', () => 1), {}, 0);
  await fleet.workflows.schedules.set('job', 'often', { everyMs: minutes(10), input: null });
  await fleet.workflows.schedules.pause('job', 'often');
  await fleet.advanceBy(hours(1));
  await fleet.workflows.schedules.resume('job', 'often');

  expect(await stallsAfter(fleet, minutes(2))).toBe('');
});

it('a retry that is run now twice uses one attempt, and the step then waits again', async () => {
  const attempts: number[] = [];
  const fleet = await start((flow) =>
    flow.step('call', ({ attempt }) => (attempts.push(attempt), retryAfter(hours(1)))),
  );
  await fleet.advanceBy(minutes(1));
  const client = await fleet.connectClient([{ name: 'job', version: 1, input: z.any() }]);
  await fleet.scale(0);
  for (let count = 0; count < 2; count++) await client.retryNow('job', 'job-001');
  await fleet.scale(3);
  await fleet.advanceBy(minutes(5));

  expect(attempts).toEqual([1, 2]);
});

it('a request to retry now does not end a later backoff or a sleep', async () => {
  const attempts: number[] = [];
  const fleet = await start(async (flow) => {
    await flow.sleep('wait', minutes(5));
    await flow.step('call', ({ attempt }) => (attempts.push(attempt), retryAfter(hours(1))));
  });
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.retryNow('job', 'job-001');
  await fleet.advanceBy(minutes(1));
  expect(attempts).toEqual([]);

  await fleet.advanceBy(minutes(8));
  expect(attempts).toEqual([1]);
});

it('a pause of the type holds the workflows that a schedule starts, and loses none', async () => {
  const ran: string[] = [];
  const fleet = await start((flow) => flow.step('ship', () => ran.push(flow.id)), {}, 0);
  await fleet.workflows.pauseType('job');
  await fleet.workflows.schedules.set('job', 'often', { everyMs: minutes(10), input: null });
  await fleet.advanceBy(minutes(35));
  expect(ran).toEqual([]);

  await fleet.workflows.resumeType('job');

  expect(await stallsAfter(fleet, minutes(2))).toBe('');
  expect(ran).toHaveLength(3);
});
