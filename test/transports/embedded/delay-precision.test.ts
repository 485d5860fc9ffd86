// The tick and strictness of delayed delivery, as seen by a plain consumer and by a handler.
import { expect, it } from 'vitest';
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import { defineHandler, success } from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { STOCK_BROKER } from '../../support/fixtures/stock-broker.js';

const delayed = (deliverAtMs: number) => ({ payload: Buffer.from('1'), properties: {}, key: 'k', deliverAtMs });

it.each([
  [{}, 2_300, 2_300],
  [{ delayedDeliveryTickMs: 1_000 }, 2_300, 3_000],
  [STOCK_BROKER, 2_300, 1_300],
  [STOCK_BROKER, 900, 0],
])(
  'with the broker options %j, a message delayed by %i ms is delivered after %i ms',
  async (options, delayMs, expectedMs) => {
    const clock = new FakeClock();
    const broker = new EmbeddedBroker({ clock, ...options });
    const subscription = await embedded({ broker }).subscribe({
      topics: [broker.fullName('t')],
      subscription: 's',
      type: 'shared',
      initialPosition: 'earliest',
      prefetch: 1,
      consumerName: 'c',
    });
    const startMs = clock.now();
    const arrival = subscription.receive(new AbortController().signal).then(() => clock.now() - startMs);

    await broker.publish('t', delayed(startMs + delayMs));
    await clock.advanceBy(5_000);

    expect(await arrival).toBe(expectedMs);
    await subscription.close();
  },
);

it.each([
  {},
  { type: 'key-shared', ordering: 'key' },
  { delayedDelivery: 'broker' },
  { delayedDelivery: 'client' },
] as const)(
  'a handler with %j holds a delayed message that the broker delivers early until it is due, and runs it as attempt 1',
  async (options) => {
    const world = new World();
    const { clock } = world;
    const broker = new EmbeddedBroker({ clock, ...STOCK_BROKER });
    const runs: (readonly number[])[] = [];
    const handler = defineHandler({
      name: 'h',
      source: 't',
      subscription: 's',
      ...options,
      handle: ({ attempt }) => {
        runs.push([clock.now(), attempt]);
        return success();
      },
    });
    await world.start({ handlers: [handler], transport: embedded({ broker }) });
    const times = [clock.now() + 900, clock.now() + 2_300];

    for (const ms of times) await broker.publish('t', delayed(ms));
    await clock.advanceBy(5_000);

    expect(runs).toEqual(times.map((ms) => [ms, 1]));
    await world.end();
  },
);

it('the broker rejects invalid batchIndexAck and delayedDeliveryTickMs values', () => {
  const options = { clock: new FakeClock(), batchIndexAck: 'no' as never, delayedDeliveryTickMs: -1 };
  expect(() => new EmbeddedBroker(options)).toThrow(/batchIndexAck.*delayedDeliveryTickMs/s);
});
