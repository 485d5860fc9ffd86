// The relay publishes a row with the schema and producer options that were stored with it.
import { embedded } from 'pulsework/embedded';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { encodeOutboxRecord } from '../../../src/core/formats/outbox-record.js';
import { World } from '../../support/fixtures/runtime-world.js';

const plain = { payload: Buffer.from('hello'), properties: {} };
const schema = { type: 'string', definition: '' } as const;

it("the relay opens a producer with the row's stored options, but with its own producer name", async () => {
  const world = new World();
  onTestFinished(() => world.end());
  const transport = embedded({ broker: world.broker });
  const opened = vi.spyOn(transport, 'publisher');
  const outbox = memoryOutbox({ clock: world.clock });
  const tx = outbox.begin();
  const producer = { compression: 'lz4', accessMode: 'exclusive', batching: true, producerName: 'mine' } as const;
  outbox.store.append(tx, [encodeOutboxRecord('mails', { ...plain, schema, producer })]);
  tx.commit();
  await world.start({ handlers: [], outbox, transport });
  await world.clock.advanceBy(10);
  expect(opened.mock.calls[0]?.[1]).toEqual({
    schema,
    compression: 'lz4',
    producerName: expect.stringMatching(/^outbox-/),
  });
  expect(await world.read('mails')).toHaveLength(1);
});

it('an outbox row with an incompatible schema is marked as rejected, and blocks only later rows with its key', async () => {
  const world = new World();
  onTestFinished(() => world.end());
  const transport = embedded({ broker: world.broker });
  await (await transport.publisher(world.broker.fullName('mails'), { schema })).close();
  const outbox = memoryOutbox({ clock: world.clock });
  const tx = outbox.begin();
  const valid = Array.from({ length: 200 }, (_, n) => encodeOutboxRecord('mails', { ...plain, schema, key: `k${n}` }));
  const invalid = encodeOutboxRecord('mails', { ...plain, schema: { type: 'int32', definition: '' }, key: 'k0' });
  outbox.store.append(tx, [invalid, ...valid]);
  tx.commit();
  await world.start({ handlers: [], outbox, transport });
  await world.clock.advanceBy(5_000);

  expect(await world.read('mails')).toHaveLength(199);
  const refused = await outbox.refused();
  expect(refused).toMatchObject([{ reason: expect.stringContaining('incompatible') }]);
  await outbox.skip(refused[0]!.id);
  await world.clock.advanceBy(5_000);
  expect(await world.read('mails')).toHaveLength(200);
});

it('an outbox row uses format version 2 only if an older relay would publish it wrongly', () => {
  const messages = [plain, { ...plain, schema }, { ...plain, producer: { keyHash: 'boost' as const } }];
  const headers = messages.map((message): unknown => JSON.parse(encodeOutboxRecord('mails', message).headers));
  expect(headers).toMatchObject([{ version: 1 }, { version: 2 }, { version: 2 }]);
});
