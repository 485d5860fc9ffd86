// A batch handler that throws or times out is called again with halves of the batch, until the failing messages are alone.
import { once } from 'node:events';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { defineHandler, hours, poison, success, topic, type HandlerOptions } from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

class RowError extends Error {}

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

const ROWS = Array.from({ length: 100 }, (_, n) => n);
const BAD = [7, 63];

async function insertRows(options: HandlerOptions, forMs: number) {
  const sizes: number[] = [];
  const inserted: unknown[] = [];
  const handler = defineHandler({
    ...options,
    name: 'insert',
    source: topic('rows'),
    subscription: 's',
    batch: {},
    handle: async (deliveries) => {
      sizes.push(deliveries.length);
      const bad = deliveries.find(({ payload }) => BAD.includes(payload as number));
      if (bad !== undefined && (options.timeoutMs ?? options.ackTimeoutMs) !== undefined) {
        await once(bad.signal, 'abort');
      }
      if (bad !== undefined) throw new RowError('constraint violated');
      inserted.push(...deliveries.map(({ payload, attempt }) => [payload, attempt]));
      return success();
    },
  });
  await world.start({ handlers: [handler] });
  for (const row of ROWS) await world.publish('rows', row);
  await world.clock.advanceBy(forMs);
  return { sizes, inserted };
}

it.each<[string, HandlerOptions]>([
  ['default options', {}],
  ['a single attempt', { redelivery: { maxDeliveries: 1 } }],
  [
    'a rule that makes the error permanent',
    { onError: [{ errorClass: RowError, outcome: (error: Error) => poison(error) }] },
  ],
])(
  'when a batch handler throws, only the messages that cause the error are dead-lettered (with %s)',
  async (_, options) => {
    const { inserted } = await insertRows({ ...options, concurrency: 1 }, hours(1));
    expect(inserted).toEqual(ROWS.filter((row) => !BAD.includes(row)).map((row) => [row, 1]));
    expect((await world.deadLetters('rows', 's')).map(payloadOf)).toEqual(BAD);
  },
);

it('a failing batch is not split into smaller batches if its error matches a dependency outage rule', async () => {
  const { sizes } = await insertRows({ outage: [{ dependency: 'database', errors: [RowError] }] }, 500);
  expect(sizes).toEqual([100]);
});

it.each<HandlerOptions>([{ timeoutMs: 1_000 }, { timeoutMs: 1_000, retryTopic: true }, { ackTimeoutMs: 1_000 }])(
  'when a batch handler hangs, only the messages that cause the hang are dead-lettered (options %j)',
  async (options) => {
    const { inserted } = await insertRows({ ...options, redelivery: { maxDeliveries: 3 } }, hours(1));
    expect(inserted).toHaveLength(ROWS.length - BAD.length);
    expect(new Set((await world.deadLetters('rows', 's')).map(payloadOf))).toEqual(new Set(BAD));
  },
);
