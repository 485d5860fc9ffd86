// The JSON payloads of docs/guides/handlers/handlers.md on three workers.
import { defineHandler, minutes, retry, topic } from 'pulsework';
import { losslessJsonCodec } from 'pulsework/schemas';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, billing, collectInto, placeOrders, reader, withLetters } from '../support/shop.js';
import { startFleet } from '../support/story.js';

it('a large id, a date, a generated default and a tombstone survive a retry topic, a deploy and a redrive', async () => {
  let nextEventId = 1;
  const Change = z.object({
    id: z.coerce.bigint(),
    at: z.coerce.date(),
    eventId: z.number().default(() => nextEventId++),
  });
  const changes = topic('changes', { payload: Change, codec: losslessJsonCodec, encode: 'output', tombstones: true });
  const options = {
    name: 'read',
    subscription: 'reader',
    source: changes,
    retryTopic: true,
    redelivery: { maxDeliveries: 2 },
  };
  const fleet = await startFleet({ handlers: [defineHandler({ ...options, handle: () => retry('bug') })] });
  await fleet.publish(changes, { id: 2n ** 63n - 1n, at: new Date(1_000) }, { key: 'a' });
  await fleet.publish(changes, null, { key: 'b' });
  await fleet.advanceBy(minutes(1));
  const read: unknown[] = [];
  await fleet.deploy(reader(changes, read));
  await withLetters(fleet, (letters) => letters.redrive());
  expect(new Set(read)).toEqual(new Set([{ id: 2n ** 63n - 1n, at: new Date(1_000), eventId: 1 }, null]));
});

it('a redrive delivers oversized payloads after a deploy raises the limit', async () => {
  const read: string[] = [];
  const fleet = await startFleet(billing(collectInto(read), { maxPayloadBytes: 5 }));
  await placeOrders(fleet);
  expect(read).toEqual([]);
  await fleet.deploy(billing(collectInto(read), { maxPayloadBytes: 500 }));
  await withLetters(fleet, (letters) => letters.redrive({ cause: 'undecodable' }));
  expect(read.toSorted()).toEqual(ORDERS);
});
