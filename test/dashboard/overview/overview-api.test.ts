// The figures and controls behind the overview and the handler view, in virtual time.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { dashboard } from '../../../src/dashboard.js';
import { embedded } from '../../../src/embedded.js';
import {
  defer,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  poison,
  retry,
  skip,
  success,
  topic,
  type HandlerDefinition,
  type Outcome,
} from '../../../src/index.js';
import { CachedRead } from '../../../src/tools/operations/monitor/cached-read.js';
import { Monitor } from '../../../src/tools/operations/monitor/monitor.js';
import { createStatsReader, type TopicStatsReader } from '../../../src/tools/operations/monitor/topic-stats.js';
import type { HandlerDetail, Overview } from '../../../src/tools/operations/monitor/types.js';
import { planStart } from '../../../src/handlers/plan/start-checks.js';
import { FakeClock } from '../../../src/testing.js';
import { wire } from '../../../src/wire.js';
import { callApi } from '../../support/dashboard-api.js';
import { World } from '../../support/fixtures/runtime-world.js';

const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: (): Outcome => success() };
const ordered = { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' } as const;
const redelivery = { backoff: fixedBackoff(60_000) };

async function start(handler: HandlerDefinition, world = new World()) {
  const plugin = dashboard({ port: 0 });
  await world.start({ handlers: [handler], plugins: [plugin] });
  onTestFinished(() => world.end());
  return {
    world,
    detail: async () => (await callApi(plugin, 'handler?handler=charge')).body as HandlerDetail,
    attention: async () => ((await callApi(plugin, 'overview')).body as Overview).attention,
    act: async (action: string, body = {}) =>
      (await callApi(plugin, `handler/${action}`, { handler: 'charge', ...body })).status,
  };
}

it('the handler view counts each outcome and keeps 30 minutes of history', async () => {
  const outcomes = [
    success(topic('receipts').message(1)),
    skip('old'),
    defer(60_000),
    retry('busy'),
    poison('invalid'),
  ];
  const { world, detail, attention } = await start(
    defineHandler({ ...base, redelivery, handle: ({ payload }) => outcomes[payload as number] ?? success() }),
  );
  for (const n of [0, 0, 0, 0, 0, 1, 2, 3, 3, 4]) await world.publish('orders', n);
  await world.clock.advanceBy(5_000);

  expect(await detail()).toMatchObject({
    worker: { totals: { succeeded: 5, skipped: 1, deferred: 1, retried: 2, failed: 1 } },
    activity: [{ perSecond: { succeeded: 1, retried: 0.4 } }],
    outputs: ['persistent://public/default/receipts'],
    subscription: { backlog: 3 },
    deadLetters: 1,
  });
  expect(await attention()).toMatchObject([
    {
      title: 'charge: failing',
      cause: '3 of 10 runs failed in the last minute. Most common error: busy',
      scope: 'worker',
    },
    {
      title: 'charge: 1 dead letter',
      cause: 'Most common recent error (possibly redriven or purged since): invalid',
      scope: 'subscription',
    },
  ]);

  outcomes.length = 0;
  await world.clock.advanceBy(31 * 60_000);
  expect(await detail()).toMatchObject({ status: { level: 'ok' }, activity: { length: 360 } });
});

it('latency percentiles are accurate to within 5%', async () => {
  const world = new World();
  const handler = defineHandler({
    ...base,
    handle: ({ payload }) =>
      new Promise<Outcome>((resolve) => world.clock.setTimer(payload as number, () => resolve(success()))),
  });
  const { detail } = await start(handler, world);
  for (let n = 1; n <= 100; n++) await world.publish('orders', n === 100 ? 900 : n);
  await world.clock.advanceBy(9_000);

  const { p50Ms = 0, p99Ms = 0, maxMs } = (await detail()).worker?.latency ?? {};
  expect([p50Ms / 50, p99Ms / 99, maxMs]).toEqual([expect.closeTo(1, 1), expect.closeTo(1, 1), 900]);
});

it("the handler view separates one worker's counts from those of the whole partitioned subscription", async () => {
  const world = new World();
  world.broker.createPartitionedTopic('orders-eu', 3);
  const handler = defineHandler({ ...base, source: { pattern: /orders-.*/ } });
  const first = await start(handler, world);
  const second = await start(handler, world);
  expect((await first.detail()).subscription?.publishedPerSecond).toBeUndefined();
  for (let n = 0; n < 300; n++) await world.publish('orders-eu', n);
  await world.clock.advanceBy(5_000);

  const a = await first.detail();
  const b = await second.detail();
  expect(a.subscription).toMatchObject({
    backlog: 0,
    publishedPerSecond: 60,
    deliveredPerSecond: 60,
    consumers: [{ partitions: 3 }, { partitions: 3 }],
  });
  expect(a.worker?.totals.succeeded).toBeLessThan(300);
  expect(Number(a.worker?.totals.succeeded) + Number(b.worker?.totals.succeeded)).toBe(300);
});

it.each([
  ['delayed nacks', {}],
  ['in-memory retries', { type: 'exclusive' }],
] as const)(
  'the handler view lists the ten waiting %s that are due soonest, with the total count',
  async (_, options) => {
    const { world, detail } = await start(
      defineHandler({ ...base, ...options, redelivery, handle: () => retry('busy') }),
    );
    for (let n = 0; n < 12; n++) {
      await world.publish('orders', n);
      await world.clock.advanceBy(1_000);
    }

    const { total, rows } = (await detail()).waitingRetries;
    expect(total).toBe(12);
    expect(rows.map(({ dueInMs, failures }) => [Math.round(dueInMs / 1_000), failures])).toEqual(
      Array.from({ length: 10 }, (_, n) => [48 + n, 1]),
    );
  },
);

it('the skip action applies only to the displayed message of a blocked key, and keys and errors are redacted', async () => {
  const { world, detail, attention, act } = await start(
    defineHandler({
      ...base,
      ...ordered,
      onDeadLetter: 'block-key',
      redact: [/secret/],
      handle: () => poison('a secret'),
    }),
  );
  for (const n of [1, 2]) await world.publish('orders', n, { key: Buffer.from('\u0001secret') });
  await world.clock.advanceBy(1_000);
  const [row] = (await detail()).blockedKeys.rows;
  expect(row).toMatchObject({ key: '\u0001[redacted]', reason: 'a [redacted]', waiting: 1 });
  expect(JSON.stringify([await detail(), await attention()])).not.toContain('secret');

  expect(await act('skip', row)).toBe(200);
  await world.clock.advanceBy(5_000);
  expect(await act('skip', row)).toBe(409);
  expect(await act('pause', { handler: 'other' })).toBe(404);
  expect(await detail()).toMatchObject({
    deadLetters: 1,
    blockedKeys: { total: 1 },
    worker: { totals: { failed: 2 } },
  });
});

it('the overview names the dependency that is down', async () => {
  const { world, attention } = await start(
    defineHandler({ ...base, handle: () => dependencyDown('bank', { reason: 'HTTP 503' }) }),
  );
  await world.publish('orders', 1);
  await world.clock.advanceBy(10_000);

  expect(await attention()).toMatchObject([
    { level: 'error', cause: 'Waiting for bank to recover. Most common error: HTTP 503' },
  ]);
});

it('the handler status stays "Running" while a backlog of deferred messages grows', async () => {
  const { world, detail } = await start(defineHandler({ ...base, handle: () => defer(120_000) }));
  const labels: string[] = [];
  for (const messages of [0, 0, 200, 60, 0]) {
    for (let n = 0; n < messages; n++) await world.publish('orders', n);
    await world.clock.advanceBy(15_000);
    labels.push((await detail()).status.label);
  }

  expect(labels).toEqual(['Running', 'Running', 'Running', 'Running', 'Running']);
});

it('the handler status is "Falling behind" while messages wait for over a minute', async () => {
  const world = new World();
  const handle = () => new Promise<Outcome>((resolve) => world.clock.setTimer(10_000, () => resolve(success())));
  const { detail } = await start(defineHandler({ ...base, concurrency: 1, handle }), world);
  for (let n = 0; n < 10; n++) await world.publish('orders', n);
  const labels: string[] = [];
  for (let step = 0; step < 3; step++) {
    await world.clock.advanceBy(41_000);
    labels.push((await detail()).status.label);
  }

  expect(labels).toEqual(['Running', 'Falling behind', 'Running']);
});

function standaloneMonitor(world: World, handler: HandlerDefinition): Monitor {
  const plan = planStart({ transport: embedded({ broker: world.broker }), clock: world.clock, handlers: [handler] });
  return new Monitor({
    getStartPlan: () => plan,
    runners: () => [],
    worker: undefined,
    countDeadLetters: async () => [],
    workflowProblems: async () => [],
    workflowSummaries: async () => [],
    readOutbox: undefined,
  });
}

it.each([
  ['delayed nacks', { redelivery }],
  ['a retry topic', { redelivery: { backoff: fixedBackoff(3_600_000) }, retryTopic: true }],
])('a standalone dashboard shows "Failing" for a handler that fails every message, with %s', async (_, options) => {
  let isBroken = false;
  const handler = defineHandler({ ...base, ...options, handle: () => (isBroken ? retry('rejected') : success()) });
  const { world } = await start(handler);
  const monitor = standaloneMonitor(world, handler);
  const statusAfter30Seconds = async (): Promise<string | undefined> => {
    for (let n = 0; n < 10; n++) {
      await world.publish('orders', n);
      await world.clock.advanceBy(3_000).then(() => monitor.overview());
    }
    return (await monitor.handlerDetail('charge'))?.status.label;
  };

  expect(await statusAfter30Seconds()).toBe('Connected');
  isBroken = true;
  expect(await statusAfter30Seconds()).toBe('Failing');
  isBroken = false;
  expect(await statusAfter30Seconds()).toBe('Connected');
});

it('the dashboard shows "Failing" within 5 s when a handler starts to fail after a minute of successes', async () => {
  const { world, detail } = await start(
    defineHandler({ ...base, redelivery, handle: ({ payload }) => (payload === 0 ? success() : retry('down')) }),
  );
  for (let second = 0; second < 64; second++) {
    await world.publish('orders', second < 60 ? 0 : 1);
    await world.clock.advanceBy(1_000);
  }

  expect((await detail()).status.label).toBe('Failing');
});

it('a standalone dashboard shows "No progress" for an unconsumed backlog, but not for delayed messages', async () => {
  const handler = defineHandler(base);
  const { world, act } = await start(handler);
  const monitor = standaloneMonitor(world, handler);
  const statusAfterAMinute = async (): Promise<string | undefined> => {
    for (let n = 0; n < 6; n++) await world.clock.advanceBy(10_000).then(() => monitor.overview());
    return (await monitor.handlerDetail('charge'))?.status.label;
  };

  await world.publish('orders', 1, { deliverAtMs: world.clock.now() + 3_600_000 });
  expect(await statusAfterAMinute()).toBe('Connected');
  await act('pause');
  await world.publish('orders', 2);
  expect(await statusAfterAMinute()).toBe('No progress');
});

it('the admin API reader suggests the missing permission on HTTP 403, and aborts an unanswered request on close', async () => {
  const server = createServer(({ url }, response) => {
    if (url?.includes('denied')) response.writeHead(403).end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const transport = wire({
    serviceUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    requestTimeoutMs: 3_600_000,
  });
  onTestFinished(() => transport.close().then(() => void server.close()));
  const closing = new AbortController();
  const read = createStatsReader(transport, closing.signal) as TopicStatsReader;

  await expect(read('persistent://a/b/denied')).rejects.toThrow('HTTP 403; allow the role to read');
  server.once('request', () => closing.abort());
  await expect(read('persistent://a/b/silent')).rejects.toThrow('the admin API did not answer');
});

it('CachedRead shares one read among callers, and returns an error instead of a stale value after a timeout', async () => {
  const clock = new FakeClock();
  let reads = 0;
  const cached = new CachedRead(
    clock,
    async () => (++reads === 1 ? 'first' : new Promise<string>(() => undefined)),
    () => 3_000,
  );
  expect(await Promise.all([cached.get(), cached.get()])).toEqual([{ value: 'first' }, { value: 'first' }]);

  await clock.advanceBy(3_000);
  const slow = cached.get();
  await clock.advanceBy(500);
  expect(await slow).toEqual({ value: 'first' });

  await clock.advanceBy(10_000);
  expect([await cached.get(), reads]).toEqual([{ error: 'no answer within 10 s' }, 2]);
});

it.each([
  ['renamed', { retryTopic: 'old-retries' }, { retryTopic: 'new-retries' }],
  ['removed', { retryTopic: true }, {}],
])('the retry backlog includes a retry topic that was %s', async (_, before, after) => {
  const world = new World();
  const failing = { ...base, redelivery: { backoff: fixedBackoff(3_600_000) }, handle: () => retry('busy') };
  const earlier = await world.start({ handlers: [defineHandler({ ...failing, ...before })] });
  await world.publish('orders', 1);
  await world.clock.advanceBy(1_000);
  await world.drain(earlier);

  const { detail } = await start(defineHandler({ ...failing, ...after }), world);
  await world.clock.advanceBy(5_000);

  expect((await detail()).subscription).toMatchObject({ backlog: 0, retryBacklog: 1 });
});
