// What waits and for how long, as `pulsework status` shows it, on three workers in virtual time.
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import {
  days,
  defer,
  defineHandler,
  fixedBackoff,
  hours,
  minutes,
  poison,
  retry,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerOptions,
} from '../../../src/index.js';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import { takeRemoteReadings } from '../../../src/tools/operations/monitor/remote-readings.js';
import { buildHandlerWaits } from '../../../src/tools/operations/monitor/waiting.js';
import { assessStatus } from '../../../src/tools/operations/workers/status-assessment.js';
import { buildStatusSummary } from '../../../src/tools/operations/workers/status-summary.js';
import { WorkerStatusWatcher } from '../../../src/tools/operations/workers/worker-status-watcher.js';
import type { PulseworkConfig } from '../../../src/tools/operations/config.js';
import { embedded } from '../../../src/embedded.js';
import { testFleet, type TestFleet } from '../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from '../../../src/workflow.js';

const mails = topic<string>('mails');

async function start(configure: (sleep: (ms: number) => Promise<void>) => PulseworkConfig) {
  const sleep = (ms: number) => new Promise<void>((resolve) => fleet.clock.setTimer(ms, resolve));
  const config = { ...configure(sleep), status: true };
  const fleet: TestFleet = await testFleet(config, { workflowStore: config.workflows?.store });
  const { broker, clock } = fleet;
  const transport = embedded({ broker });
  const watch = new WorkerStatusWatcher({ transport, clock, fullName: (name) => broker.fullName(name) });
  onTestFinished(() => watch.close().then(() => fleet.close()));
  const reported = () => buildStatusSummary(watch, []).handlers;
  const status = async ({ knowsHandlers = false } = {}) => {
    const plans = knowsHandlers ? planApplication(config).plans : [];
    const readings = await fleet.run(takeRemoteReadings(config, plans, transport));
    return assessStatus(reported(), { ...readings, workers: watch.workers(), plans, outbox: undefined });
  };
  return { fleet, watch, reported, status };
}

function startMailer(options: HandlerOptions = {}) {
  return start((sleep) => ({
    handlers: [
      defineHandler({
        ...{ name: 'mailer', source: mails, subscription: 'mailer', concurrency: 1, ...options },
        async handle({ payload }) {
          await sleep(seconds(2));
          if (payload === 'defer') return defer(minutes(2));
          return payload === 'bounce' ? retryAfter(minutes(2)) : success();
        },
      }),
    ],
  }));
}

async function send(fleet: TestFleet, count: number, payload = 'hi', options = {}): Promise<void> {
  const publisher = fleet.worker(1).runtime.publisher(mails);
  await fleet.run(Promise.all(Array.from({ length: count }, () => publisher.publish(payload, options))));
}

it('a single burst becomes a problem once a message has waited for a minute, but not for `--strict`', async () => {
  const { fleet, status, reported } = await startMailer();
  await send(fleet, 150);

  await fleet.advanceBy(seconds(50));
  expect(await status()).toMatchObject({
    waiting: [{ name: 'mailer', reason: 'handler', isUpperBound: true, oldestMs: expect.closeTo(47_000, -4) }],
    problems: [],
  });

  await fleet.advanceBy(seconds(25));
  const cause = /^Messages wait up to 1 min \d+ s for the handler. It runs 3 at a time, and a run takes about 2 s.$/;
  expect((await status()).problems).toMatchObject([
    { title: 'mailer: falling behind', cause: expect.stringMatching(cause) },
  ]);
  expect(reported()[0]?.status.level).toBe('ok');

  await fleet.advanceBy(minutes(2));
  expect(await status()).toMatchObject({ waiting: [], problems: [] });
});

