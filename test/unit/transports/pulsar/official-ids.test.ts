// Message ids of the official client, read from their serialized form, and made where none is at hand.
import { PulseworkError, type MessageId } from 'pulsework';
import { expect, it } from 'vitest';
import type { OfficialModule } from '../../../../src/transports/pulsar/official-client.js';
import { UNKNOWN_BATCH_SIZE, officialIdOf, portIdOf } from '../../../../src/transports/pulsar/official-ids.js';
import { ScriptedId } from '../../../support/pulsar-client/scripted-id.js';

const plain: MessageId = { ledgerId: 7, entryId: 3, partition: -1, batchIndex: -1, batchSize: 0, topic: 't' };
const bytesOf = (...bytes: number[]) => ({ serialize: () => Uint8Array.from(bytes), toString: () => '' });
const topicOf = () => 't';

const module = { MessageId: ScriptedId } as unknown as OfficialModule;

it('reads all numbers of an id, up to 2^53-1', () => {
  for (const id of [
    plain,
    { ...plain, ledgerId: 2 ** 53 - 1, entryId: 2 ** 40, partition: 11 },
    { ...plain, batchIndex: 4, batchSize: 10 },
  ]) {
    const official = new ScriptedId(id);
    expect(portIdOf(official, topicOf)).toEqual(id);
  }
});

it('a batch whose size is not told is taken for larger than any', () => {
  const official = new ScriptedId({ ...plain, batchIndex: 4 });
  expect(portIdOf(official, topicOf)).toEqual({ ...plain, batchIndex: 4, batchSize: UNKNOWN_BATCH_SIZE });
});

it('reads what a broker that dropped a repetition answers with', () => {
  const official = new ScriptedId({ ...plain, ledgerId: -1, entryId: -1 });
  expect(portIdOf(official, topicOf)).toEqual({ ...plain, ledgerId: -1, entryId: -1 });
});

it('skips unknown fields', () => {
  expect(portIdOf(bytesOf(0x08, 7, 0x10, 3, 0x42, 2, 0x08, 1), topicOf)).toEqual(plain);
});

it.each([
  ['a number that does not end', [0x08, 0xff]],
  ['no entry', [0x08, 7]],
  ['another wire type', [0x0d, 1, 2, 3, 4]],
  ['a number above 2^53-1', [0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0x10, 3]],
])('refuses %s', (_, bytes) => {
  expect(() => portIdOf(bytesOf(...bytes), topicOf)).toThrow(PulseworkError);
});

it('makes an id that the client can read, of the whole entry (R8)', () => {
  const known = (id: MessageId) => portIdOf(officialIdOf(module, id), topicOf);
  expect(known({ ...plain, partition: 2, batchIndex: 5, batchSize: 9 })).toEqual({ ...plain, partition: 2 });
});

it('an id that is none never reaches the client, which would end the process over it (R8, R11)', () => {
  for (const ledgerId of [NaN, 1.5, 2 ** 60, '7' as unknown as number]) {
    expect(() => officialIdOf(module, { ...plain, ledgerId })).toThrow(/message id field ledgerId/);
  }
});
