// Workers on a real broker with batches from the Java client: retries, graceful shutdown and operator actions.
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Runtime,
  defineHandler,
  hours,
  poison,
  retryAfter,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Transport,
} from 'pulsework';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { describe, expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test as addonTest } from '../../support/pulsar-client/addon-test.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import type { PulsarPeer } from '../../support/servers/real-pulsar/pulsar-peer.js';

const PATIENT = { timeout: 60_000 };
const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, n) => first + n);

/** The backlog shrinks before the receipts arrive. A message without its receipt is acknowledged again, not rerun. */
const receiptsArrived = (worker: Runtime) =>
  expect.poll(() => worker.health(), PATIENT).toMatchObject([{ running: 0, pendingSettlements: 0 }]);

async function newJobs({ serviceUrl, admin }: SharedPulsar, name: string, java: PulsarPeer, connect: () => Transport) {
  const runs: number[] = [];
  await admin.createTopic(name);
  await admin.createSubscription(name, 'keeper');
  const backlog = async () => (await admin.stats(name)).subscriptions['s']?.msgBacklog;
  return {
    runs,
    backlog,
    sortedRuns: () => [...runs].sort((a, b) => a - b),
    distinctRuns: () => new Set(runs).size,
    emptied: () => expect.poll(backlog, PATIENT).toBe(0),
    unload: () => admin.unload(name),
    operate: (method: 'POST' | 'DELETE', action: string) =>
      admin.call(method, `/${name.replace('://', '/')}/subscription/s${action}`),
    publish: (values: readonly number[], batchSize: number) =>
      java.produce(
        serviceUrl,
        name,
        values.map((n) => ({ value: String(n) })),
        { batching: 'on', batchSize },
      ),
    start: async (
      outcomeOf: (delivery: Delivery) => Outcome | Promise<Outcome> = () => success(),
      options: HandlerOptions = {},
    ) => {
      const handle = (delivery: Delivery) => {
        runs.push(delivery.payload as number);
        return outcomeOf(delivery);
      };
      const handler = defineHandler({ ...options, name: 'jobs', source: topic(name), subscription: 's', handle });
      return closedAfterTest(await Runtime.start({ transport: connect(), handlers: [handler], logger: SILENT }));
    },
  };
}

interface Fixtures {
  readonly jobs: Awaited<ReturnType<typeof newJobs>>;
}

const onWire = addonTest.extend<Fixtures>({
  jobs: async ({ pulsar, java }, use) =>
    use(await newJobs(pulsar, pulsar.newTopic(), java, () => wire({ serviceUrl: pulsar.serviceUrl }))),
});
const onAddon = addonTest.extend<Fixtures>({
  jobs: async ({ pulsar, java, module }, use) =>
    use(
      await newJobs(pulsar, pulsar.newTopic(), java, () => pulsarTransport({ serviceUrl: pulsar.serviceUrl, module })),
    ),
});

describe.each([
  { transport: 'wire', test: onWire },
  { transport: 'pulsar-client', test: onAddon },
])('batches from a Java producer, consumed through the $transport transport', ({ test }) => {
  test('a failing message runs maxDeliveries times across four workers, and the rest of its batch runs once', async ({
    jobs,
  }) => {
    const outcomeOf = ({ payload }: Delivery) =>
      payload === 4 ? retryAfter(50) : payload === 5 ? poison('bad') : success();
    await Promise.all(range(4).map(() => jobs.start(outcomeOf, { redelivery: { maxDeliveries: 3 } })));
    await jobs.publish(range(100), 100);
    await jobs.emptied();
    expect(jobs.sortedRuns()).toEqual([...range(5), 4, 4, ...range(95, 5)]);
  });

  test.for([200, 400])(
    'finished messages are not handled again when a worker shuts down right after one message asks for a retry (%i messages)',
    async (count, { jobs }) => {
      const first: Runtime = await jobs.start(async ({ payload, attempt }) => {
        if (payload === 40 && attempt === 1) {
          setImmediate(() => void first.drain({ deadlineMs: 60_000 }));
          return retryAfter(300);
        }
        await sleep(5);
        return success();
      });
      await jobs.publish(range(count), 200);
      await first.closed;
      await jobs.start();
      await jobs.emptied();
      expect(jobs.sortedRuns()).toEqual([...range(41), ...range(count - 40, 40)]);
    },
  );

  test.for([1, 10])('a cursor reset redelivers every message with batches of %i', async (batchSize, { jobs }) => {
    const worker = await jobs.start();
    await jobs.publish(range(30), batchSize);
    await jobs.emptied();
    await receiptsArrived(worker);
    jobs.runs.length = 0;
    await jobs.operate('POST', '/resetcursor/1');
    await expect.poll(jobs.distinctRuns, PATIENT).toBe(30);
  });

  test('a cursor reset redelivers the already handled messages of a batch in which one message waits for a retry', async ({
    jobs,
  }) => {
    const worker = await jobs.start(({ payload }) => (payload === 9 ? retryAfter(hours(1)) : success()));
    await jobs.publish(range(10), 10);
    await expect.poll(() => worker.health(), PATIENT).toMatchObject([{ kept: 1, running: 0, pendingSettlements: 0 }]);
    // The official client sends acknowledgements in the background, in order.
    await jobs.publish([10], 1);
    await expect.poll(jobs.backlog, PATIENT).toBe(1);
    await receiptsArrived(worker);
    jobs.runs.length = 0;
    await jobs.operate('POST', '/resetcursor/1');
    await expect.poll(() => jobs.runs, PATIENT).toEqual(expect.arrayContaining(range(9)));
  });

  test('a deleted subscription is recreated and receives the retained messages', async ({ jobs }) => {
    const worker = await jobs.start(undefined, { initialPosition: 'earliest' });
    await jobs.publish(range(20), 10);
    await jobs.emptied();
    await receiptsArrived(worker);
    jobs.runs.length = 0;
    await jobs.operate('DELETE', '?force=true');
    await expect.poll(jobs.distinctRuns, PATIENT).toBe(20);
  });
});

onWire('clearing the backlog and unloading the topic discards in-memory retries', async ({ jobs }) => {
  const worker = await jobs.start(() => retryAfter(hours(1)));
  await jobs.publish(range(10), 10);
  await expect.poll(() => worker.health(), PATIENT).toMatchObject([{ kept: 10 }]);
  await jobs.operate('POST', '/skip_all');
  await jobs.unload();
  await expect.poll(() => worker.health(), PATIENT).toMatchObject([{ kept: 0 }]);
  await jobs.emptied();
});
