// The recipes for batches, publish hooks and ordered transactions on three workers.
import {
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  retry,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Plugin,
} from 'pulsework';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { distinct, reader } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const changes = topic<string>('changes');
const results = topic<string>('results');
const ACCOUNTS = ['ann', 'bob', 'eve'];
const CHANGES = ids('change', 4).flatMap((id) => ACCOUNTS.map((account) => `${account}/${id}`));
const EVENTS: typeof HANDLER_EVENTS = [
  ...HANDLER_EVENTS,
  ['scaling up and down', (fleet) => fleet.scale(5).then(() => fleet.scale(1))],
];
const common = { name: 'apply', subscription: 'ledger', source: changes };
const batch = { maxMessages: 4, maxWaitMs: 200 };

const accountOf = (change: string) => change.slice(0, change.indexOf('/'));
const byAccount = (list: readonly string[]) => ACCOUNTS.map((account) => list.filter((c) => accountOf(c) === account));
const forward = ({ key, payload }: Delivery<string>) => success(results.message(payload, { key }));

/** Returns the results that a consumer sees if the event happens while the changes are in flight. */
async function resultsThrough(fleet: TestFleet, event: (fleet: TestFleet) => Promise<unknown>) {
  const read: string[] = [];
  fleet.broker.createSubscription('results', 'reader');
  await fleet.advanceBy(seconds(2));
  // The event finds outputs and transactions unconfirmed.
  const faults = fleet.broker.inject({ topics: ['changes'], slowAcknowledge: { ms: seconds(2) } });
  for (const change of CHANGES) await fleet.publish(changes, change, { key: accountOf(change) });
  await fleet.advanceBy(1_500);
  await event(fleet);
  faults.end();
  await fleet.advanceBy(minutes(3));
  await fleet.startService(reader(results, read));
  await fleet.advanceBy(seconds(1));
  expect(fleet.deadLetters(changes)).toEqual([]);
  return read;
}

describe('one summary per batch', () => {
  const summarising =
    (options: HandlerOptions) =>
    ({ sleep }: FleetProcess) => ({
      handlers: [
        defineHandler({
          ...common,
          ...options,
          batch,
          async handle(deliveries) {
            await sleep(seconds(1));
            const summary = results.message(deliveries.map(({ payload }) => payload).join(' '));
            return outcomeOfEach(deliveries, (_, index) => (index === 0 ? success(summary) : success()));
          },
        }),
      ],
    });
  const counted = (summaries: readonly string[]) => summaries.flatMap((summary) => summary.split(' ')).sort();

  it.each(EVENTS)('counts each input exactly once with transactions through %s', async (_, event) => {
    const fleet = await startFleet(summarising({ transactional: true }));
    expect(counted(await resultsThrough(fleet, event))).toEqual(CHANGES.toSorted());
  });

  it.each(EVENTS)('counts each input once in its distinct summaries with idempotent through %s', async (_, event) => {
    const once = idempotent({
      key: ({ originId }) => originId,
      scope: 'once',
      store: memoryIdempotencyStore(),
      ttlMs: days(1),
    });
    const fleet = await startFleet(summarising({ idempotent: once }));
    expect(counted(distinct(await resultsThrough(fleet, event)))).toEqual(CHANGES.toSorted());
  });
});

it.each(EVENTS)('ordered batches keep each key in order through a retry, a slow hook and %s', async (_, event) => {
  const failOnce = new Set(['bob/change-002']);
  let uploads = 0;
  const fleet = await startFleet(({ sleep }) => ({
    plugins: [
      { name: 'upload', aroundPublish: (request, next) => sleep(++uploads % 2 ? 300 : 10).then(() => next(request)) },
    ],
    handlers: [
      defineHandler({
        ...common,
        type: 'key-shared',
        ordering: 'key',
        orderedNegativeAck: 'disabled',
        batch: { ...batch, maxMessagesPerKey: 3 },
        async handle(deliveries) {
          await sleep(seconds(1));
          const failed = deliveries.findIndex(({ payload }) => failOnce.delete(payload));
          return outcomeOfEach(deliveries, (delivery, index) =>
            failed >= 0 && index >= failed ? retry() : forward(delivery),
          );
        },
      }),
    ],
  }));
  expect(byAccount([...new Set(await resultsThrough(fleet, event))])).toEqual(byAccount(CHANGES));
});

describe('transactions with partition ordering', () => {
  const forwarding =
    (isBatched: boolean) =>
    ({ sleep }: FleetProcess) => {
      const options = { ...common, type: 'failover', ordering: 'partition', transactional: true } as const;
      const handler = isBatched
        ? defineHandler({
            ...options,
            batch: { ...batch, maxMessagesPerKey: 4 },
            handle: (deliveries) => sleep(500).then(() => outcomeOfEach(deliveries, forward)),
          })
        : defineHandler({ ...options, handle: (delivery) => sleep(500).then(() => forward(delivery)) });
      return { partitions: { changes: 3 }, handlers: [handler] };
    };

  it.each<(typeof EVENTS)[number]>([
    ...EVENTS,
    ['a deploy that adds batches', (fleet) => fleet.deploy(forwarding(true))],
    [
      'the crash of two new workers',
      async (fleet) => {
        await fleet.scale(5);
        await fleet.advanceBy(seconds(4));
        for (const worker of fleet.workers.slice(3)) worker.crash();
      },
    ],
  ])('show each result once and in order through %s', async (_, event) => {
    const fleet = await startFleet(forwarding(false));
    expect(byAccount(await resultsThrough(fleet, event))).toEqual(byAccount(CHANGES));
  });
});

