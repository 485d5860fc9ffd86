// Dead letter operations on the embedded broker.
import {
  defineHandler,
  fatal,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  poison,
  retry,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import type { DeadLetterProgress } from 'pulsework/operations';
import { beforeEach, expect, it } from 'vitest';
import { DEAD_LETTER_CASES } from '../../support/fixtures/dead-letter-cases.js';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  const owner = embedded();
  broker = owner.broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

it.each(DEAD_LETTER_CASES)('dead letter operations on the embedded transport: %s', (_, run) => run(world));

it.each([
  [{ fingerprint: 'odd', limit: 2 }, [1, 3]],
  [{ key: 'k4' }, [4]],
  [{ cause: 'undecodable' }, []],
  [{ since: new Date(2_000), until: new Date(4_000) }, [1, 2]],
  [{ ids: [] }, []],
])('dead letters are filtered by %j', async (query, expected) => {
  await world.store(6);

  expect(numbersOf(await listAll(world.letters(), query))).toEqual(expected);
});

it.each([
  [{ fingerprnt: 'odd' }, 'fingerprnt'],
  [{ handler: 'chrage' }, 'the handlers are charge'],
  [{ topic: 'missing', subscription: 's' }, 'does not exist'],
  [{ since: new Date(Number.NaN) }, 'valid Date'],
  [{ payload: {} }, 'exactly one id'],
  [{ ratePerSecond: 0 }, 'positive number'],
])('a redrive rejects the invalid options %j and creates no topic', async (options, problem) => {
  await expect(world.letters().redrive(options as object)).rejects.toThrow(problem);
  expect(broker.topics()).toEqual([]);
});

it('grouping covers the dead letters of all partitions and reports progress', async () => {
  broker.createPartitionedTopic(world.queue, 3);
  await world.store(9);
  const reports: DeadLetterProgress[] = [];

  const { groups } = await world.letters().groups({ onProgress: (progress) => reports.push(progress) });

  expect(groups).toMatchObject([
    { fingerprint: 'even', count: 5, firstFailedAtMs: 1_000, lastFailedAtMs: 9_000 },
    { fingerprint: 'odd', count: 4 },
  ]);
  expect(reports.at(-1)).toMatchObject({ total: 9, scanned: 9 });
});

it('a dry-run redrive changes nothing, and a purge limited to its snapshot does not delete dead letters that arrived later', async () => {
  await world.store(3);
  const letters = world.letters([world.handler({ retryTopic: true })]);

  const { selected, snapshot } = await letters.redrive({ dryRun: true });
  await world.store(2);

  expect([selected, broker.topics()]).toEqual([3, [world.queue]]);
  expect(await letters.purge({ all: true, snapshot })).toMatchObject({ completed: 3 });
  expect(await listAll(letters)).toHaveLength(2);
});

it('a redrive restarts a dead letter at attempt 1 and preserves its trace id', async () => {
  const traceId = 'ab'.repeat(16);
  const trace = { 'pulsework-origin-traceparent': `00-${traceId}-${'cd'.repeat(8)}-01` };
  await world.store(1, { properties: { 'pulsework-attempt': '3', RECONSUMETIMES: '3', ...trace } });
  const letters = world.letters([world.handler({ redelivery: { maxDeliveries: 3, backoff: fixedBackoff(1) } })]);
  world.outcome = () => retry('down');

  await letters.redrive();
  await letters.redrive({ maxDeliveries: 1 });

  expect(world.runs.map(({ attempt }) => attempt)).toEqual([1, 2, 3, 1]);
  expect(world.runs[0]?.properties).toEqual({
    ...trace,
    'pulsework-first-publish-time': expect.stringMatching(/^\d{13}$/),
    'pulsework-publish-time-estimated': 'true',
    'pulsework-redrives': '1',
  });
  expect(await listAll(letters)).toMatchObject([{ traceId, cause: 'redeliveries-exhausted' }]);
});

it('a redrive reruns an idempotent handler that dead-lettered the message, once per idempotency key', async () => {
  const guard = idempotent({ scope: 'once', store: memoryIdempotencyStore(), ttlMs: 600_000, key: () => 'same' });
  const handlers = [world.handler({ idempotent: guard, concurrency: 1 })];
  await world.fail(handlers, 2);
  const letters = world.letters(handlers);
  world.outcome = () => (world.runs.length === 1 ? poison('not yet') : success());

  expect(await letters.redrive()).toMatchObject({ failed: 2 });
  expect(await letters.redrive()).toMatchObject({ completed: 2 });
  expect(world.runs).toHaveLength(2);
});

it.each([
  { transactional: false },
  { transactional: true },
  { transactional: true, type: 'failover', ordering: 'partition' },
] as const)('a redrive publishes the messages that the handler returns (%j)', async (options) => {
  await world.store(3);
  const invoices = topic('invoices');
  world.outcome = ({ payload }) => success(invoices.message(payload));
  const letters = world.letters([world.handler(options)]);

  expect(await letters.redrive({ allowReordering: 'ordering' in options })).toMatchObject({ completed: 3 });

  expect(broker.stats('invoices').messagesIn).toBe(3);
  expect(await listAll(letters)).toEqual([]);
});

it("a redrive runs a renamed class handler through its resolver, and calls a plugin's onSettled but not onStart", async () => {
  const events: unknown[] = [];
  @Handler({ subscription: 'billing' })
  class Billing {
    bank = '';
    @Subscribe('orders')
    charge({ key }: Delivery): Outcome {
      events.push([this.bank, key]);
      return success();
    }
  }
  const resolve = {
    resolve: () => Object.assign(new Billing(), { bank: 'b' }),
    close: () => void events.push('closed'),
  };
  const plugins = [
    { name: 'server', onStart: () => void events.push('listening') },
    { name: 'audit', onSettled: () => void events.push('settled') },
  ];
  await world.store(1);

  await world.letters([Billing], { resolve, plugins }).redrive();

  expect(events).toEqual([['b', 'k0'], 'settled']);
});

it('a redrive runs a batch handler that subscribes by pattern', async () => {
  await world.store(4);
  const seen: number[] = [];
  const handler = defineHandler({
    name: 'charge',
    source: { pattern: /ord.+/ },
    subscription: 'billing',
    batch: { maxMessages: 3, maxWaitMs: 5 },
    handle: (deliveries) => {
      seen.push(...numbersOf(deliveries));
      return success();
    },
  });

  await world.letters([handler]).redrive();

  expect(seen).toEqual([0, 1, 2, 3]);
});

it('each message on a dead letter topic that handlers share is counted and redriven once', async () => {
  const deadLetterTopic = 'failed';
  const handlers = [
    world.handler({ deadLetterTopic }),
    world.handler({ name: 'ship', subscription: 'shipping', deadLetterTopic }),
  ];
  await world.fail(handlers, 2);
  const letters = world.letters(handlers);
  expect(await listAll(letters)).toHaveLength(4);

  await letters.redrive({ handler: 'ship' });

  expect(world.runs.map(({ handler }) => handler)).toEqual(['ship', 'ship']);
  expect((await listAll(letters)).map(({ handler }) => handler)).toEqual(['charge', 'charge']);
});

it.each([
  [{ 'pulsework-subscription': 'other' }, undefined, 'no configured handler'],
  [{ 'pulsework-entry': '{}' }, undefined, 'raw entry'],
  [{}, 'retry-topic', 'has no retry topic'],
  [{}, 'source', 'does not exist'],
] as const)(
  'a redrive skips a dead letter that it cannot route, and leaves it on the topic (properties %j, via %s)',
  async (properties, via, reason) => {
    await world.store(1, { properties });

    const result = await world.letters().redrive({ via });

    expect(result).toMatchObject({ completed: 0, skipped: 1, problems: [{ reason: expect.stringContaining(reason) }] });
    expect(await listAll(world.letters())).toHaveLength(1);
  },
);

it.each([false, 'retries'])(
  "a redrive skips another deployment's dead letters with retryTopic: %s",
  async (retryTopic) => {
    await world.store(1);
    const handler = world.handler({ deadLetterTopic: world.queue, retryTopic });

    const result = await world
      .letters([handler], { namespace: 'acme/staging', topics: (name) => (name === world.source ? 'orders' : name) })
      .redrive();

    expect(result).toMatchObject({ completed: 0, skipped: 1 });
  },
);

it('a redrive to a terminated source topic fails with TOPIC_TERMINATED and keeps the dead letters', async () => {
  await world.store(3);
  broker.createSubscription('orders', 'billing');
  broker.terminate('orders');

  await expect(world.letters().redrive({ via: 'source' })).rejects.toMatchObject({ code: 'TOPIC_TERMINATED' });

  expect(await listAll(world.letters())).toHaveLength(3);
});

it('a redrive fails with HANDLER_REQUESTED_STOP and deletes no dead letter if the handler returns fatal()', async () => {
  await world.store(40);
  world.outcome = () => fatal(new Error('wrong database'));

  await expect(world.letters().redrive()).rejects.toMatchObject({ code: 'HANDLER_REQUESTED_STOP' });

  expect(await listAll(world.letters())).toHaveLength(40);
});

it('an aborted redrive does not delete a dead letter that is waiting for a retry', async () => {
  await world.store(3);
  const stop = new AbortController();
  world.outcome = ({ key }) => (key === 'k1' ? retry('down') : success());
  const redrive = world.letters().redrive({ signal: stop.signal });
  await until(() => world.runs.length >= 3);

  stop.abort();

  expect(await redrive).toMatchObject({ interrupted: true, completed: 2 });
  expect(numbersOf(await listAll(world.letters()))).toEqual([1]);
  await expect(world.letters().groups({ signal: stop.signal })).rejects.toBe(stop.signal.reason);
});

it('a redrive does not exceed its rate limit', async () => {
  await world.store(6);
  const startMs = performance.now();

  await world.letters().redrive({ ratePerSecond: 50 });

  expect(performance.now() - startMs).toBeGreaterThan(95);
  expect(world.runs).toHaveLength(6);
});

it('each dead letter is handled exactly once despite a topic unload during one redrive and two concurrent redrives after it', async () => {
  await world.store(100);
  world.outcome = ({ key }) => {
    if (key === 'k30') broker.unload(world.queue);
    return success();
  };
  await world.letters().redrive({ limit: 60 });

  await Promise.all([world.letters().redrive(), world.letters().redrive()]);

  expect(numbersOf(world.runs)).toEqual([...Array(100).keys()]);
});
