// A call of a batch handler is settled as a whole.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import {
  TransportError,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  success,
  topic,
  type Plugin,
} from '../../../src/index.js';
import { beforeEachSend } from '../../support/fakes/before-each-send.js';
import { BatchWorld, type Orders } from '../../support/fixtures/batch-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

class TransactionalWorld extends BatchWorld {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

let world: BatchWorld;
beforeEach(() => void (world = new TransactionalWorld()));
afterEach(() => world.end());

const out = topic('out', { payload: z.string().refine((text) => !text.includes('bad')) });
const forward = (orders: Orders) => outcomeOfEach(orders, ({ payload }) => success(out.message(payload, { key: 'k' })));
const summarise = (orders: Orders) =>
  outcomeOfEach(orders, (_, i) =>
    i > 0 ? success() : success(out.message(orders.map(({ payload }) => payload).join('+'))),
  );

function failingWhen(fails: (value: unknown) => boolean) {
  const error = new TransportError('CONNECTION_LOST', 'unavailable', { retriable: true });
  return {
    transport: beforeEachSend(embedded({ broker: world.broker }), (_, value) =>
      fails(value) ? Promise.reject(error) : undefined,
    ),
  };
}

async function output(): Promise<unknown[]> {
  await world.clock.advanceBy(minutes(2));
  return (await world.read('out')).map(payloadOf);
}

it.each([false, true])(
  'a summary that cannot be stored holds all its inputs and no others (transactional: %s)',
  async (transactional) => {
    const old = await world.startBatches(summarise, {
      transactional,
      concurrency: 2,
      runtime: failingWhen((value) => value === 'a+b+c'),
    });
    await world.publishAll('a b c d e f g h i');
    await world.clock.advanceBy(minutes(1));
    expect(old.health()).toMatchObject([{ kept: 3, running: 0 }]);
    await world.drain(old);
    await world.startBatches(summarise, { transactional });

    expect(await output()).toEqual(['d+e+f', 'g+h+i', 'a+b+c']);
  },
);

it.each([
  ['a summary', summarise],
  ['sorted outcomes', (orders: Orders) => forward(orders.toReversed())],
])('an invalid output in %s dead-letters only the input that caused it', async (_, handle) => {
  await world.startBatches(handle);
  await world.publishAll('a b bad');

  expect((await output()).join('+').split('+').toSorted()).toEqual(['a', 'b']);
  expect(await world.deadLetterPayloads()).toEqual(['bad']);
});

const once = () =>
  idempotent<string>({
    key: ({ payload }) => payload,
    scope: 'once',
    store: memoryIdempotencyStore(),
    ttlMs: minutes(60),
  }) as never;

it.each([
  ['is invalid', 'bad', {}],
  ['is invalid, in a transaction', 'bad', { transactional: true }],
  ['is invalid, with two slots', 'bad', { concurrency: 2 }],
  ['is rejected by the broker', 'huge', {}],
])('an idempotent summary that %s loses no input', async (_, culprit, options) => {
  const error = new TransportError('MESSAGE_TOO_LARGE', 'too large', { retriable: false });
  const transport = beforeEachSend(embedded({ broker: world.broker }), (name, value) =>
    name.endsWith('/out') && String(value).includes('huge') ? Promise.reject(error) : undefined,
  );
  await world.startBatches(summarise, { ...options, idempotent: once(), runtime: { transport } });
  await world.publishAll(`a b ${culprit}`);

  expect((await output()).join('+').split('+').toSorted()).toEqual(['a', 'b']);
  expect(await world.deadLetterPayloads()).toEqual([culprit]);
});

it('an idempotent summary is not repeated after a restart during an outage, or for duplicates', async () => {
  const options = { idempotent: once() };
  const old = await world.startBatches(summarise, { ...options, runtime: failingWhen((value) => value === 'a+b+c') });
  await world.publishAll('a b c d e f');
  await world.clock.advanceBy(minutes(1));
  await world.drain(old);
  await world.startBatches(summarise, options);
  await world.clock.advanceBy(minutes(1));
  await world.publishAll('b c e f');

  expect((await output()).toSorted()).toEqual(['a+b+c', 'd+e+f']);
  expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1 e#1 f#1']);
});

it('the output resumes from its first failure, without another call', async () => {
  let sends = 0;
  await world.startBatches(forward, { type: 'failover', runtime: failingWhen(() => ++sends > 1 && sends < 6) });
  await world.publishAll('a b c d');

  expect(await output()).toEqual(['a', 'b', 'c', 'd']);
  expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1']);
});

it('each half of a split batch gets fresh payloads that have passed the plugins once', async () => {
  const seen: string[] = [];
  const mark: Plugin = {
    name: 'mark',
    aroundHandler: ({ payload }, next) => ((payload as string[]).push('plugin'), next()),
  };
  const handler = defineHandler({
    name: 'h',
    source: topic<string[]>('lists'),
    subscription: 's',
    batch: {},
    handle(deliveries) {
      seen.push(...deliveries.map(({ payload }) => payload.splice(0).join()));
      if (deliveries.length > 1) throw new Error('deadlock');
      return success();
    },
  });
  await world.start({ handlers: [handler], plugins: [mark] });
  for (const name of ['a', 'b']) await world.publish('lists', [name]);
  await world.clock.advanceBy(minutes(1));

  expect(seen).toEqual(['a,plugin', 'b,plugin', 'a,plugin', 'b,plugin']);
});

it('a plugin whose lock goes to a later message first neither stops nor reorders a batch', async () => {
  let lock: Promise<unknown> = Promise.resolve();
  const aroundHandler: Plugin['aroundHandler'] = async ({ payload }, next) => {
    await world.wait(payload === 'a' ? 20 : 1);
    const outcome = lock.then(next);
    lock = outcome.catch(() => undefined);
    return outcome;
  };
  await world.startBatches(forward, { type: 'failover', plugins: [{ name: 'lock', aroundHandler }] });
  await world.publishAll('a b c d');

  expect(await output()).toEqual(['a', 'b', 'c', 'd']);
});

it('a transaction keeps the order of a key whose messages use different producers', async () => {
  const compressed = topic('out', { producer: { compression: 'zlib' } });
  const messages = [out, compressed, out].map((target, i) => target.message(`${i}`, { key: 'k' }));
  await world.startBatches((all) => outcomeOfEach(all, () => success(...messages)), { transactional: true });
  await world.publishAll('a');

  expect(await output()).toEqual(['0', '1', '2']);
});

it.each([
  { transactional: { group: false }, hints: [{ level: 'info' }] },
  { transactional: true, hints: [] },
])(
  'a backlog suggests groups once, and only to a handler without them: $transactional',
  async ({ transactional, hints }) => {
    for (let n = 0; n < 450; n++) await world.publish('jobs', n);
    await world.clock.advanceBy(minutes(1));
    await world.start({
      handlers: [
        defineHandler({
          name: 'h',
          source: 'jobs',
          subscription: 's',
          type: 'key-shared',
          ordering: 'none',
          transactional,
          handle: () => success(out.message('a')),
        }),
      ],
    });
    await world.clock.advanceBy(minutes(1));

    expect(world.log.filter(({ message }) => message.includes('has a backlog'))).toMatchObject(hints);
  },
);