describe('a publish hook whose store is away for five minutes', () => {
  class StoreDown extends Error {}
  let isDown = false;
  const plugins: Plugin[] = [
    { name: 'upload', aroundPublish: (request, next) => (isDown ? Promise.reject(new StoreDown()) : next(request)) },
  ];
  async function outageWithRestart(fleet: TestFleet) {
    isDown = true;
    await fleet.advanceBy(minutes(2));
    await fleet.restart();
    await fleet.advanceBy(minutes(3));
    isDown = false;
  }

  it('uses no attempts of a batch handler with an outage rule', async () => {
    const fleet = await startFleet(({ sleep }) => ({
      plugins,
      handlers: [
        defineHandler({
          ...common,
          batch,
          outage: [{ dependency: 'store', errors: [StoreDown] }],
          redelivery: { maxDeliveries: 2 },
          handle: (deliveries) => sleep(seconds(2)).then(() => outcomeOfEach(deliveries, forward)),
        }),
      ],
    }));
    expect((await resultsThrough(fleet, outageWithRestart)).sort()).toEqual(CHANGES.toSorted());
  });

  it('rejects no outbox message, and keeps each key in order', async () => {
    const outbox = memoryOutbox();
    const fleet = await startFleet({ outbox, plugins });
    for (const [index, change] of CHANGES.entries()) {
      fleet.clock.setTimer(seconds(20 * index), () => {
        const tx = outbox.begin();
        outbox.add(tx, results.message(change, { key: accountOf(change) }));
        tx.commit();
      });
    }
    await fleet.advanceBy(seconds(21));
    await outageWithRestart(fleet);
    await fleet.advanceBy(minutes(1));

    expect(await outbox.refused()).toEqual([]);
    expect(byAccount(fleet.published(results).map(({ payload }) => String(payload)))).toEqual(byAccount(CHANGES));
  });
});

it('a hanging dependency does not multiply the batches in flight, and gets large batches once it answers', async () => {
  const READINGS = ids('reading', 64);
  const written: string[][] = [];
  let isHanging = true;
  let openBatches = 0;
  let mostOpenBatches = 0;
  const release = ({ sleep }: FleetProcess) => ({
    status: false as const,
    handlers: [
      defineHandler({
        ...common,
        batch: { maxMessages: READINGS.length },
        timeoutMs: seconds(10),
        async handle(deliveries) {
          // The messages that have failed alone are retried on their own schedule.
          const count = deliveries.length > 1 ? 1 : 0;
          mostOpenBatches = Math.max(mostOpenBatches, (openBatches += count));
          await sleep(isHanging ? days(1) : 100, deliveries[0]!.signal).finally(() => (openBatches -= count));
          written.push(deliveries.map(({ payload }) => payload));
          return success();
        },
      }),
    ],
  });
  const fleet = await startFleet(release, { workers: 1 });
  for (const reading of READINGS) await fleet.publish(changes, reading);
  await fleet.advanceBy(minutes(5));
  isHanging = false;
  await fleet.advanceBy(minutes(5));

  expect(written.flat().sort()).toEqual(READINGS);
  expect(Math.max(...written.map(({ length }) => length))).toBeGreaterThan(READINGS.length / 4);
  expect(mostOpenBatches).toBeLessThan(8);
});

it.each([
  ['fast', 0],
  ['slow', seconds(1)],
])("the guide's batch that stops at a failure dead-letters only the bad price, with %s writes", async (_, writeMs) => {
  const prices = topic<{ sku: string; cents: number }>('prices');
  const written: string[] = [];
  const fleet = await startFleet(({ sleep }) => {
    const writePrice = async ({ sku, cents }: { sku: string; cents: number }) => {
      await sleep(writeMs);
      if (cents < 0) throw new Error('a price cannot be negative');
      written.push(`${sku} ${cents}`);
    };
    const { Catalog } = loadRecipe('batches', 'catalog.ts', { writePrice }) as { Catalog: new () => object };
    return { handlers: [Catalog] };
  });
  const skus = ids('sku', 12);
  await fleet.publish(prices, { sku: 'sku-001', cents: -1 }, { key: 'sku-001' });
  // The producer sends each new price twice.
  for (const cents of [1, 2, 2]) for (const sku of skus) await fleet.publish(prices, { sku, cents }, { key: sku });
  await fleet.advanceBy(minutes(15));

  expect(fleet.deadLetters(prices).map(({ payload }) => payload)).toEqual([{ sku: 'sku-001', cents: -1 }]);
  for (const sku of skus) {
    expect(written.filter((line) => line.startsWith(sku))).toEqual([`${sku} 1`, `${sku} 2`, `${sku} 2`]);
  }
});