const ordered = { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' } as const;

it.each<[string, HandlerOptions, string, object]>([
  ['a delayed message', {}, 'hi', { deliverAfterMs: minutes(2) }],
  [
    'a message that the worker delays',
    { type: 'failover', delayedDelivery: 'client' },
    'hi',
    { deliverAfterMs: minutes(2) },
  ],
  ['a nacked retry', {}, 'bounce', {}],
  ['a deferral', {}, 'defer', {}],
  ['a retry in memory', { type: 'failover' }, 'bounce', {}],
  ['a retry on a retry topic', { retryTopic: true }, 'bounce', {}],
  ['a message behind a retry of its key', ordered, 'bounce', { key: 'a' }],
])('the delay of %s is not a wait', async (_, options, payload, publishOptions) => {
  const { fleet } = await startMailer(options);
  await send(fleet, 2, payload, publishOptions);
  const runStarts = new Set<number>();
  let longestMs = 0;
  for (let second = 0; second < 130; second++) {
    await fleet.advanceBy(seconds(1));
    for (const { oldestWaitMs = 0, lastDeliveryMs = 0 } of fleet.workers.flatMap(({ runtime }) => runtime.health())) {
      longestMs = Math.max(longestMs, oldestWaitMs);
      if (second > 100 && lastDeliveryMs > fleet.clock.now() - seconds(2)) runStarts.add(lastDeliveryMs);
    }
  }

  expect(runStarts.size).toBeGreaterThan(0);
  expect(longestMs).toBeLessThan(seconds(5));
});

function startBatchMailer(runMs: number) {
  return start((sleep) => ({
    handlers: [
      defineHandler({
        ...{ name: 'mailer', source: mails, subscription: 'mailer', concurrency: 1 },
        batch: { maxMessages: 5, maxWaitMs: minutes(2) },
        handle: () => sleep(runMs).then(() => success()),
      }),
    ],
  }));
}

it('the time in which a batch fills is not a wait', async () => {
  const { fleet, status, reported } = await startBatchMailer(seconds(30));
  await send(fleet, 3);

  await fleet.advanceBy(seconds(135));

  expect(reported()[0]?.figures?.health.running).toBeGreaterThan(0);
  expect(await status()).toMatchObject({ waiting: [{ reason: 'handler', oldestMs: 0 }], problems: [] });
});

it('a batch handler falls behind once its messages have waited for a minute beyond `maxWaitMs`', async () => {
  const { fleet, status } = await startBatchMailer(seconds(30));
  await send(fleet, 150);

  await fleet.advanceBy(seconds(225));

  expect((await status()).problems).toMatchObject([{ title: 'mailer: falling behind' }]);
});

it('a paused handler has no age, and its messages wait from their publication once it resumes', async () => {
  const { fleet, status } = await startMailer();
  const controls = fleet.workers.map(({ runtime }) => runtime.subscription('mailer', 'mails'));
  for (const control of controls) control.pause();
  await send(fleet, 30);
  await fleet.advanceBy(minutes(2));

  const paused = await status();
  expect(paused.waiting).toEqual([
    {
      kind: 'handler',
      name: 'mailer',
      label: 'mailer',
      reason: 'handler',
      count: 30,
      isUpperBound: true,
      isPaused: true,
    },
  ]);
  expect(paused.problems).toMatchObject([{ title: 'mailer: paused' }]);

  for (const control of controls) control.resume();
  await fleet.advanceBy(seconds(10));
  expect((await status()).problems).toMatchObject([{ title: 'mailer: falling behind' }]);
});

it('a growing backlog remains a problem while every run hangs, although no wait grows', async () => {
  const { fleet, status } = await start((sleep) => {
    const handle = () => sleep(minutes(2)).then(() => success());
    return {
      handlers: [defineHandler({ name: 'mailer', source: mails, subscription: 'mailer', concurrency: 1, handle })],
    };
  });
  for (let round = 0; round < 9; round++) await send(fleet, 30).then(() => fleet.advanceBy(seconds(10)));
  expect((await status()).problems).toMatchObject([{ cause: expect.stringContaining('The backlog has grown') }]);

  for (let round = 0; round < 10; round++) await send(fleet, 30).then(() => fleet.advanceBy(seconds(10)));
  expect((await status()).problems).toMatchObject([{ cause: expect.stringContaining('Messages wait up to') }]);
});

it('the statistics of the broker separate delayed messages and retries from those that could run', () => {
  const subscription = { atMs: 0, backlog: 100, delayed: 60, retryBacklog: 5 };
  const rows = buildHandlerWaits({
    name: 'a',
    label: 'a',
    worker: undefined,
    pause: undefined,
    subscription,
    backlog: 100,
  });

  expect(rows.map(({ reason, count, isUpperBound }) => [reason, count, isUpperBound])).toEqual([
    ['handler', 40, undefined],
    ['delay', 65, undefined],
  ]);
});

it('retries do not hide the backlog of a producer that batches', async () => {
  const { fleet, status } = await startMailer();
  const publisher = fleet.worker(1).runtime.publisher(topic<string>('mails', { producer: { batching: true } }));
  await fleet.run(Promise.all(Array.from({ length: 100 }, () => publisher.publish('bounce'))));

  await fleet.advanceBy(seconds(30));
  expect((await status({ knowsHandlers: true })).waiting).toMatchObject([
    { reason: 'handler', count: 1 },
    { reason: 'delay' },
  ]);
});

it('a producer batch of which only retries are left does not wait for the handler', async () => {
  const { fleet, status } = await startMailer();
  const publisher = fleet.worker(1).runtime.publisher(topic<string>('mails', { producer: { batching: true } }));
  await fleet.run(Promise.all(['hi', 'bounce', 'bounce'].map((mail) => publisher.publish(mail))));

  await fleet.advanceBy(seconds(30));
  expect((await status({ knowsHandlers: true })).waiting).toMatchObject([{ reason: 'delay', count: 2 }]);
});

async function startScans(
  count: number,
  run: (flow: ExtendedFlow, sleep: (ms: number) => Promise<void>) => Promise<unknown>,
  { limit = 0, concurrency = 100 } = {},
) {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const limits = limit === 0 ? undefined : { concurrency: limit };
  const started = await start((sleep) => {
    const scan = defineWorkflow({ name: 'scan', version: 1, input: z.null(), limits, run: (flow) => run(flow, sleep) });
    return { workflows: { store, concurrency, definitions: [scan] } };
  });
  const { fleet } = started;
  for (let n = 0; n < count; n++) await fleet.run(fleet.workflows.start('scan', { id: `s-${n}`, input: null }));
  return started;
}

it('workflows behind a limit are counted apart, and become a problem only with the stall of the queue', async () => {
  const { fleet, status } = await startScans(7, (flow) => flow.sleep('work', days(1)), { limit: 2 });

  await fleet.advanceBy(minutes(3));
  expect(await status()).toMatchObject({
    waiting: [
      { label: 'scan workflow', reason: 'limit', count: 5, oldestMs: expect.closeTo(minutes(3), -4) },
      { label: 'scan workflow', reason: 'event', count: 2 },
    ],
    problems: [],
  });

  await fleet.advanceBy(minutes(18));
  expect((await status()).problems).toMatchObject([
    { title: 'scan: 5 queued workflows', target: { view: 'workflows', workflow: 'scan', status: 'running' } },
  ]);
});

it('workflows that wait for a worker are a problem after a minute, unless their type is paused', async () => {
  const { fleet, status } = await startScans(10, (flow, sleep) => flow.step('work', () => sleep(minutes(3))), {
    concurrency: 1,
  });

  await fleet.advanceBy(seconds(50));
  expect(await status()).toMatchObject({
    waiting: [
      { reason: 'worker', count: 7 },
      { reason: 'event', count: 3 },
    ],
    problems: [],
  });
  await fleet.advanceBy(seconds(20));
  expect((await status()).problems).toMatchObject([{ title: 'scan: 7 workflows wait for a worker' }]);

  await fleet.run(fleet.workflows.pauseType('scan'));
  await fleet.advanceBy(seconds(30));
  expect(await status()).toMatchObject({
    waiting: [{ count: 10, isPaused: true }],
    problems: [{ title: 'scan: paused', level: 'warning' }],
  });
});

it('a problem counts the workflows with a failing step once, on whichever workers they have run', async () => {
  const redelivery = { backoff: fixedBackoff(seconds(5)), maxDeliveries: 1_000 };
  const { fleet, status } = await startScans(7, (flow) => flow.step('work', () => retry('no paper'), { redelivery }));
  await fleet.advanceBy(minutes(1));
  await fleet.worker(1).restart();
  await fleet.advanceBy(minutes(1));

  expect((await status()).problems).toMatchObject([
    {
      title: 'scan: 7 workflows with a failing step',
      cause: expect.stringMatching(/^For example: step "work" of workflow .* keeps failing: no paper$/),
      target: { workflow: 'scan', isFailing: true },
    },
  ]);
});

it('a problem counts the workflows with a hanging step', async () => {
  const { fleet, status } = await startScans(4, (flow, sleep) => flow.step('work', () => sleep(hours(1))));
  await fleet.advanceBy(minutes(12));

  expect((await status()).problems).toMatchObject([{ title: 'scan: 4 workflows with a hanging step' }]);
});

it.each([
  [20, 'scan: 20 failed workflows'],
  [21, 'scan: at least 20 failed workflows'],
])('%i failed workflows are reported as "%s"', async (count, title) => {
  const { fleet, status } = await startScans(count, (flow) => Promise.reject(flow.failure('no paper')));
  await fleet.advanceBy(seconds(1));

  expect((await status()).problems).toMatchObject([{ title }]);
});

it('stuck workflows are counted exactly', async () => {
  const held = { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' } as const;
  const { fleet, status } = await startScans(30, (flow) =>
    flow.step('work', () => Promise.reject(new Error('jam')), held),
  );
  await fleet.advanceBy(seconds(1));

  expect((await status()).problems).toMatchObject([{ title: 'scan: 30 stuck workflows' }]);
});

it("the dead letters of each handler are explained by that handler's own failure", async () => {
  const failing = (name: string) =>
    defineHandler({ name, source: mails, subscription: name, handle: () => poison(`${name} is closed`) });
  const { fleet, status } = await start(() => ({ handlers: [failing('archive'), failing('mailer')] }));
  await send(fleet, 1);
  await fleet.advanceBy(seconds(6));

  const { problems } = await status({ knowsHandlers: true });

  expect(problems.filter(({ id }) => id.startsWith('dead-letters'))).toMatchObject([
    {
      title: 'archive: 1 dead letter',
      cause: 'Most common recent error (possibly redriven or purged since): archive is closed',
    },
    {
      title: 'mailer: 1 dead letter',
      cause: 'Most common recent error (possibly redriven or purged since): mailer is closed',
    },
  ]);
});
