// The relay publishes a row with the schema and producer options that were stored with it.
import { embedded } from 'pulsework/embedded';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { outboxRecord } from '../../../src/core/records/outbox-record.js';
import { World } from '../../support/fixtures/runtime-world.js';

const plain = { payload: Buffer.from('hello'), properties: {} };
const schema = { type: 'string', definition: '' } as const;

it('opens the producer with the stored options, except those that conflict with lanes', async () => {
  const world = new World();
  onTestFinished(() => world.end());
  const transport = embedded({ broker: world.broker });
  const opened = vi.spyOn(transport, 'publisher');
  const outbox = memoryOutbox({ clock: world.clock });
  const tx = outbox.begin();
  const producer = { compression: 'lz4', accessMode: 'exclusive', batching: true, producerName: 'mine' } as const;
  outbox.store.append(tx, [outboxRecord('mails', { ...plain, schema, producer })]);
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

it('uses a new format version only for rows that an older relay would publish wrongly', () => {
  const messages = [plain, { ...plain, schema }, { ...plain, producer: { encryptWith: ['key'] } }];
  const headers = messages.map((message): unknown => JSON.parse(outboxRecord('mails', message).headers));
  expect(headers).toMatchObject([{ version: 1 }, { version: 2 }, { version: 2 }]);
});
