// The adapter keeps the official client's message ids only while it needs them for settlement.
import type { MessageId } from 'pulsework';
import { expect, it } from 'vitest';
import { UnsettledIds } from '../../../../src/pulsar/official/unsettled-ids.js';

const idOf = (entryId: number, batchIndex = -1): MessageId => ({
  ledgerId: 1,
  entryId,
  partition: -1,
  batchIndex,
  batchSize: batchIndex < 0 ? 0 : 3,
  topic: 't',
});
const official = (name: string) => ({ serialize: () => new Uint8Array(), toString: () => name });

function withBatch(): UnsettledIds {
  const ids = new UnsettledIds();
  for (const index of [0, 1, 2]) ids.markReceived(idOf(1, index), official(`b${index}`));
  return ids;
}

it('UnsettledIds removes the id of an unbatched message after an ack or a nack', () => {
  const ids = new UnsettledIds();
  for (const entry of [1, 2]) ids.markReceived(idOf(entry), official(`m${entry}`));
  expect(ids.markAcknowledged(idOf(1))).toBe(true);
  ids.markNacked('1:2');
  expect([ids.size, ids.findOfficialId(idOf(1)), ids.findAnyUnsettledId()]).toEqual([0, undefined, undefined]);
});

it("UnsettledIds returns an unacknowledged message for a batch's entry id, and nothing once the whole batch is acknowledged", () => {
  const ids = withBatch();
  expect(ids.markAcknowledged(idOf(1, 0))).toBe(false);
  expect(String(ids.findUnsettledIdInEntry(idOf(1)))).toBe('b1');
  ids.markAcknowledged(idOf(1, 1));
  expect(ids.markAcknowledged(idOf(1, 2))).toBe(true);
  expect(ids.findUnsettledIdInEntry(idOf(1))).toBeUndefined();
});

it("UnsettledIds still returns the official client's id object for an acknowledged batch message after its entry is nacked", () => {
  const ids = withBatch();
  ids.markAcknowledged(idOf(1, 0));
  ids.markNacked('1:1');
  expect(String(ids.findOfficialId(idOf(1, 0)))).toBe('b0');
  expect(ids.findUnsettledIdInEntry(idOf(1))).toBeUndefined();
});

it("UnsettledIds returns the official client's newest id object for a redelivered message", () => {
  const ids = new UnsettledIds();
  ids.markReceived(idOf(1), official('old'));
  ids.markReceived(idOf(1), official('new'));
  expect(String(ids.findOfficialId(idOf(1)))).toBe('new');
});

it('UnsettledIds treats all ids up to a cumulative ack as acknowledged, including part of a batch', () => {
  const ids = withBatch();
  ids.markReceived(idOf(0), official('before'));
  ids.markReceived(idOf(2), official('after'));
  ids.markAcknowledgedUpTo(idOf(1, 1));
  expect(ids.findOfficialId(idOf(0))).toBeUndefined();
  expect(String(ids.findUnsettledIdInEntry(idOf(1)))).toBe('b2');
  expect(String(ids.findOfficialId(idOf(2)))).toBe('after');
});

it('UnsettledIds removes an id at the second disconnect unless its message was redelivered in between', () => {
  const ids = withBatch();
  ids.markReceived(idOf(2), official('elsewhere'));
  ids.onConnectionLost();
  expect(String(ids.findOfficialId(idOf(2)))).toBe('elsewhere');
  ids.markReceived(idOf(1, 0), official('again'));
  ids.onConnectionLost();
  expect([String(ids.findOfficialId(idOf(1, 0))), ids.findOfficialId(idOf(2)), ids.size]).toEqual([
    'again',
    undefined,
    1,
  ]);
  ids.onConnectionLost();
  expect(ids.size).toBe(0);
});

it('UnsettledIds stores the ids of at most 1,000 acknowledged batches, and evicts the oldest', () => {
  const ids = new UnsettledIds();
  for (let entry = 0; entry < 3_000; entry++) {
    ids.markReceived(idOf(entry, 0), official('x'));
    ids.markAcknowledged(idOf(entry, 0));
  }
  expect([ids.size, ids.findOfficialId(idOf(0, 0))]).toEqual([1_000, undefined]);
});
