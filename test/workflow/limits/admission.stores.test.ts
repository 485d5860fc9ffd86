// Which ticks of a schedule start a workflow, and in which order limits admit workflows.
import { hours, minutes, poison, seconds } from 'pulsework';
import {
  WorkflowClient,
  defineWorkflow,
  scheduledTime,
  workflowContract,
  type WorkflowStore,
} from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const contract = workflowContract({ name: 'job', version: 1, input: z.any() });
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const connect = async (fleet: VirtualFleet) =>
  WorkflowClient.connect({ runtime: await fleet.runtime(), store: fleet.newStore(), contracts: [contract] });

async function workerAt(fleet: VirtualFleet, time: string, job: ReturnType<typeof define>) {
  await fleet.clock.advanceBy(Date.parse(time) - fleet.clock.now());
  const workflows = await fleet.worker([job], { scanIntervalMs: hours(1) });
  const runs = async () =>
    (await workflows.list()).map((record) => `${scheduledTime(record)?.toISOString().slice(11, 16)} ${record.status}`);
  return { workflows, runs };
}

for (const [overlap, expected] of [
  ['skip', ['00:01 running', '00:01 completed']],
  ['replace', ['00:01 cancelled', '00:01 completed', '00:02 running']],
] as const) {
  inVirtualTime(`overlap "${overlap}" respects an unfinished run behind a triggered one`, async (fleet) => {
    const job = define('job', (flow) => flow.sleep('work', flow.id.includes('manual') ? 0 : hours(1)));
    const { workflows, runs } = await workerAt(fleet, '2030-06-01T00:00:30Z', job);
    await workflows.schedules.set(job, 's', { everyMs: minutes(1), input: null, overlap });
    await fleet.advanceBy(seconds(40));
    await workflows.schedules.trigger(job, 's');
    await fleet.advanceBy(seconds(70));

    expect(await runs()).toEqual(expected);
  });
}

inVirtualTime('overlap "skip" respects an older run that was retried', async (fleet) => {
  const job = define('job', (flow) => (flow.run === 1 ? flow.step('try', () => poison('down')) : flow.signal('go')));
  const { workflows, runs } = await workerAt(fleet, '2030-06-01T00:00:30Z', job);
  await workflows.schedules.set(job, 's', { everyMs: minutes(1), input: null, overlap: 'skip' });
  await fleet.advanceBy(minutes(2));
  await workflows.retry(job, 's@2030-06-01T00:01:00.000Z');
  await fleet.advanceBy(minutes(1));

  expect(await runs()).toEqual(['00:01 running', '00:02 failed']);
});

for (const [catchUp, expected] of [
  ['all', ['00:10', '00:20', '00:30', '00:45']],
  ['latest', ['00:45']],
] as const) {
  inVirtualTime(`catchUp "${catchUp}" covers the ticks from before a change of the timing`, async (fleet) => {
    await fleet.clock.advanceBy(Date.parse('2030-06-01T00:05Z') - fleet.clock.now());
    const { schedules } = await connect(fleet);
    for (const every of [10, 15, 60]) {
      await schedules.set(contract, 's', { everyMs: minutes(every), input: null, catchUp });
      await fleet.advanceBy(minutes(every === 60 ? 0 : 22));
    }
    const { runs } = await workerAt(
      fleet,
      '2030-06-01T00:50Z',
      define('job', async () => undefined),
    );
    await fleet.advanceBy(seconds(1));

    expect(await runs()).toEqual(expected.map((time) => `${time} completed`));
  });
}

for (const [cron, expected] of [
  ['0 */2 * * *', ['00:00']],
  ['*/30 2-3 * * *', ['00:00', '00:30', '02:00']],
  ['*/30 * * * *', ['00:00', '00:30', '01:00', '01:30', '02:00']],
] as const) {
  inVirtualTime(`"${cron}" ticks in a repeated hour only if it names every hour`, async (fleet) => {
    const job = define('job', async () => undefined);
    const { workflows, runs } = await workerAt(fleet, '2030-10-26T23:50Z', job);
    await workflows.schedules.set(job, 's', { cron, timeZone: 'Europe/Berlin', input: null });
    await fleet.advanceBy(minutes(135));

    expect(await runs()).toEqual(expected.map((time) => `${time} completed`));
  });
}

for (const limits of [{ concurrency: 1 }, { perKey: { key: () => 'all', concurrency: 1 } }]) {
  inVirtualTime(
    `the limit "${Object.keys(limits).join()}" admits workflows in the order of their starts`,
    async (fleet) => {
      const client = await connect(fleet);
      for (const input of range(12)) {
        await client.start(contract, { id: `job-${input}`, input });
        if (input % 4 === 0) await fleet.advanceBy(1);
      }
      const applied: unknown[] = [];
      const job = defineWorkflow({
        ...contract,
        limits,
        run: (flow, input) => flow.step('apply', () => applied.push(input)),
      });
      const inner = fleet.newStore();
      const acquire: WorkflowStore['acquire'] = async (key, lease) => {
        if (key.name === 'job') await fleet.pause(20 - Number(key.id.slice(4)));
        return inner.acquire(key, lease);
      };
      await fleet.worker([job], { ...NO_SCANS, store: storeWith(inner, { acquire }) });
      await fleet.advanceBy(seconds(5));

      expect(applied).toEqual(range(12));
    },
  );
}

inVirtualTime('a high rate limit holds with a state that does not list each start', async (fleet) => {
  const job = defineWorkflow({ ...contract, limits: { rate: { limit: 120, perMs: minutes(1) } }, run: async () => 1 });
  const store = fleet.newStore();
  const workflows = await fleet.worker([job], { ...NO_SCANS, store });
  const completed = async (): Promise<number> => (await workflows.list({ status: 'completed', limit: 200 })).length;
  await Promise.all(range(125).map((input) => workflows.start(job, { id: `job-${input}`, input })));
  await fleet.advanceBy(seconds(59));

  expect(await completed()).toBe(120);
  const limiter = await store.get({ name: 'pulsework/limiter/job', id: 'type' });
  expect(JSON.stringify(limiter?.input).length).toBeLessThan(1_000);
  await fleet.advanceBy(seconds(2));
  expect(await completed()).toBe(125);
});
