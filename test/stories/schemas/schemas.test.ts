// The recipes of docs/guides/handlers/schemas.md on three workers.
import { defineHandler, minutes, retryAfter, seconds, success, topic } from 'pulsework';
import { avroCodec, avroFormat } from 'pulsework/avro';
import { autoCodec, jsonSchemaCodec } from 'pulsework/schemas';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, collectInto, reader } from '../support/shop.js';
import { startFleet } from '../support/story.js';

describe.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
] as const)('evolve a schema in %s', (_, codecFor) => {
  const version = (payload: z.ZodType<{ id: string }>) =>
    topic('orders', { payload, codec: codecFor(payload, { name: 'com.acme.Order' }) });
  const Order = z.object({ id: z.string() });
  const first = version(Order);
  const second = version(Order.extend({ currency: z.string().default('EUR') }));

  it('both releases read the messages and retries of both versions during a rollout and its rollback', async () => {
    const read: string[] = [];
    const release = (source: typeof first) => ({
      handlers: [
        defineHandler({
          name: 'read',
          subscription: 'reader',
          source,
          retryTopic: true,
          handle({ payload, attempt }) {
            if (attempt < 4) return retryAfter(seconds(8));
            read.push(payload.id);
            return success();
          },
        }),
      ],
    });
    const original = release(first);
    const fleet = await startFleet(original);
    await fleet.deploy(release(second), { workers: 2 });
    for (const [index, id] of ORDERS.entries()) await fleet.publish(index % 2 === 0 ? first : second, { id });
    await fleet.deploy(original);
    await fleet.advanceBy(minutes(1));
    expect(read.toSorted()).toEqual(ORDERS);
  });

  it('an incompatible release cannot start, and its correction reads the old backlog with the default', async () => {
    const read: unknown[] = [];
    const fleet = await startFleet(reader(first, read));
    await fleet.scale(0);
    await fleet.publish(first, { id: 'a' });
    await expect(fleet.scale(3, reader(version(Order.extend({ currency: z.string() })), read))).rejects.toThrow(
      /schema/,
    );
    await fleet.deploy(reader(second, read));
    expect(read).toEqual([{ id: 'a', currency: 'EUR' }]);
  });
});

it('old workers and an autoCodec reader accept an enum value that a producer adds during their restart', async () => {
  const read: unknown[] = [];
  const archived: unknown[] = [];
  const version = (status: z.ZodType<string>) => {
    const payload = z.object({ status });
    return topic('orders', { payload, codec: avroCodec(payload, { name: 'com.acme.Order' }) });
  };
  const known = version(z.enum(['UNKNOWN', 'PAID']).catch('UNKNOWN'));
  const extended = version(z.enum(['UNKNOWN', 'PAID', 'REFUNDED']).catch('UNKNOWN'));
  const fleet = await startFleet(reader(known, read));
  const source = topic('orders', { codec: autoCodec(avroFormat) });
  await fleet.startService({
    handlers: [defineHandler({ name: 'archive', subscription: 'archive', source, handle: collectInto(archived) })],
  });
  await fleet.publish(known, { status: 'PAID' });
  await fleet.restart({ workers: 1 });
  await fleet.publish(extended, { status: 'REFUNDED' });
  await fleet.restart();
  await fleet.publish(extended, { status: 'PAID' });
  await fleet.advanceBy(seconds(1));
  expect(read).toEqual(['PAID', 'UNKNOWN', 'PAID'].map((status) => ({ status })));
  expect(archived).toEqual(['PAID', 'REFUNDED', 'PAID'].map((status) => ({ status })));
});
