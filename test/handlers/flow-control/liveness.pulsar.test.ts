// Handlers keep moving and get the right messages under topic policies, compaction, shutdowns and frozen processes.
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import {
  Runtime,
  bytesCodec,
  consoleLogger,
  defineHandler,
  fixedBackoff,
  minutes,
  retry,
  retryAfter,
  success,
  topic,
  type Delivery,
  type HandlerDefinition,
  type HandlerOptions,
  type Outcome,
  type Transport,
} from 'pulsework';
import { pulsar as officialTransport } from 'pulsework/pulsar';
import { WireClient, wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const WAIT = { timeout: 60_000, interval: 100 };
const jobs = topic('jobs');
const out = topic('out');
const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, i) => first + i);

function handlerOf(options: HandlerOptions, handle: (delivery: Delivery) => Outcome | Promise<Outcome>, source = jobs) {
  return defineHandler({ name: source.name, source, subscription: 's', ...options, handle });
}

async function newNamespace({ admin, serviceUrl, address }: SharedPulsar) {
  const namespace = `public/liveness-${randomUUID()}`;
  await admin.createNamespace(namespace);
  const full = (name: string): string => `persistent://${namespace}/${name}`;
  const path = (name: string): string => `/persistent/${namespace}/${name}`;
  const start = async (handlers: readonly HandlerDefinition[], transport: Transport = wire({ serviceUrl })) =>
    closedAfterTest(
      await Runtime.start({ transport, namespace, handlers, logger: consoleLogger({ level: 'silent' }) }),
    );
  const backlog = async (name: string): Promise<unknown> => {
    const stats = await admin.call('GET', `${path(name)}/stats?getPreciseBacklog=true`);
    return (stats as { subscriptions: Record<string, { msgBacklog: number }> }).subscriptions['s']?.msgBacklog;
  };
  const url = (name: string): string => `${address.adminUrl}/admin/v2${path(name)}`;
  return { namespace, full, path, url, start, backlog, input: (await start([])).publisher(jobs) };
}

/** A promise that is resolved by hand, or at the end of the test. */
function latch(): { readonly opened: Promise<Outcome>; readonly open: () => void } {
  let open!: () => void;
  const opened = new Promise<Outcome>((resolve) => (open = () => resolve(success())));
  onTestFinished(open);
  return { opened, open };
}

test.for([
  ['Failover', { type: 'failover' }, undefined],
  ['Shared with a batching producer', {}, { batching: true }],
] as const)(
  "only outputs above the topic's maxMessageSize are dead-lettered (%s)",
  async ([, options, producer], { pulsar }) => {
    const { full, start, backlog, input } = await newNamespace(pulsar);
    await pulsar.admin.createSubscription(full('out'), 's');
    await pulsar.admin.topicPolicy(full('out'), 'maxMessageSize', 5_000);
    const prober = (await start([])).publisher(out);
    await expect
      .poll(
        () =>
          prober.publish('x'.repeat(6_000)).then(
            () => false,
            () => true,
          ),
        WAIT,
      )
      .toBe(true);
    const passed = new Set<unknown>();
    const failed = new Set<unknown>();
    const limited = topic('out', { producer });
    await pulsar.admin.createSubscription(full('jobs'), 's');
    await Promise.all(range(40).map((n) => input.publish(n)));
    const runtime = await start([
      handlerOf({ ...options, redelivery: { maxDeliveries: 1 } }, ({ payload: n }) =>
        success(limited.message({ n, text: 'x'.repeat(Number(n) % 10 === 5 ? 6_000 : 1_000) })),
      ),
      handlerOf({}, ({ payload }) => (passed.add((payload as { n?: number }).n ?? 0), success()), out),
      handlerOf({}, ({ payload }) => (failed.add(payload), success()), topic('jobs-s-DLQ')),
    ]);

    await expect
      .poll(async () => [await backlog('jobs'), passed.size, failed], WAIT)
      .toEqual([0, 36, new Set([5, 15, 25, 35])]);
    expect(runtime.health()[0]?.state).toBe('running');
  },
);

test('a full backlog quota degrades only the handler that publishes to the topic', async ({ pulsar }) => {
  const { namespace, full, start, backlog, input } = await newNamespace(pulsar);
  await pulsar.admin.createSubscription(full('out'), 's');
  const runtime = await start([
    handlerOf({}, () => success(out.message('x'.repeat(1_000)))),
    handlerOf({}, () => success(), topic('other')),
  ]);
  await Promise.all(range(20).map((n) => input.publish(n)));
  await expect.poll(() => backlog('out'), WAIT).toBe(20);
  const quota = { limitSize: 5_000, limitTime: -1, policy: 'producer_request_hold' };
  await pulsar.admin.call('POST', `/namespaces/${namespace}/backlogQuota`, quota);
  await pulsar.admin.unload(full('out'));
  await input.publish(20);

  await expect
    .poll(() => runtime.stalls().map(({ kind }) => kind), WAIT)
    .toEqual(expect.arrayContaining(['publish', 'slow-call']));
  expect(runtime.health().map(({ state }) => state)).toEqual(['degraded', 'running']);
});

