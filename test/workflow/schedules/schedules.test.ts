// Schedules in virtual time.
import { days, hours, minutes, seconds } from 'pulsework';
import { testWorkflow, type WorkflowTest } from 'pulsework/testing';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  scheduledTime,
  workflowTimeline,
} from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { World } from '../../support/fixtures/runtime-world.js';
import { main } from '../../support/workflow/deploys.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const report = defineWorkflow({
  name: 'report',
  version: 1,
  input: z.number(),
  run: (flow, takesMs) => flow.sleep('work', takesMs),
});
const HOURLY = { everyMs: hours(1), input: 0 };

async function startAt(time = '2030-01-01T00:00Z'): Promise<WorkflowTest> {
  const test = await testWorkflow(report);
  test.kill();
  await test.clock.advanceBy(Date.parse(time) - minutes(5) - test.clock.now());
  await test.restart();
  await test.advanceBy(Date.parse(time) - test.clock.now());
  return test;
}

const clockTime = (time: Date | number | undefined): string => new Date(time ?? NaN).toISOString().slice(11, 16);
const ticks = async (test: WorkflowTest): Promise<string> =>
  (await test.workflows.list()).map((record) => clockTime(scheduledTime(record))).join(' ');

it.each([
  ['a skipped time', '30 2 * * *', 'Europe/Berlin', '2030-03-30T00:00Z', days(3), '01:30 01:00 00:30'],
  ['a repeated time', '30 2 * * *', 'Europe/Berlin', '2030-10-26T00:00Z', days(3), '00:30 00:30 01:30'],
  ['each hour in spring', '0 * * * *', 'America/New_York', '2030-03-10T05:30Z', hours(3), '06:00 07:00 08:00'],
  ['each hour in autumn', '0 * * * *', 'America/New_York', '2030-11-03T04:30Z', hours(3), '05:00 06:00 07:00'],
  ['a half-hour change', '45 1 * * *', 'Australia/Lord_Howe', '2030-04-05T00:00Z', days(3), '14:45 14:45 15:15'],
])(
  'a schedule starts one workflow for %s of a daylight saving change',
  async (...[, cron, timeZone, from, forMs, expected]) => {
    await using test = await startAt(from);
    await test.workflows.schedules.set(report, 's', { cron, timeZone, input: 0 });
    await test.advanceBy(forMs);
    expect(await ticks(test)).toBe(expected);
    for (const record of await test.workflows.list()) expect(record.createdMs).toBe(scheduledTime(record)?.getTime());
  },
);

it.each([
  ['allow', '01:00 completed, 02:00 running, 03:00 running'],
  ['skip', '01:00 completed, 03:00 running'],
  ['queue', '01:00 completed, 02:00 running'],
  ['replace', '01:00 cancelled, 02:00 cancelled, 03:00 running'],
] as const)(
  'a schedule follows the overlap policy "%s" when a workflow is due while the previous one still runs',
  async (overlap, expected) => {
    await using test = await startAt();
    await test.workflows.schedules.set(report, 's', { ...HOURLY, input: minutes(90), overlap });
    await test.advanceBy(minutes(190));
    const records = await test.workflows.list();
    expect(records.map((record) => `${clockTime(scheduledTime(record))} ${record.status}`).join(', ')).toBe(expected);
  },
);

it.each([
  ['all', '01:00 02:00 03:00 04:00'],
  [undefined, '03:00 04:00'],
  ['none', '04:00'],
] as const)(
  'a schedule follows the catch-up policy %s for times missed in a store outage, even if schedules.set is called again',
  async (catchUp, expected) => {
    await using test = await startAt();
    await test.workflows.schedules.set(report, 's', { ...HOURLY, catchUp });
    await test.settled();
    test.isolateStore();
    await test.advanceBy(minutes(200));
    test.isolateStore()();
    await test.workflows.schedules.set(report, 's', { ...HOURLY, catchUp });
    await test.advanceBy(hours(1));
    expect(await ticks(test)).toBe(expected);
  },
);

it('a schedule with catchUp "all" starts a workflow for each of 130 missed times, more than its queue holds', async () => {
  await using test = await startAt();
  await test.workflows.schedules.set(report, 's', { ...HOURLY, catchUp: 'all' });
  test.kill();
  await test.clock.advanceBy(hours(130));
  await test.restart();
  expect(await test.workflows.list({ limit: 1_000 })).toHaveLength(130);
});

