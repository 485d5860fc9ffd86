// A table either keeps every key that was not deleted, or reports that keys may be missing.
import { Readable } from 'node:stream';
import { gunzipSync, gzipSync } from 'node:zlib';
import { create } from '@bufbuild/protobuf';
import { BoolValueSchema } from '@bufbuild/protobuf/wkt';
import {
  Runtime,
  bytesCodec,
  defineHandler,
  minutes,
  seconds,
  success,
  table,
  textCodec,
  topic,
  type Plugin,
  type RuntimeOptions,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { publishJson } from 'pulsework/operations';
import { protobufCodec, protobufNativeCodec } from 'pulsework/protobuf';
import { keyValueCodec, stringCodec } from 'pulsework/schemas';
import { testRuntime, type TestRuntime } from 'pulsework/testing';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const PRICES = 'persistent://public/default/prices';
const BACKLOG = {
  subscription: 'watch',
  consumerName: 'c',
  type: 'shared',
  initialPosition: 'earliest',
  prefetch: 1,
} as const;

const warningsByKit = new WeakMap<TestRuntime, [message: string, fields: unknown][]>();

async function start(config: Pick<RuntimeOptions, 'handlers' | 'tables' | 'plugins'>) {
  const warnings: [string, unknown][] = [];
  const warn = (message: string, fields: unknown) => void warnings.push([message, fields]);
  const kit = await testRuntime({ ...config, logger: { debug() {}, info() {}, warn, error: warn } });
  onTestFinished(() => kit.close());
  warningsByKit.set(kit, warnings);
  return kit;
}

const warningsOf = (kit: TestRuntime, text: string) =>
  warningsByKit.get(kit)!.flatMap(([message, fields]) => (message.includes(text) ? [fields] : []));

describe('a Protobuf value that encodes to nothing', () => {
  const flag = (value: boolean) => create(BoolValueSchema, { value });
  const REFUSED = { code: 'PUBLISH_REFUSED', message: expect.stringContaining('would delete its key') as string };

  it.each([protobufCodec, protobufNativeCodec])('is rejected on a topic with tombstones (%#)', async (codecOf) => {
    const changes = topic('flags', { codec: codecOf(BoolValueSchema), tombstones: true });
    const flags = table(changes);
    const kit = await start({ handlers: [], tables: [flags] });
    const publisher = kit.runtime.publisher(changes);
    await publisher.publish(flag(true), { key: 'checkout' });

    await expect(publisher.publish(flag(false), { key: 'checkout' })).rejects.toMatchObject(REFUSED);
    await publisher.publish(flag(false));
    await kit.settled();
    expect(flags.get('checkout')?.value).toBe(true);
    await publisher.publish(null, { key: 'checkout' });
    await kit.settled();
    expect([flags.size, warningsOf(kit, 'no bytes')]).toEqual([0, []]);
  });

  it('is rejected as the value of a separated pair', async () => {
    const codec = keyValueCodec(stringCodec, protobufCodec(BoolValueSchema), { encoding: 'separated' });
    const publisher = (await start({ handlers: [] })).runtime.publisher(topic('flags', { codec, tombstones: true }));

    await expect(publisher.publish({ key: 'checkout', value: flag(false) })).rejects.toMatchObject(REFUSED);
  });

  it('is rejected by publishJson', async () => {
    const declaration = topic('flags', { codec: protobufNativeCodec(BoolValueSchema), tombstones: true });
    const transport = embedded();
    onTestFinished(() => transport.close());
    const input = Readable.from([Buffer.from('true\nfalse\n')]);

    const { count, failure } = await publishJson({ transport, topic: 'flags', declaration, key: 'checkout', input });

    expect([count, failure?.error.message]).toEqual([1, REFUSED.message]);
  });

  it('makes the table warn if another producer publishes it', async () => {
    const changes = topic('flags', { codec: protobufCodec(BoolValueSchema) });
    const kit = await start({ handlers: [], tables: [table(changes)] });
    await kit.publish(changes, flag(false), { key: 'checkout' });
    await kit.settled();

    expect(warningsOf(kit, 'no bytes')).toMatchObject([{ key: 'checkout' }]);
  });

  it('differs from an empty JSON payload, which deletes its key without a warning', async () => {
    const flags = table(topic('flags'));
    const kit = await start({ handlers: [], tables: [flags] });
    for (const key of ['checkout', 'search']) await kit.publish('flags', true, { key });
    await kit.broker.publish('flags', { payload: Buffer.alloc(0), key: 'checkout', properties: {} });
    await kit.settled();

    expect([[...flags], warningsOf(kit, 'no bytes')]).toEqual([[['search', true]], []]);
  });
});

describe('an empty string', () => {
  const REFUSED = { code: 'PUBLISH_REFUSED', message: expect.stringContaining('would delete its key') as string };

  it.each([
    { name: 'textCodec', changes: topic('notes', { codec: textCodec }) },
    { name: 'stringCodec', changes: topic('notes', { codec: stringCodec }) },
  ])('is rejected with $name if a table of the application reads the topic', async ({ changes }) => {
    const notes = table(changes);
    const kit = await start({ handlers: [], tables: [notes] });
    const publisher = kit.runtime.publisher(changes);
    await publisher.publish('sold out', { key: 'tea' });

    await expect(publisher.publish('', { key: 'tea' })).rejects.toMatchObject(REFUSED);
    await kit.settled();

    expect(notes.get('tea')).toBe('sold out');
  });

  it('is rejected on a topic with tombstones, whose table may be in another application', async () => {
    const kit = await start({ handlers: [] });
    const publisher = kit.runtime.publisher(topic('notes', { codec: textCodec, tombstones: true }));

    await expect(publisher.publish('', { key: 'tea' })).rejects.toMatchObject(REFUSED);
  });

  it('is rejected by publishJson on a topic with tombstones', async () => {
    const declaration = topic('notes', { codec: textCodec, tombstones: true });
    const transport = embedded();
    onTestFinished(() => transport.close());
    const input = Readable.from([Buffer.from('"sold out"\n""\n')]);

    const { count, failure } = await publishJson({ transport, topic: 'notes', declaration, key: 'tea', input });

    expect([count, failure?.error.message]).toEqual([1, REFUSED.message]);
  });

  it.each([
    { name: 'with a key on an ordinary topic', source: topic('notes', { codec: textCodec }), key: 'tea' },
    { name: 'without a key', source: topic('notes', { codec: textCodec, tombstones: true }), key: undefined },
  ])('reaches its handler $name', async ({ source, key }) => {
    const payloads: unknown[] = [];
    const handler = defineHandler({
      name: 'index',
      source,
      subscription: 'index',
      handle: ({ payload }) => {
        payloads.push(payload);
        return success();
      },
    });
    const kit = await start({ handlers: [handler], tables: [table(topic('prices', { codec: textCodec }))] });

    await kit.runtime.publisher(source).publish('', { key });
    await kit.settled();

    expect(payloads).toEqual(['']);
  });

  it('can be replaced by null or by empty bytes where it was meant to delete its key', async () => {
    const changes = topic('notes', { codec: textCodec, tombstones: true });
    const notes = table(changes);
    const kit = await start({ handlers: [], tables: [notes] });
    for (const key of ['tea', 'rice', 'salt']) await kit.publish(changes, 'sold out', { key });

    await kit.runtime.publisher(changes).publish(null, { key: 'tea' });
    await kit.runtime.publisher(topic('notes', { codec: bytesCodec })).publish(new Uint8Array(), { key: 'rice' });
    await kit.settled();

    expect([...notes]).toEqual([['salt', 'sold out']]);
  });
});

it('iterating a table throws at an invalid key, until the key is repaired', async () => {
  const rules = table(topic('rules', { payload: z.number() }));
  const kit = await start({ handlers: [], tables: [rules] });
  await kit.publish('rules', 1, { key: 'a' });
  await kit.publish('rules', 'many', { key: 'b' });
  await kit.settled();
  expect(() => [...rules]).toThrow(expect.objectContaining({ code: 'PAYLOAD_UNDECODABLE' }));
  expect(rules.get('a')).toBe(1);

  await kit.publish('rules', 2, { key: 'b' });
  await kit.settled();

  expect(Object.fromEntries(rules)).toEqual({ a: 1, b: 2 });
});

it('a table warns when its decompressed values exceed maxBytes, and stays current', async () => {
  const gzip: Plugin = {
    name: 'gzip',
    aroundPublish: (request, next) =>
      next({ ...request, message: { ...request.message, payload: gzipSync(request.message.payload!) } }),
    onReceive: ({ message }) => gunzipSync(message.payload!),
  };
  const kit = await start({ handlers: [], tables: [table(topic('texts'), { maxBytes: 10_000 })], plugins: [gzip] });
  const set = (key: string) =>
    kit.runtime
      .publisher(topic('texts'))
      .publish('x'.repeat(6_000), { key })
      .then(() => kit.settled());
  await set('a');
  await set('a');
  expect(warningsOf(kit, 'restored')).toEqual([]);

  await set('b');

  expect(warningsOf(kit, 'restored')).toMatchObject([{ maxBytes: 10_000, restoredBytes: 2 * 6_103 }]);
  expect(kit.runtime.tableHealth()).toMatchObject([{ state: 'current', keys: 2 }]);
});

describe("a handler of its table's topic", () => {
  /** The table needs `delayMs` for each value. The handler records what the table has for its message's key. */
  async function watch(type: 'broadcast' | 'shared', delayMs: number) {
    const slow = z.number().refine(() => new Promise((resolve) => kit.clock.setTimer(delayMs, () => resolve(true))));
    const prices = table(topic('prices', { payload: slow }));
    const seen: unknown[] = [];
    const handler = defineHandler({
      ...{ name: 'watch', source: 'prices', subscription: 'watch', type, tables: [prices] },
      handle: ({ key }) => (seen.push(prices.get(key!)), success()),
    });
    const kit: TestRuntime = await start({ handlers: [handler] });
    return { kit, seen };
  }

  it.each(['broadcast', 'shared'] as const)('finds its own message in the table (%s)', async (type) => {
    const { kit, seen } = await watch(type, seconds(1));
    for (const price of [1, 2, 3]) await kit.publish('prices', price, { key: `sku-${price}` });
    await kit.advanceBy(seconds(3));

    expect([seen, warningsOf(kit, 'lags behind a handler')]).toEqual([[1, 2, 3], []]);
  });

  it('runs after five seconds with a warning if the table is further behind', async () => {
    const { kit, seen } = await watch('broadcast', minutes(1));
    await kit.publish('prices', 1, { key: 'tea' });
    await kit.advanceBy(seconds(4));
    expect(seen).toEqual([]);
    await kit.advanceBy(seconds(1));

    expect([seen, warningsOf(kit, 'lags behind a handler').length]).toEqual([[undefined], 1]);
  });

  it('does not wait for a backlog that the table has loaded, even if it ends in a tombstone', async () => {
    const changes = topic('prices', { payload: z.number(), tombstones: true });
    const transport = embedded();
    await (await transport.subscribe({ ...BACKLOG, topics: [PRICES] })).close();
    const writer = await transport.publisher(PRICES);
    for (const payload of [Buffer.from('1'), null]) {
      await writer.publish({ key: 'tea', payload, properties: {} }, writer.nextSequenceId());
    }
    const prices = table(changes);
    const seen: unknown[] = [];
    const warn = vi.fn();
    const handler = defineHandler({
      ...{ name: 'watch', source: changes, subscription: 'watch', tables: [prices] },
      handle: () => (seen.push(prices.get('tea')), success()),
    });
    const logger = { debug() {}, info() {}, warn, error: warn };
    const runtime = await Runtime.start({ transport, logger, handlers: [handler] });
    onTestFinished(async () => {
      await runtime.close();
    });

    await expect.poll(() => seen).toEqual([undefined, undefined]);
    expect(warn).not.toHaveBeenCalled();
  });
});

it.each([
  { tombstones: true, hasTable: false, batching: false },
  { tombstones: false, hasTable: true, batching: false },
  { tombstones: false, hasTable: false, batching: true },
])('an encrypted topic is batched only if no table can read it (%j)', async ({ tombstones, hasTable, batching }) => {
  const changes = topic('prices', { producer: { batching: true, encryptWith: ['k'] }, tombstones: tombstones as true });
  const transport = embedded();
  const opened = vi.spyOn(transport, 'publisher');
  const runtime = await Runtime.start({ transport, handlers: [], tables: hasTable ? [table(topic('prices'))] : [] });
  onTestFinished(async () => {
    await runtime.close();
  });

  await runtime.publisher(changes).publish(1, { key: 'tea' });

  expect(opened.mock.calls).toMatchObject([[PRICES, { batching, encryptWith: ['k'] }]]);
});
