// User code may change, reuse or transfer what it receives and returns, without harming a retry, a letter or another message.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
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
  type Outcome,
  type Plugin,
} from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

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
      change(deliveries as Delivery[]).map(({ payload }) => (payload === 3 ? poison('no') : success())),
  });
  await world.start({ handlers: [handler] });
  for (const payload of [3, 2, 1]) await world.publish('in', payload);
  await world.clock.advanceBy(seconds(1));

  expect((await world.deadLetters('in', 's')).map(payloadOf)).toEqual([3]);
});

type Answer = (delivery: Delivery) => Outcome;
const sort = (deliveries: readonly Delivery[]) =>
  (deliveries as Delivery[]).sort((a, b) => Number(a.payload) - Number(b.payload));
const answerBeforeSorting = (deliveries: readonly Delivery[], answer: Answer): Outcome[] => {
  const outcomes = deliveries.map(answer);
  sort(deliveries);
  return outcomes;
};
const answerAfterSorting = (deliveries: readonly Delivery[], answer: Answer) => sort(deliveries).map(answer);
const forward: Answer = ({ payload }) => success(topic('out').message(payload));

/** Publishes 4, 3, 2, 1 with one key. @returns the payloads of each call, in the order received. */
async function runBatches(handle: (deliveries: readonly Delivery[]) => Outcome[], options = {}): Promise<unknown[][]> {
  const calls: unknown[][] = [];
  const handler = defineHandler({
    ...common,
    source: 'in',
    batch: { maxMessages: 4 },
    ...options,
    handle: (deliveries) => (calls.push(deliveries.map(({ payload }) => payload)), handle(deliveries)),
  });
  world.broker.createSubscription('out', 'retention');
  world.broker.createSubscription('in', 's');
  for (const payload of [4, 3, 2, 1]) await world.publish('in', payload, { key: 'k' });
  await world.start({ handlers: [handler] });
  await world.clock.advanceBy(seconds(5));
  expect(world.backlog('in', 's')).toBe(0);
  return calls;
}

describe.for([
  ['received', answerBeforeSorting],
  ['sorted', answerAfterSorting],
] as const)('a batch handler that sorts its array and answers in the %s order', ([, answerWith]) => {
  const failing = (other: Answer) => (deliveries: readonly Delivery[]) =>
    answerWith(deliveries, (delivery) => (delivery.payload === 3 ? poison('no') : other(delivery)));
  const deadLetters = async () => (await world.deadLetters('in', 's')).map(payloadOf);

  it('repeats only the messages whose outcome is in doubt', async () => {
    expect(await runBatches(failing(() => success()))).toEqual([[4, 3, 2, 1], [3], [2]]);
    expect(await deadLetters()).toEqual([3]);
    expect(world.log.filter(({ message }) => message.includes('reordered its array'))).toHaveLength(1);
  });

  it('publishes each outgoing message once', async () => {
    await runBatches(failing(forward));
    expect([await deadLetters(), (await world.read('out')).map(payloadOf).sort()]).toEqual([[3], [1, 2, 4]]);
  });

  it('repeats the messages of a key in order', async () => {
    const batch = { maxMessages: 4, maxMessagesPerKey: 4 };
    const calls = await runBatches(
      failing(() => success()),
      { type: 'failover', ordering: 'key', batch },
    );
    expect([await deadLetters(), calls.flat().slice(-4)]).toEqual([[3], [4, 3, 2, 1]]);
  });

  it('is called once if every message succeeds', async () => {
    expect(await runBatches((deliveries) => answerWith(deliveries, forward))).toHaveLength(1);
  });
});

it('outgoing messages in the received order belong to their inputs, although the array was sorted', async () => {
  await runBatches((deliveries) =>
    answerBeforeSorting(deliveries, ({ originId }) => success(topic('out').message(originId))),
  );

  const outputs = await world.read('out');
  expect(outputs).toHaveLength(4);
  for (const output of outputs) expect(output.properties['pulsework-message-id']).toContain(payloadOf(output));
});
