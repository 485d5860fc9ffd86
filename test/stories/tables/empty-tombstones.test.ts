// The codec of the guide to tables, for producers that delete a key with an empty payload.
import { bytesCodec, defineHandler, jsonCodec, success, table, textCodec, topic, type Codec } from 'pulsework';
import { losslessJsonCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';

const emptyAsNull = (json: Codec): Codec => ({
  ...json,
  decode: (bytes) => (bytes.length === 0 ? null : json.decode(bytes)),
});

it.each([
  { name: 'is a tombstone with the codec', codec: emptyAsNull(jsonCodec), handled: [{ cents: 250 }, null], letters: 0 },
  { name: 'is dead-lettered by default', codec: jsonCodec, handled: [{ cents: 250 }], letters: 1 },
])('an empty payload $name', async ({ codec, handled, letters }) => {
  const source = topic('prices', { codec, payload: z.object({ cents: z.int() }), tombstones: true });
  const prices = table(source);
  const payloads = [] as unknown[];
  const handler = defineHandler({
    name: 'index',
    source,
    subscription: 'index',
    handle: ({ payload }) => {
      payloads.push(payload);
      return success();
    },
  });
  const kit = closedAfterTest(await testRuntime({ tables: [prices], handlers: [handler] }));

  await kit.publish(source, { cents: 250 }, { key: 'tea' });
  await kit.settled();
  await kit.publish(topic('prices', { codec: bytesCodec }), new Uint8Array(), { key: 'tea' });
  await kit.settled();

  expect(payloads).toEqual(handled);
  expect(kit.deadLetters(source)).toHaveLength(letters);
  expect(prices.has('tea')).toBe(false);
});

it('the codec keeps 64-bit ids apart if it is built on losslessJsonCodec', async () => {
  const source = topic('prices', { codec: emptyAsNull(losslessJsonCodec), tombstones: true });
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
  const kit = closedAfterTest(await testRuntime([handler]));

  for (const text of ['{"id":9007199254740992}', '{"id":9007199254740993}', '']) {
    await kit.publish(topic('prices', { codec: textCodec }), text, { key: 'tea' });
  }
  await kit.settled();

  expect(payloads).toEqual([{ id: 9_007_199_254_740_992n }, { id: 9_007_199_254_740_993n }, null]);
});