it('a schedule can be paused, triggered, resumed, changed, deleted and recreated', async () => {
  await using test = await startAt();
  const { schedules } = test.workflows;
  await schedules.set(report, 's', HOURLY);
  await schedules.pause(report, 's');
  await schedules.set(report, 's', HOURLY);
  expect(await schedules.list()).toMatchObject([{ workflow: 'report', id: 's', paused: true, nextMs: undefined }]);
  await test.advanceBy(minutes(130));
  const id = await schedules.trigger(report, 's');
  await test.result(report, id);
  expect(workflowTimeline(await test.history(report, id))).toContain('by schedule "s"');
  await schedules.resume(report, 's');
  await test.advanceBy(hours(1));
  await schedules.set(report, 's', { cron: '20 * * * *', input: 0 });
  await test.advanceBy(hours(1));
  expect([await schedules.delete(report, 's'), await schedules.delete(report, 's')]).toEqual([true, false]);
  await test.advanceBy(hours(2));
  expect(await schedules.list()).toEqual([]);
  await expect(schedules.pause(report, 's')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  await schedules.set(report, 's', HOURLY);
  await test.advanceBy(hours(1));
  expect(await ticks(test)).toBe('02:10 03:00 03:20 07:00');
});

it("schedules.describe shows an error when a new workflow version rejects the schedule's input", async () => {
  await using test = await startAt();
  await test.workflows.schedules.set(report, 's', HOURLY);
  await test.restart(defineWorkflow({ name: 'report', version: 2, input: z.string(), run: async () => undefined }));
  await test.advanceBy(hours(1));
  expect((await test.workflows.schedules.describe(report, 's'))?.error).toContain('does not match the schema');
});

it.each([
  [{}, 'either "cron" or "everyMs"'],
  [{ cron: 'nightly' }, '"cron" is invalid'],
  [{ cron: '0 0 30 2 *' }, 'no future time'],
  [{ cron: '@daily', timeZone: 'Berlin' }, 'IANA time zone'],
  [{ everyMs: 5 }, '"everyMs"'],
  [{ everyMs: seconds(5), input: 'text' as never }, 'does not match the schema'],
])('schedules.set rejects %j', async (options, message) => {
  await using test = await testWorkflow(report);
  await expect(test.workflows.schedules.set(report, 's', { input: 0, ...options })).rejects.toThrow(message);
});

it('a cron expression with six fields counts seconds in UTC, and its workflows get the attributes', async () => {
  await using test = await startAt();
  const attributes = { team: 'billing' };
  await test.workflows.schedules.set(report, 's', { cron: '15 1 0 * * *', input: 0, attributes });
  await test.advanceBy(minutes(2));

  expect(await test.workflows.list()).toMatchObject([{ createdMs: Date.parse('2030-01-01T00:01:15Z'), attributes }]);
});

it('schedules.set rejects an input above 64 KiB', async () => {
  await using run = await startInKit([main(async () => undefined)]);
  const set = (kib: number) =>
    run.test.workflows.schedules.set('main', 's', { ...HOURLY, input: 'x'.repeat(kib * 1024) });

  await set(63);
  await expect(set(65)).rejects.toThrow('larger than 64 KiB');
});

it.each(['pause', 'delete'] as const)('%s drops the waiting ticks of a schedule with a warning', async (end) => {
  await using run = await startInKit([main((flow) => flow.sleep('work', minutes(5)))]);
  const { workflows } = run.test;
  await workflows.schedules.set('main', 's', { everyMs: minutes(1), input: null, overlap: 'queue' });
  await run.test.advanceBy(minutes(3));
  await workflows.schedules[end]('main', 's');
  await run.test.advanceBy(minutes(10));

  expect((await workflows.list()).filter((record) => scheduledTime(record) !== undefined)).toHaveLength(1);
  expect(run.logs.filter((line) => line.startsWith('schedule dropped due ticks'))).toHaveLength(1);
});

it.each([
  [seconds(100), seconds(10)],
  [minutes(30), minutes(1)],
])('after a workflow of %i ms, a waiting tick starts at most %i ms late', async (takesMs, lateMs) => {
  await using test = await startAt();
  await test.workflows.schedules.set(report, 's', { everyMs: takesMs * 0.6, input: takesMs, overlap: 'queue' });
  await test.advanceBy(takesMs * 2);
  const [first, second] = await test.workflows.list();

  expect(second!.createdMs - first!.endedMs!).toBeGreaterThanOrEqual(0);
  expect(second!.createdMs - first!.endedMs!).toBeLessThanOrEqual(lateMs);
});

it('the overlap policy counts an unfinished fork of a scheduled workflow', async () => {
  await using test = await startAt();
  await test.workflows.schedules.set(report, 's', { ...HOURLY, input: minutes(50), overlap: 'skip' });
  await test.advanceBy(minutes(115));
  await test.fork(report, 's@2030-01-01T01:00:00.000Z', { id: 'copy', from: 'work' });
  await test.advanceBy(minutes(70));

  expect((await test.workflows.list()).map(({ id }) => id)).toEqual([
    's@2030-01-01T01:00:00.000Z',
    'copy',
    's@2030-01-01T03:00:00.000Z',
  ]);
});

it("a client's change to a schedule takes effect within scanIntervalMs", async () => {
  const scanIntervalMs = seconds(3);
  const world = new World();
  onTestFinished(() => world.end());
  // Every notification is lost, so the worker has to poll the store.
  const store = memoryWorkflowStore();
  store.changes.watch = () => () => undefined;
  const startRuntime = () => world.start({ handlers: [], telemetry: undefined });
  await Workflows.start({ runtime: await startRuntime(), store, definitions: [report], scanIntervalMs });
  const client = await WorkflowClient.connect({ runtime: await startRuntime(), store, contracts: [report] });
  const { schedules } = client;
  const startedAfter = async (change: () => Promise<unknown>): Promise<number> => {
    const before = (await client.list()).length;
    await change();
    await world.clock.advanceBy(scanIntervalMs);
    return (await client.list()).length - before;
  };
  const everySecond = { everyMs: seconds(1), input: 0, overlap: 'allow' } as const;
  await startedAfter(() => schedules.set(report, 's', { cron: '0 0 29 2 *', input: 0 }));

  expect(await startedAfter(() => schedules.trigger(report, 's'))).toBe(1);
  expect(await startedAfter(() => schedules.set(report, 's', everySecond))).toBeGreaterThan(0);
  await startedAfter(() => schedules.pause(report, 's'));
  expect(await startedAfter(() => world.clock.advanceBy(minutes(1)))).toBe(0);
  expect(await startedAfter(() => schedules.resume(report, 's'))).toBeGreaterThan(0);
  await startedAfter(() => schedules.delete(report, 's'));
  expect(await startedAfter(() => world.clock.advanceBy(minutes(1)))).toBe(0);
});
