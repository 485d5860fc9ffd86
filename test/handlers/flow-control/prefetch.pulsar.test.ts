// On a real broker, a busy or paused worker leaves messages to other workers, without duplicates or extra attempts.
import { randomUUID } from 'node:crypto';
import { expect, onTestFinished } from 'vitest';
import { Runtime, defineHandler, success, topic, type HandlerOptions } from '../../../src/index.js';
import { WireClient, wire } from '../../../src/wire.js';
import { problemLog } from '../../support/problem-log.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const WAIT = { timeout: 60_000, interval: 100 };
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);

async function setUp({ serviceUrl, admin }: SharedPulsar, partitions: number) {
  const name = `persistent://public/default/prefetch-${randomUUID()}`;
  await admin.createPartitionedTopic(name, partitions);
  const client = new WireClient({ serviceUrl });
  onTestFinished(() => client.close());
  const publisher = await client.publisher(name, { batching: false });
  const attempts = new Set<number>();
  const publish = (count: number) =>
    Promise.all(range(count).map((n) => publisher.publish({ payload: Buffer.from(String(n)), properties: {} })));

  async function startWorker(options: Pick<HandlerOptions, 'concurrency' | 'prefetch'>, isBusy: boolean) {
    const jobs: number[] = [];
    let release = (): void => undefined;
    const gate = isBusy ? new Promise<void>((resolve) => (release = resolve)) : undefined;
    const handler = defineHandler({
      ...{ name: 'worker', source: topic<number>(name), subscription: 's', ...options },
      handle: async ({ payload, attempt }) => {
        jobs.push(payload);
        attempts.add(attempt);
        await gate;
        return success();
      },
    });
    const { logger } = problemLog();
    const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [handler], logger });
    onTestFinished(async () => {
      release();
      await runtime.drain();
    });
    return { jobs, release };
  }
  return { name, client, publish, startWorker, attempts };
}

test.for([
  { partitions: 8, options: { concurrency: 1, prefetch: 1 }, held: 2 },
  { partitions: 8, options: { concurrency: 1 }, held: 2 },
  { partitions: 1, options: {}, held: 32 },
])(
  'a busy worker with $options on $partitions partitions takes at most $held messages and leaves the rest to an idle worker',
  async (row, { pulsar }) => {
    const { publish, startWorker, attempts } = await setUp(pulsar, row.partitions);
    const busy = await startWorker(row.options, true);
    await publish(80);
    const idle = await startWorker({}, false);
    await expect.poll(() => idle.jobs.length, WAIT).toBeGreaterThanOrEqual(80 - row.held);

    busy.release();
    await expect.poll(() => [...busy.jobs, ...idle.jobs].sort((a, b) => a - b), WAIT).toEqual(range(80));
    expect([...attempts]).toEqual([1]);
  },
);

test('a lone worker that returned prefetched messages to the broker later handles each once, as attempt 1', async ({
  pulsar,
}) => {
  const { name, publish, startWorker, attempts } = await setUp(pulsar, 4);
  const worker = await startWorker({ concurrency: 1, prefetch: 1 }, true);
  await publish(20);
  const held = async (): Promise<number> => {
    const stats = await Promise.all(range(4).map((n) => pulsar.admin.stats(`${name}-partition-${n}`)));
    return stats.reduce((sum, { subscriptions }) => sum + subscriptions['s']!.unackedMessages, 0);
  };
  await expect.poll(held, WAIT).toBe(2);

  worker.release();
  await expect.poll(() => worker.jobs.toSorted((a, b) => a - b), WAIT).toEqual(range(20));
  expect([...attempts]).toEqual([1]);
});

test('a paused consumer returns the messages that adaptivePrefetch buffered, and another consumer receives them', async ({
  pulsar,
}) => {
  const { name, client, publish, startWorker, attempts } = await setUp(pulsar, 1);
  const consumer = await client.subscribe({ topics: [name], subscription: 's', prefetch: 4, adaptivePrefetch: true });
  await publish(1_000);
  const { signal } = new AbortController();
  const ids = [];
  while (ids.length < 500) ids.push((await consumer.receive(signal))!.id);
  consumer.pause();
  await consumer.acknowledge(ids);

  const other = await startWorker({}, false);
  await expect.poll(() => other.jobs.length, WAIT).toBeGreaterThanOrEqual(496);
  expect([...attempts]).toEqual([1]);
});
