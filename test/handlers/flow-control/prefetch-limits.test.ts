// A worker holds only the messages that it will start soon, and a batch handler's memory is bounded in bytes.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import {
  bytesCodec,
  defineHandler,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerOptions,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

interface Run {
  readonly worker: string;
  readonly job: number;
  readonly attempt: number;
}

const jobs = topic<{ job: number; ms: number; fails?: boolean }>('jobs');
let world: World;
let runs: Run[];
beforeEach(() => {
  world = new World();
  runs = [];
});
afterEach(() => world.end());

function startWorker(worker: string, options: HandlerOptions = {}) {
  const handler = defineHandler({
    name: 'h',
    source: jobs,
    subscription: 's',
    concurrency: 2,
    ...options,
    handle: async ({ payload: { job, ms, fails }, attempt }) => {
      runs.push({ worker, job, attempt });
      await sleep(world.clock, ms);
      return fails === true && attempt === 1 ? retryAfter(seconds(20)) : success();
    },
  });
  return world.start({ handlers: [handler] });
}

async function publishJobs(first: number, count: number, ms: number): Promise<void> {
  for (let job = first; job < first + count; job++) await world.publish('jobs', { job, ms });
}

const jobsOf = (name: string): number[] => runs.filter(({ worker }) => worker === name).map(({ job }) => job);

describe.each<HandlerOptions>([{}, { retryTopic: true }])('with the handler options %j', (options) => {
  it('a worker whose jobs become slow returns prefetched messages to the broker, and another worker runs them as attempt 1', async () => {
    await startWorker('a', options);
    await publishJobs(100, 10, 0);
    await world.clock.advanceBy(100);
    runs = [];
    await publishJobs(0, 4, seconds(30));
    await world.clock.advanceBy(100);
    await startWorker('b', options);
    await world.clock.advanceBy(seconds(7));
    expect([jobsOf('a'), jobsOf('b')]).toEqual([
      [0, 1],
      [2, 3],
    ]);
    expect(runs.map(({ attempt }) => attempt)).toEqual([1, 1, 1, 1]);
  });

  it('new messages go to another worker while a worker that is shutting down finishes a long job', async () => {
    const leaving = await startWorker('a', options);
    await publishJobs(0, 1, seconds(20));
    await world.clock.advanceBy(100);
    await startWorker('b', options);
    void leaving.drain();
    await publishJobs(1, 10, 0);
    await world.clock.advanceBy(seconds(2));
    expect([jobsOf('a'), jobsOf('b').length]).toEqual([[0], 10]);
    await world.clock.advanceBy(seconds(20));
    expect(runs).toHaveLength(11);
  });
});

it('a slow worker requests messages only for its free slots', async () => {
  await startWorker('a');
  await publishJobs(0, 10, seconds(3));
  await world.clock.advanceBy(seconds(4));
  expect(world.broker.stats('jobs').subscriptions.get('s')?.unacked).toBe(2);
});

it('a slow worker keeps its prefetched messages if the prefetch option is set explicitly', async () => {
  await startWorker('a', { prefetch: 4 });
  await publishJobs(0, 10, seconds(30));
  await world.clock.advanceBy(seconds(20));
  expect(world.broker.stats('jobs').subscriptions.get('s')?.unacked).toBe(6);
});

it('a paused worker returns new messages to the broker at once, and a pending retry keeps its attempt count', async () => {
  const paused = await startWorker('a');
  await world.publish('jobs', { job: 0, ms: 0, fails: true });
  await world.clock.advanceBy(100);
  paused.subscription('s', 'jobs').pause();
  await publishJobs(1, 5, 0);
  await startWorker('b');
  await world.clock.advanceBy(seconds(3));
  expect(jobsOf('b').toSorted()).toEqual([1, 2, 3, 4, 5]);
  await world.clock.advanceBy(seconds(20));
  expect(runs.at(-1)).toEqual({ worker: 'b', job: 0, attempt: 2 });
});

it('a slow worker finishes the producer batch that it started, and another worker gets the next batch', async () => {
  const batch = (first: number) => [0, 1, 2].map((offset) => ({ job: first + offset, ms: seconds(10) }));
  await startWorker('a');
  await publishJobs(100, 10, 0);
  await world.clock.advanceBy(100);
  runs = [];
  for (const first of [0, 3]) await world.publishBatch('jobs', batch(first));
  await world.clock.advanceBy(100);
  await startWorker('b');
  await world.clock.advanceBy(seconds(30));
  expect([jobsOf('a'), jobsOf('b')]).toEqual([
    [0, 1, 2],
    [3, 4, 5],
  ]);
});

it('key order is kept when a second worker takes over messages from a slow Key_Shared worker', async () => {
  const ordered = { type: 'key-shared', ordering: 'key' } as const;
  // The names decide which keys a worker gets. With random names, the second worker sometimes gets none.
  await startWorker('a', { ...ordered, consumer: { consumerName: 'a' } });
  for (let job = 0; job < 40; job++) {
    await world.publish('jobs', { job, ms: job < 8 ? 0 : seconds(8) }, { key: `k${job % 8}` });
  }
  await world.clock.advanceBy(100);
  await startWorker('b', { ...ordered, consumer: { consumerName: 'b' } });
  await world.clock.advanceBy(minutes(3));
  const byKey = runs.map(({ job }) => job).toSorted((a, b) => (a % 8) - (b % 8));
  expect(byKey).toEqual(Array.from({ length: 40 }, (_, at) => Math.floor(at / 5) + 8 * (at % 5)));
  expect(jobsOf('b').length).toBeGreaterThan(0);
});

it('a Failover worker that is shutting down hands its idle partitions to the standby while a job still runs', async () => {
  world.broker.createPartitionedTopic('jobs', 4);
  const leaving = await startWorker('a', { type: 'failover' });
  await world.publish('jobs-partition-0', { job: 0, ms: seconds(20) });
  await world.clock.advanceBy(seconds(2));
  await startWorker('b', { type: 'failover', consumer: { priorityLevel: 1 } });
  void leaving.drain();
  for (const job of [1, 2, 3]) await world.publish(`jobs-partition-${job}`, { job, ms: 0 });
  await world.clock.advanceBy(seconds(4));
  expect([jobsOf('a'), jobsOf('b').toSorted()]).toEqual([[0], [1, 2, 3]]);
  await world.clock.advanceBy(seconds(20));
});

it("a batch handler's unacknowledged payloads stay within three times concurrency × maxBytes", async () => {
  const sizes: number[] = [];
  const handler = defineHandler({
    name: 'h',
    source: topic('jobs', { codec: bytesCodec }),
    subscription: 's',
    concurrency: 2,
    batch: { maxBytes: 10_000 },
    handle: async (deliveries) => {
      sizes.push(deliveries.length);
      await sleep(world.clock, seconds(10));
      return success();
    },
  });
  await world.start({ handlers: [handler] });
  for (let sent = 0; sent < 260; sent++) {
    await world.broker.publish('jobs', { payload: Buffer.alloc(1_000), properties: {} });
  }
  await world.clock.advanceBy(100);
  expect(world.broker.stats('jobs').subscriptions.get('s')?.unacked).toBeLessThanOrEqual(60);
  await world.clock.advanceBy(minutes(3));
  expect(sizes).toEqual(Array.from({ length: 26 }, () => 10));
});
