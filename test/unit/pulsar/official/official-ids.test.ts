// Parsing and constructing the official client's serialized message ids.
import { PulseworkError, type MessageId } from 'pulsework';
import { expect, it } from 'vitest';
import type { OfficialModule } from '../../../../src/pulsar/official/official-client.js';
import { UNKNOWN_BATCH_SIZE, toOfficialEntryId, toMessageId } from '../../../../src/pulsar/official/official-ids.js';
import { ScriptedId } from '../../../support/pulsar-client/scripted-id.js';

const plain: MessageId = { ledgerId: 7, entryId: 3, partition: -1, batchIndex: -1, batchSize: 0, topic: 't' };
const bytesOf = (...bytes: number[]) => ({ serialize: () => Uint8Array.from(bytes), toString: () => '' });
const topicOf = () => 't';

const module = { MessageId: ScriptedId } as unknown as OfficialModule;

it("toMessageId preserves every field of an official client's message id, including values up to 2^53-1", () => {
  for (const id of [
    plain,
    { ...plain, ledgerId: 2 ** 53 - 1, entryId: 2 ** 40, partition: 11 },
    { ...plain, batchIndex: 4, batchSize: 10 },
  ]) {
    const official = new ScriptedId(id);
    expect(toMessageId(official, topicOf)).toEqual(id);
  }
});

it('a batch id without a size gets UNKNOWN_BATCH_SIZE', () => {
  const official = new ScriptedId({ ...plain, batchIndex: 4 });
  expect(toMessageId(official, topicOf)).toEqual({ ...plain, batchIndex: 4, batchSize: UNKNOWN_BATCH_SIZE });
});

it('toMessageId accepts the id -1:-1 that the broker returns for a deduplicated message', () => {
  const official = new ScriptedId({ ...plain, ledgerId: -1, entryId: -1 });
  expect(toMessageId(official, topicOf)).toEqual({ ...plain, ledgerId: -1, entryId: -1 });
});

it('unknown fields in a serialized id are skipped', () => {
  expect(toMessageId(bytesOf(0x08, 7, 0x10, 3, 0x42, 2, 0x08, 1), topicOf)).toEqual(plain);
});

it.each([
  ['a truncated varint', [0x08, 0xff]],
  ['no entry id', [0x08, 7]],
  ['an unexpected wire type', [0x0d, 1, 2, 3, 4]],
  ['a number above 2^53-1', [0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0x10, 3]],
])('a serialized id with %s is rejected', (_, bytes) => {
  expect(() => toMessageId(bytesOf(...bytes), topicOf)).toThrow(PulseworkError);
});

it("toOfficialEntryId converts a batch message's id to the id of its whole entry, without batch index or size (R8)", () => {
  const known = (id: MessageId) => toMessageId(toOfficialEntryId(module, id), topicOf);
  expect(known({ ...plain, partition: 2, batchIndex: 5, batchSize: 9 })).toEqual({ ...plain, partition: 2 });
});

it('an invalid id is rejected before it can crash the addon (R8, R11)', () => {
  for (const ledgerId of [NaN, 1.5, 2 ** 60, '7' as unknown as number]) {
    expect(() => toOfficialEntryId(module, { ...plain, ledgerId })).toThrow(/message id field ledgerId/);
  }
});
