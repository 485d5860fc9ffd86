// A handler whose dependency hangs reports the outage only after its timeout has aborted the call.
import { describe, expect, it, vi } from 'vitest';
import {
  days,
  defineHandler,
  dependencyDown,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  seconds,
  success,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

class BankDown extends Error {}
class CardDeclined extends BankDown {}

const COMMON = {
  name: 'charge',
  source: 'orders',
  subscription: 'billing',
  timeoutMs: seconds(2),
  outage: [{ dependency: 'bank', errors: [BankDown] }],
  redelivery: { maxDeliveries: 2 },
};

const throwing = (error: Error) => (): Outcome => {
  throw error;
};
const REPORTS = [
  ['throws an outage error', throwing(new BankDown('aborted'))],
  ['returns dependencyDown', () => dependencyDown('bank')],
] as const;

/** A call with an order that `hangs` ends with `afterAbort` once its signal aborts. */
function bank(afterAbort: () => Outcome) {
  const state = {
    hangs: (_order: unknown): boolean => true,
    calls: [] as unknown[][],
    charged: [] as string[],
    async charge(this: void, deliveries: readonly Delivery[]): Promise<Outcome> {
      const orders = deliveries.map(({ payload }) => payload);
      state.calls.push(orders);
      if (orders.some(state.hangs)) {
        return new Promise((resolve) => deliveries[0]!.signal.addEventListener('abort', resolve)).then(afterAbort);
      }
      state.charged.push(...deliveries.map(({ payload, attempt }) => `${String(payload)}#${attempt}`));
      return success();
    },
  };
  return state;
}

async function start(afterAbort: () => Outcome, options: HandlerOptions = {}) {
  const world = new World();
  const state = bank(afterAbort);
  const handle = (delivery: Delivery) => state.charge([delivery]);
  await world.start({ handlers: [defineHandler({ ...COMMON, ...options, handle })] });
  return { world, state };
}

const deadLetterCount = async (world: World) => (await world.deadLetters('orders', 'billing')).length;

describe.each(REPORTS)('a handler that %s after its timeout', (_, report) => {
  it.each(['plain', 'idempotent'])('uses no attempt until the dependency is back (%s)', async (kind) => {
    const once = idempotent({
      key: ({ payload }) => String(payload),
      scope: 'once',
      store: memoryIdempotencyStore(),
      ttlMs: days(1),
    });
    const { world, state } = await start(report, kind === 'plain' ? {} : { idempotent: once });
    for (const order of ['a', 'b', 'c']) await world.publish('orders', order);
    await world.clock.advanceBy(minutes(3));
    state.hangs = () => false;
    await world.clock.advanceBy(minutes(2));

    expect(state.charged.toSorted()).toEqual(['a#1', 'b#1', 'c#1']);
  });

  it('keeps a message that always hangs while it is alone, and dead-letters it once others succeed', async () => {
    const { world, state } = await start(report);
    state.hangs = (order) => order === 'bad';
    await world.publish('orders', 'bad');
    await world.clock.advanceBy(minutes(3));
    expect(state.calls.length).toBeGreaterThan(COMMON.redelivery.maxDeliveries);
    await world.publish('orders', 'good');
    await world.clock.advanceBy(minutes(3));

    expect([state.charged, await deadLetterCount(world)]).toEqual([['good#1'], 1]);
  });

  it('splits its batch first, and reports the outage only for a message that ran alone', async () => {
    const world = new World();
    const state = bank(report);
    const batch = { maxMessages: 4 };
    await world.start({ handlers: [defineHandler({ ...COMMON, batch, concurrency: 1, handle: state.charge })] });
    for (const order of ['a', 'b', 'c', 'd']) await world.publish('orders', order);
    await world.clock.advanceBy(minutes(3));
    state.hangs = () => false;
    await world.clock.advanceBy(minutes(2));

    expect(state.calls.slice(0, 3)).toEqual([['a', 'b', 'c', 'd'], ['a', 'b'], ['a']]);
    expect(state.charged.toSorted()).toEqual(['a#1', 'b#1', 'c#1', 'd#1']);
  });
});

it.each([
  ['throws an error that no rule matches', throwing(new Error('aborted'))],
  ['throws an outage error that also matches an onError rule', throwing(new CardDeclined('aborted'))],
  ['returns success', () => success()],
  ['returns poison', () => poison('aborted')],
])('a timeout counts as an attempt if the handler then %s', async (_, afterAbort) => {
  const rule = vi.fn(() => dependencyDown('bank'));
  const { world, state } = await start(afterAbort, { onError: [on(CardDeclined, rule)] });
  await world.publish('orders', 'a');
  await world.clock.advanceBy(minutes(1));

  expect([state.calls.length, await deadLetterCount(world)]).toEqual([2, 1]);
  expect(rule).not.toHaveBeenCalled();
});

it.each([
  ['partition', 'throws an outage error', throwing(new BankDown('aborted'))],
  ['partition', 'returns dependencyDown', () => dependencyDown('bank')],
  ['key', 'returns dependencyDown for the key', () => dependencyDown('bank', { scope: 'key' })],
] as const)(
  'a message that always hangs does not block its %s forever if the handler %s',
  async (ordering, _, report) => {
    const { world, state } = await start(report, { type: 'failover', ordering });
    state.hangs = (order) => order === 'bad';
    for (const order of ['bad', 'good']) await world.publish('orders', order, { key: 'account' });
    await world.clock.advanceBy(minutes(3));

    expect([state.charged, await deadLetterCount(world)]).toEqual([['good#1'], 1]);
  },
);
