// The metrics of waiting messages, waiting workflows and skipped schedule ticks, in virtual time.
import { days, defineHandler, minutes, seconds, success, topic } from 'pulsework';
import type { PulseworkConfig } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { storeWith } from '../support/workflow/store-with.js';

async function start(configure: (sleep: (ms: number) => Promise<void>) => PulseworkConfig) {
  const sdk = new OtelSdk();
  const config = configure((ms) => new Promise<void>((resolve) => fleet.clock.setTimer(ms, resolve)));
  const release = () => ({ ...config, telemetry: openTelemetry({ meterProvider: sdk.meterProvider }) });
  const fleet: TestFleet = await testFleet(release, { workers: 1, workflowStore: config.workflows?.store });
  onTestFinished(() => fleet.close());
  /** By the values of the attributes. */
  const read = async (name: string) => {
    const points = (await sdk.points()).get(`pulsework.${name}`) ?? [];
    return Object.fromEntries(points.map(({ attributes, value }) => [Object.values(attributes).join(' '), value]));
  };
  return { fleet, read };
}

async function startScans(store: WorkflowStore) {
  const started = await start((sleep) => {
    const common = { version: 1, input: z.null() };
    const definitions = [
      defineWorkflow({
        ...common,
        name: 'scan',
        limits: { concurrency: 1 },
        run: (flow) => flow.sleep('nap', days(1)),
      }),
      defineWorkflow({ ...common, name: 'print', run: (flow) => flow.step('work', () => sleep(minutes(5))) }),
    ];
    return { workflows: { store, definitions, concurrency: 1 } };
  });
  const { fleet } = started;
  for (const name of ['scan', 'print']) {
    for (const id of ['a', 'b', 'c']) await fleet.run(fleet.workflows.start(name, { id, input: null }));
    await fleet.advanceBy(minutes(1));
  }
  return started;
}

it('the age of waiting messages rises during a burst, and returns to 0', async () => {
  const { fleet, read } = await start((sleep) => ({
    handlers: [
      defineHandler({
        name: 'mailer',
        source: 'mails',
        subscription: 's',
        concurrency: 1,
        handle: () => sleep(seconds(10)).then(() => success()),
      }),
    ],
  }));
  const publisher = fleet.worker(1).runtime.publisher(topic('mails'));
  await fleet.run(Promise.all(Array.from({ length: 10 }, (_, n) => publisher.publish(n))));

  await fleet.advanceBy(seconds(75));
  expect(Object.values(await read('wait.oldest_age'))).toEqual([expect.closeTo(70, 0)]);
  await fleet.advanceBy(seconds(30));
  expect(Object.values(await read('wait.oldest_age'))).toEqual([0]);
});

it('waiting workflows are counted by reason, stay "running", and do not wait while their type is paused', async () => {
  const { fleet, read } = await startScans(memoryWorkflowStore());

  expect(await read('workflows.waiting')).toEqual({
    'scan worker': 0,
    'scan limit': 2,
    'print worker': 2,
    'print limit': 0,
  });
  // The counts are up to 15 seconds old.
  expect(await read('workflows.wait.oldest_age')).toMatchObject({
    'scan limit': expect.closeTo(115, -1.5),
    'print worker': expect.closeTo(55, -1.5),
  });
  expect(await read('workflows.open')).toEqual({
    ...{ 'scan running': 3, 'scan stuck': 0, 'scan blocked': 0 },
    ...{ 'print running': 3, 'print stuck': 0, 'print blocked': 0 },
  });

  await fleet.run(fleet.workflows.pauseType('print'));
  await fleet.advanceBy(minutes(1));
  expect(await read('workflows.wait.oldest_age')).toMatchObject({ 'print worker': 0 });
});

it('a custom store that reports no waits has its counts, and no series that claims 0', async () => {
  const inner = memoryWorkflowStore();
  const { read } = await startScans(storeWith(inner, { count: (names) => inner.count(names) }));

  expect(await read('workflows.open')).toMatchObject({ 'scan running': 3 });
  expect(await read('workflows.waiting')).toEqual({});
});

it.each([
  ['none', 3],
  ['latest', 2],
  ['all', undefined],
] as const)('skipped ticks are counted by schedule and reason, with catchUp "%s"', async (catchUp, missed) => {
  const sync = defineWorkflow({
    name: 'sync',
    version: 1,
    input: z.number(),
    run: (flow, ms) => flow.sleep('work', ms),
  });
  const common = { workflow: 'sync', everyMs: minutes(10) };
  const schedules = [
    { ...common, id: 'slow', input: days(1), overlap: 'skip', catchUp: 'all' },
    { ...common, id: 'quick', input: 1, overlap: 'allow', catchUp },
  ] as const;
  const { fleet, read } = await start(() => ({
    workflows: { store: memoryWorkflowStore(), definitions: [sync], schedules },
  }));
  await fleet.advanceBy(minutes(35) - (fleet.clock.now() % minutes(10)));
  expect(await read('schedule.ticks.skipped')).toEqual({ 'sync slow overlap': 2 });

  await fleet.scale(0);
  await fleet.advanceBy(minutes(30));
  await fleet.scale(1);
  await fleet.advanceBy(minutes(1));
  expect(await read('schedule.ticks.skipped')).toEqual({ 'sync slow overlap': 5, 'sync quick missed': missed });
});
