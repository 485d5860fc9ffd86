// The recipes of docs/guides/schemas.md on three workers.
import { defineHandler, minutes, retryAfter, seconds, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, reader } from './shop.js';
import { startFleet } from './story.js';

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
