// With `readCompacted`, the newest value of a key runs last, and the cursor gets past every settled message.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import {
  defineHandler,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const out = topic('out');
const ordered = { ordering: 'key', concurrency: 4 } as const;
let world: World;
let applied: unknown[];
beforeEach(() => {
  world = new World();
  applied = [];
});
afterEach(() => world.end());

/** Publishes an old and a new value of one key, behind a message that waits a minute for its retry. */
async function startBehindRetry(options: HandlerOptions, finishNew: () => Outcome | Promise<Outcome>) {
  const handler = defineHandler({
    name: 'h',
    source: 'in',
    subscription: 's',
    type: 'failover',
    consumer: { readCompacted: true },
    ...options,
    handle({ payload, attempt }: Delivery) {
      if (payload === 'failing') return attempt === 1 ? retryAfter(minutes(1)) : success();
      applied.push(payload);
      return payload === 'new' ? finishNew() : success();
    },
  });
  const runtime = await world.start({ handlers: [handler] });
  await world.clock.advanceBy(seconds(5));
  await world.publish('in', 'failing', { key: 'other' });
  for (const value of ['old', 'new']) await world.publish('in', value, { key: 'account' });
  await world.clock.advanceBy(10);
  return runtime;
}

async function reconnectAndExpectNewestLast(): Promise<void> {
  world.broker.unload('in');
  await world.clock.advanceBy(minutes(5));
  expect([applied.at(-1), world.backlog('in', 's')]).toEqual(['new', 0]);
}

it.for([
  ['has ended before a disconnect', ordered, 0],
  ['ends during a disconnect', ordered, 20],
  ['outlasts a disconnect', ordered, seconds(20)],
  ['ends during a disconnect, without "ordering"', {}, 20],
  ['outlasts a disconnect, without "ordering"', {}, seconds(20)],
] as const)('the newest value runs last if its run %s', async ([, options, runMs]) => {
  await startBehindRetry(options, () => sleep(world.clock, runMs).then(() => success()));

  await reconnectAndExpectNewestLast();
});

it('the newest value runs last if its batch outlasts a disconnect', async () => {
  const handler = defineHandler({
    name: 'h',
    source: 'in',
    subscription: 's',
    type: 'failover',
    consumer: { readCompacted: true },
    batch: { maxWaitMs: 1 },
    async handle(deliveries) {
      applied.push(...deliveries.map(({ payload }) => payload).filter((payload) => payload !== 'failing'));
      if (applied.at(-1) === 'new') await sleep(world.clock, seconds(20));
      return outcomeOfEach(deliveries, ({ payload, attempt }) =>
        payload === 'failing' && attempt === 1 ? retryAfter(minutes(1)) : success(),
      );
    },
  });
  await world.start({ handlers: [handler] });
  await world.clock.advanceBy(seconds(5));
  for (const value of ['failing', 'old', 'new']) {
    await world.publish('in', value, { key: value === 'failing' ? 'other' : 'account' });
    await world.clock.advanceBy(10);
  }

  await reconnectAndExpectNewestLast();
});

it('the newest value runs last if its output was waiting at a disconnect', async () => {
  world.broker.inject({ topics: ['out'], failPublish: { times: 1, stored: false } });
  await startBehindRetry(ordered, () => success(out.message(1)));

  await reconnectAndExpectNewestLast();
});

it('an older value whose newer one is running is skipped, but other keys are repeated', async () => {
  await startBehindRetry(ordered, () => sleep(world.clock, seconds(20)).then(() => success()));
  await world.publish('in', 'unrelated', { key: 'third' });
  await world.clock.advanceBy(10);
  world.broker.unload('in');
  await world.clock.advanceBy(minutes(5));

  expect([applied, world.backlog('in', 's')]).toEqual([['old', 'new', 'unrelated', 'unrelated'], 0]);
});

it('the newest value runs last after a shutdown during an earlier retry', async () => {
  await world.drain(await startBehindRetry(ordered, () => success()));
  expect(world.backlog('in', 's')).toBe(3);
  await startBehindRetry(ordered, () => success());
  await world.clock.advanceBy(minutes(5));

  expect([applied, world.backlog('in', 's')]).toEqual([['old', 'new', 'old', 'new', 'old', 'new'], 0]);
});

