// The search for the start of a chunked message.
import { expect, it } from 'vitest';
import type { MessageMetadata } from '../../../../../src/pulsar/client/protocol/message-metadata.js';
import { findFirstChunk } from '../../../../../src/pulsar/client/standalone/first-chunk.js';

const NOW_MS = 1_000_000;

/** A digit is that chunk of the message, `x` a recent message of another producer, and `o` an old one. */
function toMetadata(entry: string): MessageMetadata {
  const common = { producerName: 'p', sequenceId: 0, publishTime: entry === 'o' ? 0 : NOW_MS };
  return /\d/.test(entry) ? { ...common, uuid: 'u', chunkId: Number(entry) } : common;
}

it.each([
  ['oox', undefined],
  ['oo0', undefined],
  ['xx012', { ledgerId: 7, entryId: 2 }],
  ['012', { ledgerId: 7, entryId: 0 }],
  ['ooo0x1x2', { ledgerId: 7, entryId: 3 }],
  ['ooooo0x1xx2', { ledgerId: 7, entryId: 2 }],
  ['xx0x1xx2', { ledgerId: 0, entryId: 0 }],
  ['23', { ledgerId: 0, entryId: 0 }],
])('the last message of the ledger %s is read from %j', async (ledger, expected) => {
  const last = { ledgerId: 7, entryId: ledger.length - 1, partition: -1 };

  const found = await findFirstChunk(last, async ({ entryId }) => toMetadata(ledger[entryId]!));

  expect(found).toEqual(expected && { ...expected, partition: -1 });
});

it('the search falls back to the oldest message if an earlier entry cannot be read', async () => {
  const last = { ledgerId: 7, entryId: 9, partition: -1 };

  const found = await findFirstChunk(last, async ({ entryId }) => (entryId === 9 ? toMetadata('2') : undefined));

  expect(found).toEqual({ ledgerId: 0, entryId: 0, partition: -1 });
});

it('a last entry that cannot be read counts as a whole message', async () => {
  expect(await findFirstChunk({ ledgerId: 7, entryId: 9, partition: -1 }, async () => undefined)).toBeUndefined();
});
