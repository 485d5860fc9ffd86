// User code may change, reuse or transfer what it receives and returns, without harming a retry, a letter or another message.
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  bytesCodec,
  defineHandler,
  fixedBackoff,
  poison,
  retry,
  seconds,
  success,
  topic,
  type Codec,
  type Delivery,
  type Plugin,
} from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const common = { name: 'h', subscription: 's', redelivery: { maxDeliveries: 3, backoff: fixedBackoff(10) } };
const bytesIn = topic('in', { codec: bytesCodec });
let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

const viewCodec: Codec<Uint8Array> = { name: 'view', encode: (bytes) => bytes, decode: (bytes) => bytes.subarray(0) };

it.for([bytesCodec, viewCodec])(
  'changes to a delivery reach neither its retries nor its dead letter ($name)',
  async (codec) => {
    const seen: unknown[] = [];
    const handler = defineHandler({
      ...common,
      source: topic('in', { codec }),
      type: 'failover',
      handle({ payload, orderingKey, properties, id }) {
        seen.push([[...payload], [...(orderingKey ?? [])], properties['tenant']]);
        payload.fill(9);
        orderingKey?.fill(9);
        Object.assign(properties, { tenant: 'changed' });
        Object.assign(id, { entryId: 99 });
        return retry();
      },
    });
    await world.start({ handlers: [handler] });
    await world.broker.publish('in', {
      payload: Uint8Array.of(1, 2),
      orderingKey: Uint8Array.of(3),
      properties: { tenant: 'a' },
    });
    await world.clock.advanceBy(seconds(5));
    for (const { payload, orderingKey, properties } of await world.deadLetters('in', 's')) {
      seen.push([[...(payload ?? [])], [...(orderingKey ?? [])], properties['tenant']]);
    }

    expect(seen).toEqual(Array.from({ length: 4 }, () => [[1, 2], [3], 'a']));
    expect(world.backlog('in', 's')).toBe(0);
  },
);

it('a transferred payload holds only its own bytes, and its retry gets them again', async () => {
  const transferred: number[][] = [];
  const handler = defineHandler({
    ...common,
    source: bytesIn,
    handle({ payload, attempt }) {
      const buffer = payload.buffer as ArrayBuffer;
      transferred.push([...new Uint8Array(structuredClone(buffer, { transfer: [buffer] }))]);
      return attempt === 1 ? retry() : success();
    },
  });
  await world.start({ handlers: [handler] });
  await world.broker.publishBatch(
    'in',
    [1, 2].map((byte) => ({ payload: Uint8Array.of(byte), properties: {} })),
  );
  await world.clock.advanceBy(seconds(1));

  expect(transferred).toEqual([[1], [2], [1], [2]]);
});

it('a codec may use the whole buffer of the bytes that it is given', async () => {
  const wholeBuffer = ({ buffer }: Uint8Array) => new Uint8Array(buffer);
  const codec: Codec<Uint8Array> = { name: 'whole', encode: wholeBuffer, decode: wholeBuffer };
  const seen: number[] = [];
  const handler = defineHandler({
    ...common,
    source: topic('in', { codec }),
    handle: ({ payload }) => (seen.push(payload.length), success(topic('out', { codec }).message(Uint8Array.of(3)))),
  });
  world.broker.createSubscription('out', 'retention');
  await world.start({ handlers: [handler] });
  await world.broker.publish('in', { payload: Uint8Array.of(1, 2), properties: {} });
  await world.clock.advanceBy(seconds(1));

  expect([seen, (await world.read('out')).map(({ payload }) => payload?.length)]).toEqual([[2], [1]]);
});

const scratch = new Uint8Array(1);
const scratchCodec: Codec<number> = {
  name: 'scratch',
  encode: (byte) => scratch.fill(byte),
  decode: ([byte = 0]) => byte,
};

it.for([
  ['a handler', (byte: number) => topic('out', { codec: bytesCodec }).message(scratch.fill(byte))],
  ['a codec', (byte: number) => topic('out', { codec: scratchCodec }).message(byte)],
] as const)('%s may reuse the buffer of an outgoing message', async ([, message]) => {
  const handler = defineHandler({ ...common, source: 'in', handle: () => success(message(1), message(2)) });
  world.broker.createSubscription('out', 'retention');
  await world.start({ handlers: [handler] });
  await world.publish('in', 0);
  await world.clock.advanceBy(seconds(1));

  expect((await world.read('out')).map(({ payload }) => payload?.[0])).toEqual([1, 2]);
});

it('a plugin that changes a message in place gets the original when the publish is retried', async () => {
  const increment: Plugin = {
    name: 'increment',
    aroundPublish(request, next) {
      const { payload } = request.message;
      payload?.set([(payload[0] ?? 0) + 1]);
      return next(request);
    },
  };
  const handler = defineHandler({ ...common, source: 'in', handle: () => success(topic('out').message(1)) });
  world.broker.createSubscription('out', 'retention');
  await world.start({ handlers: [handler], plugins: [increment] });
  world.broker.inject({ topics: ['out'], failPublish: { times: 1, stored: false } });
  await world.publish('in', 0);
  await world.clock.advanceBy(seconds(5));

  expect((await world.read('out')).map(payloadOf)).toEqual([2]);
});

it.for([
  ['sorts', (deliveries: Delivery[]) => deliveries.sort((a, b) => Number(a.payload) - Number(b.payload))],
  ['empties', (deliveries: Delivery[]) => deliveries.splice(0)],
] as const)('a batch handler that %s its array dead-letters the right message', async ([, change]) => {
  const handler = defineHandler({
    ...common,
    source: 'in',
    batch: { maxMessages: 3 },
    handle: (deliveries) =>
      outcomeOfEach(change(deliveries as Delivery[]), ({ payload }) => (payload === 3 ? poison('no') : success())),
  });
  await world.start({ handlers: [handler] });
  for (const payload of [3, 2, 1]) await world.publish('in', payload);
  await world.clock.advanceBy(seconds(1));

  expect((await world.deadLetters('in', 's')).map(payloadOf)).toEqual([3]);
});
