// Values that JSON changes, large integers, validator output, tombstones and the payload size limit.
import { createHash } from 'node:crypto';
import { expect, expectTypeOf, it, vi } from 'vitest';
import { z } from 'zod';
import {
  bytesCodec,
  defineHandler,
  hours,
  idempotent,
  memoryIdempotencyStore,
  success,
  textCodec,
  topic,
  type HandlerOptions,
  type Topic,
} from '../../../../src/index.js';
import { losslessJsonCodec } from '../../../../src/schemas.js';
import { memoryOutbox, testRuntime } from '../../../../src/testing.js';
import { closedAfterTest } from '../../../support/closed-after-test.js';
import { problemLog } from '../../../support/problem-log.js';

async function consuming<In>(source: Topic<In>, options: HandlerOptions = {}) {
  const seen: unknown[] = [];
  const { logger, problems } = problemLog();
  const outbox = memoryOutbox();
  const handler = defineHandler({
    ...options,
    name: 'h',
    source,
    subscription: 's',
    handle: ({ payload }) => (seen.push(payload), success()),
  });
  const kit = closedAfterTest(await testRuntime({ handlers: [handler], logger, outbox }));
  const receive = async (...texts: string[]): Promise<void> => {
    for (const text of texts) await kit.publish(topic(source.name, { codec: textCodec }), text);
    await kit.advanceBy(60_000);
  };
  return { kit, seen, problems, outbox, receive, publisher: kit.runtime.publisher(source) };
}

it.each([
  ['Date', z.date(), new Date(0)],
  ['Set', z.set(z.int()), new Set([1])],
  ['Map', z.any(), new Map([['a', 1]])],
])('a publisher and the outbox reject a payload with a %s, which JSON cannot represent', async (kind, field, value) => {
  const source = topic('in', { payload: z.object({ field }) });
  const { publisher, outbox } = await consuming(source);

  await expect(publisher.publish({ field: value })).rejects.toThrow(`payload.field is a ${kind}`);
  await expect(outbox.prepare(source.message({ field: value }))).rejects.toThrow(`payload.field is a ${kind}`);
});

it('publishing a z.date() field to a topic with no local handler logs one warning that suggests z.coerce.date', async () => {
  const { kit, problems } = await consuming(topic('in'));
  const out = topic('out', { payload: z.object({ at: z.date() }) });

  for (const ms of [0, 1]) await kit.runtime.publisher(out).publish({ at: new Date(ms) });

  expect(kit.published(out)).toHaveLength(2);
  expect(problems().match(/payload\.at is a Date.*z\.coerce\.date/g)).toHaveLength(1);
});

it('a publisher accepts a Date for z.coerce.date(), and a Set in a field that the schema strips', async () => {
  const { kit, publisher, seen, problems } = await consuming(
    topic('in', { payload: z.object({ at: z.coerce.date() }) }),
  );
  await publisher.publish({ at: new Date(0) });
  expect(problems()).toBe('');
  const row = { at: new Date(1), cache: new Set([1]) };
  await publisher.publish(row);
  await kit.settled();

  expect(seen).toEqual([{ at: new Date(0) }, { at: new Date(1) }]);
});

const ORDERS = ['{"id":1234567890123456789,"ref":"a"}', '{"id":1234567890123456790,"ref":"b"}'];
const Order = z.object({ id: z.union([z.number(), z.bigint()]), ref: z.string() });
const orders = topic('orders', { payload: Order });
const onceBy = (key: (order: z.infer<typeof Order>) => string) => ({
  idempotent: idempotent(orders, {
    key: ({ payload }) => key(payload),
    scope: 'orders',
    store: memoryIdempotencyStore(),
    ttlMs: hours(1),
  }),
});

it.each([
  ['directly', (id: string) => id],
  ['through a hash', (id: string) => createHash('sha256').update(id).digest('hex')],
])('a message is dead-lettered if its idempotency key uses an id that JSON parsing rounded (%s)', async (_, keyOf) => {
  const { kit, receive } = await consuming(
    topic('orders'),
    onceBy(({ id }) => keyOf(String(id))),
  );
  await receive(...ORDERS);

  const letter = { reason: expect.stringContaining('losslessJsonCodec') };
  expect(kit.deadLetters(orders)).toMatchObject([letter, letter]);
});

it('an idempotent handler that ignores a rounded integer deduplicates on another field', async () => {
  const { seen, receive, problems } = await consuming(
    topic('orders'),
    onceBy(({ ref }) => ref),
  );
  await receive('{"id":1e300,"ref":"1234567890123456789"}', ...ORDERS, ...ORDERS);

  expect(seen).toHaveLength(3);
  expect(problems()).toBe('');
});

it('with losslessJsonCodec, messages whose 64-bit ids differ by 1 are not treated as duplicates', async () => {
  const source = topic('orders', { payload: Order, codec: losslessJsonCodec });
  const { seen, receive, publisher } = await consuming(
    source,
    onceBy(({ id }) => String(id)),
  );
  await publisher.publish({ id: 1_234_567_890_123_456_789n, ref: 'a' });
  await receive(...ORDERS);

  expect(seen).toMatchObject([{ id: 1_234_567_890_123_456_789n }, { id: 1_234_567_890_123_456_790n }]);
});

it('encode: "output" publishes the validator\'s output, and rejects output that is not valid as input', async () => {
  const payload = z.object({ role: z.string().default('guest'), age: z.string().transform(Number).optional() });
  const users = topic('users', { payload, encode: 'output' });
  const { kit, publisher } = await consuming(users);
  const row = { role: undefined, passwordHash: 'x' };
  await publisher.publish(row);

  expect(kit.published(users)[0]?.payload).toEqual({ role: 'guest' });
  await expect(publisher.publish({ age: '3' })).rejects.toThrow('not valid as its input');
});

it('a topic with tombstones: true publishes null as a message without a payload, while other topics publish the JSON text null', async () => {
  const names = topic('names', { payload: z.string(), tombstones: true });
  const { kit, seen, publisher } = await consuming(names);
  await publisher.publish(null, { key: 'k' });
  await kit.runtime.publisher(topic('names')).publish(null, { key: 'k' });
  await kit.settled();

  const stored = kit
    .published(topic('names', { codec: bytesCodec }))
    .map(({ payload }) => (payload as Uint8Array | null)?.length);
  expect(stored).toEqual([undefined, 4]);
  expect(seen).toEqual([null, null]);
  expectTypeOf(names).toEqualTypeOf<Topic<string | null, string | null>>();
});

it('an oversized payload is dead-lettered without being validated', async () => {
  const validate = vi.fn((value: number) => value > 0);
  const { kit, receive } = await consuming(topic('in', { payload: z.number().refine(validate) }), {
    maxPayloadBytes: 3,
  });
  await receive('123', '1234');

  expect(validate.mock.calls).toEqual([[123]]);
  expect(kit.deadLetters('in')).toMatchObject([
    { cause: 'undecodable', reason: expect.stringContaining('4 bytes exceeds "maxPayloadBytes"') },
  ]);
});