test('jobs that reach a draining worker do not wait for its long job, and use no attempt', async ({ pulsar }) => {
  const { start, input } = await newNamespace(pulsar);
  const longJob = latch();
  const attempts: number[] = [];
  const handler = handlerOf(
    {},
    ({ payload, attempt }) => (attempts.push(attempt), payload === 'long' ? longJob.opened : success()),
  );
  const leaving = await start([handler]);
  await input.publish('long');
  await expect.poll(() => attempts, WAIT).toHaveLength(1);
  const drained = leaving.drain({ deadlineMs: minutes(10) });
  await start([handler]);
  await Promise.all(range(60).map((n) => input.publish(n)));

  await expect.poll(() => attempts, WAIT).toEqual(range(61).map(() => 1));
  longJob.open();
  await drained;
});

test('delayed Key_Shared messages reach an idle worker although 500 for a full worker come first', async ({
  pulsar,
}) => {
  const { start, input } = await newNamespace(pulsar);
  const busy = latch();
  const keyByWorker = new Map<string, string | undefined>();
  const ran = new Set<unknown>();
  const worker = (name: string, start: number, end: number) =>
    handlerOf(
      { type: 'key-shared', ordering: 'none', consumer: { stickyRanges: [{ start, end }] } },
      ({ key, payload }) => {
        if (payload === 'probe') keyByWorker.set(name, key);
        else if (name === 'full') return busy.opened;
        else ran.add(payload);
        return success();
      },
    );
  await start([worker('full', 0, 32_767)]);
  await start([worker('idle', 32_768, 65_535)]);
  for (const n of range(8)) await input.publish('probe', { key: `k${n}` });
  await expect.poll(() => keyByWorker.size, WAIT).toBe(2);
  const deliverAt = new Date(Date.now() + 5_000);
  await Promise.all(
    range(520).map((n) => input.publish(n, { key: keyByWorker.get(n < 500 ? 'full' : 'idle'), deliverAt })),
  );

  await expect.poll(() => ran.size, WAIT).toBe(20);
  busy.open();
});

async function expectCompactedValuesOnce(pulsar: SharedPulsar, transport: () => Transport): Promise<void> {
  const { full, path, start, backlog, input } = await newNamespace(pulsar);
  await pulsar.admin.createSubscription(full('jobs'), 's');
  const publish = (values: number[]) => Promise.all(values.map((n) => input.publish(n, { key: `k${n % 5}` })));
  await publish(range(20));
  await pulsar.admin.call('PUT', `${path('jobs')}/compaction`);
  await expect
    .poll(() => pulsar.admin.call('GET', `${path('jobs')}/compaction`), WAIT)
    .toMatchObject({ status: 'SUCCESS' });
  const runs: number[] = [];
  const options = { type: 'failover', ordering: 'key', consumer: { readCompacted: true } } as const;
  const handler = handlerOf(options, ({ payload }) => (runs.push(Number(payload)), success()));
  const first = await start([handler], transport());
  await publish(range(5, 100));
  await expect.poll(() => runs, WAIT).toHaveLength(10);
  await first.drain();
  await start([handler], transport());
  await publish([200]);

  await expect.poll(() => runs.at(-1), WAIT).toBe(200);
  expect(runs.toSorted((a, b) => a - b)).toEqual([...range(5, 15), ...range(5, 100), 200]);
  await expect.poll(() => backlog('jobs'), WAIT).toBe(0);
}

test('with readCompacted, a restart on wire() repeats no value', ({ pulsar }) =>
  expectCompactedValuesOnce(pulsar, () => wire({ serviceUrl: pulsar.serviceUrl })));

test('with readCompacted, a restart on pulsar() repeats no value', ({ pulsar, module }) =>
  expectCompactedValuesOnce(pulsar, () => officialTransport({ serviceUrl: pulsar.serviceUrl, module })));