it('a committed transaction does not hold back the acknowledgement of later messages', async () => {
  const transport = embedded({ clock: world.clock });
  const handler = defineHandler({
    name: 'h',
    source: 'in',
    subscription: 's',
    type: 'failover',
    transactional: true,
    consumer: { readCompacted: true },
    handle: ({ payload }) => (applied.push(payload), payload === 1 ? success(out.message(1)) : success()),
  });
  const runtime = await world.start({ handlers: [handler], transport });
  for (const value of [0, 1, 2]) void runtime.publisher(topic('in')).publish(value);
  await world.clock.advanceBy(minutes(1));

  expect([applied, runtime.health()[0]?.backlog]).toEqual([[0, 1, 2], 0]);
});

it('a restart does not repeat an older value whose newer one was committed', async () => {
  const broker = new EmbeddedBroker({ clock: world.clock, transactions: { store: memoryMetadataStore() } });
  const start = (firstOutcome: Outcome) => {
    const handler = defineHandler({
      name: 'h',
      source: 'in',
      subscription: 's',
      type: 'failover',
      transactional: true,
      consumer: { readCompacted: true },
      handle({ payload }) {
        if (payload === 'first') return firstOutcome;
        applied.push(payload);
        return payload === 'new' ? success(out.message(1)) : success();
      },
    });
    return world.start({ handlers: [handler], transport: embedded({ broker }) });
  };
  const runtime = await start(retryAfter(minutes(9)));
  for (const value of ['first', 'old', 'new']) {
    void runtime.publisher(topic('in')).publish(value, { key: value === 'first' ? 'other' : 'account' });
  }
  await world.clock.advanceBy(seconds(10));
  await world.drain(runtime);
  await start(success());
  await world.clock.advanceBy(minutes(1));

  expect([applied, broker.stats('in').subscriptions.get('s')?.backlog]).toEqual([['old', 'new'], 0]);
});

it.for([
  [{ concurrency: 4 }, ['old', 'new']],
  [ordered, ['old', 'new']],
  [{}, ['old', 'new']],
  [{ concurrency: 4, consumer: {} }, ['new', 'old']],
] as const)('a slow old value is overtaken only without readCompacted: %j', async ([options, expected]) => {
  const handle = async ({ payload }: Delivery) => {
    await sleep(world.clock, payload === 'old' ? 50 : 1);
    applied.push(payload);
    return success();
  };
  await world.start({
    handlers: [
      defineHandler({
        name: 'h',
        source: 'in',
        subscription: 's',
        type: 'exclusive',
        consumer: { readCompacted: true },
        ...options,
        handle,
      }),
    ],
  });
  for (const value of ['old', 'new']) await world.publish('in', value, { key: 'k' });
  await world.clock.advanceBy(seconds(1));

  expect(applied).toEqual(expected);
});

it.for([
  ['one at a time', undefined, 0],
  ['in one batch', { maxWaitMs: 100 }, 0],
  ['in a batch that the retry joins', { maxWaitMs: 800 }, 1_500],
] as const)('a retried old value is not applied last: %s', async ([, batch, newAfterMs]) => {
  const apply = ({ payload, attempt }: Delivery) => {
    if (payload === 'old' && attempt === 1) return retryAfter(seconds(1));
    applied.push(payload);
    return success();
  };
  const common = {
    name: 'h',
    source: 'in',
    subscription: 's',
    type: 'exclusive',
    consumer: { readCompacted: true },
  } as const;
  const handler =
    batch === undefined
      ? defineHandler({ ...common, handle: apply })
      : defineHandler({ ...common, batch, handle: (deliveries) => outcomeOfEach(deliveries, apply) });
  await world.start({ handlers: [handler] });
  await world.publish('in', 'old', { key: 'k' });
  if (newAfterMs > 0) await world.clock.advanceBy(newAfterMs);
  for (const value of ['new', 'newest', 'other']) {
    await world.publish('in', value, { key: value === 'other' ? 'o' : 'k' });
  }
  await world.clock.advanceBy(minutes(1));

  expect(applied).toEqual([...(newAfterMs > 0 ? ['old'] : []), 'new', 'newest', 'other']);
  expect(world.backlog('in', 's')).toBe(0);
});

it('an old value is retried if no newer value of its key has succeeded', async () => {
  const handle = ({ payload, attempt }: Delivery) => {
    if (payload !== 'other' && attempt === 1) return retryAfter(seconds(1));
    applied.push(payload);
    return success();
  };
  const consumer = { readCompacted: true };
  await world.start({
    handlers: [defineHandler({ name: 'h', source: 'in', subscription: 's', type: 'exclusive', consumer, handle })],
  });
  for (const value of ['old', 'new', 'other']) await world.publish('in', value, { key: value === 'other' ? 'o' : 'k' });
  await world.clock.advanceBy(minutes(1));

  expect(applied).toEqual(['other', 'old', 'new']);
});