test.for(['retry', 'batch'] as const)(
  'after a freeze in which it lost its topic, a worker does not start a message that waited for a %s',
  async (wait, { pulsar }) => {
    const { url, start, input } = await newNamespace(pulsar);
    // Blocks this process, while the broker drops its consumer and the backlog is settled elsewhere.
    const script = `await fetch('${url('jobs')}/subscription/s/skip_all', { method: 'POST' });
      await fetch('${url('jobs')}/unload', { method: 'PUT' }); setTimeout(() => {}, 5500);`;
    const runs: unknown[] = [];
    let hasFrozen = false;
    const freezeOnce = (): void => {
      if (!hasFrozen) setImmediate(() => execFileSync(process.execPath, ['--input-type=module', '-e', script]));
      hasFrozen = true;
    };
    const ordered = { type: 'key-shared', ordering: 'key' } as const;
    const worker = await start([
      wait === 'retry'
        ? handlerOf(ordered, ({ payload }) =>
            hasFrozen ? (runs.push(payload), success()) : (freezeOnce(), retryAfter(2_000)),
          )
        : defineHandler({
            name: 'jobs',
            source: jobs,
            subscription: 's',
            ...ordered,
            batch: { maxWaitMs: 2_000 },
            handle: (deliveries) => (runs.push(...deliveries.map(({ payload }) => payload)), success()),
          }),
    ]);
    const published = input.publish('old', { key: 'account' });
    if (wait === 'batch') {
      // A message counts as running while it waits for its batch.
      await expect.poll(() => worker.health()[0]?.running, { ...WAIT, interval: 5 }).toBe(1);
      freezeOnce();
    }
    await published;
    await expect.poll(() => hasFrozen, WAIT).toBe(true);
    await new Promise(setImmediate);
    await input.publish('new', { key: 'account' });

    await expect.poll(() => runs, WAIT).toContain('new');
    expect(runs).toEqual(['new']);
  },
);

test('a payload that is transferred leaves the rest of its producer batch and its retry intact', async ({ pulsar }) => {
  const { start } = await newNamespace(pulsar);
  const images = topic('images', { codec: bytesCodec, producer: { batching: true } });
  const lengths: number[] = [];
  const handler = defineHandler({
    name: 'resize',
    source: images,
    subscription: 's',
    redelivery: { backoff: fixedBackoff(10) },
    handle({ payload, attempt }) {
      lengths.push(structuredClone(payload, { transfer: [payload.buffer as ArrayBuffer] }).length);
      return attempt === 1 ? retry() : success();
    },
  });
  const publisher = (await start([handler])).publisher(images);
  await Promise.all(range(50).map(() => publisher.publish(new Uint8Array(1_500))));

  await expect.poll(() => lengths, WAIT).toEqual(range(100).map(() => 1_500));
});

test.for([
  ['a burst that arrives while it is busy', {}, 500, undefined],
  ['messages that it delays', { delayedDelivery: 'client' }, 5, 1_000],
] as const)('a handler on a non-persistent topic gets %s', async ([, options, count, delayMs], { pulsar }) => {
  const { namespace, start } = await newNamespace(pulsar);
  const ticks = topic(`non-persistent://${namespace}/ticks`);
  const { opened, open } = latch();
  const runs: unknown[] = [];
  await start([handlerOf(options, ({ payload }) => (runs.push(payload), opened), ticks)]);
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  const publisher = await client.publisher(ticks.name, { batching: false });
  const publish = (n: number) =>
    publisher.publish({
      payload: Buffer.from(String(n)),
      properties: {},
      deliverAtMs: delayMs && Date.now() + delayMs,
    });
  const stats = async () => (await pulsar.admin.stats(ticks.name)).subscriptions['s'];
  // The broker drops messages until the consumer's permits have arrived.
  await expect.poll(async () => (await stats())?.consumers[0]?.availablePermits, WAIT).toBeGreaterThan(0);
  // Despite the permits, it also drops messages that arrive faster than it writes them to the consumer's connection.
  for (let sent = 0; sent < count;) {
    const group = range(Math.min(50, count - sent), sent);
    await Promise.all(group.map(publish));
    sent += group.length;
    await expect.poll(async () => (await stats())?.msgOutCounter, WAIT).toBe(sent);
  }
  open();

  await expect.poll(() => runs.length, WAIT).toBe(count);
  expect(new Set(runs)).toEqual(new Set(range(count)));
});

test('on Shared, an idle worker gets the delayed messages that a busy worker has no room for', async ({ pulsar }) => {
  const { start, input } = await newNamespace(pulsar);
  const { opened } = latch();
  const handled = new Set<unknown>();
  await start([handlerOf({ concurrency: 1, prefetch: 1 }, () => opened)]);
  await start([handlerOf({}, ({ payload }) => (handled.add(payload), success()))]);

  const deliverAt = new Date(Date.now() + 2_000);
  await Promise.all(range(520).map((n) => input.publish(n, { key: `customer-${n % 30}`, deliverAt })));

  // The busy worker runs one message, and may have prefetched another.
  await expect.poll(() => handled.size, WAIT).toBeGreaterThanOrEqual(518);
});
