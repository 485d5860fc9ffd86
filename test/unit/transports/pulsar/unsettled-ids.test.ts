// The client's ids of what is unsettled: kept as long as they are needed and no longer.
import type { MessageId } from 'pulsework';
import { expect, it } from 'vitest';
import { UnsettledIds } from '../../../../src/transports/pulsar/unsettled-ids.js';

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
  for (const index of [0, 1, 2]) ids.received(idOf(1, index), official(`b${index}`));
  return ids;
}

it('the id of an unbatched message is forgotten after an ack or a nack', () => {
  const ids = new UnsettledIds();
  for (const entry of [1, 2]) ids.received(idOf(entry), official(`m${entry}`));
  expect(ids.acknowledged(idOf(1))).toBe(true);
  ids.nacked('1:2');
  expect([ids.size, ids.find(idOf(1)), ids.anyUnsettled()]).toEqual([0, undefined, undefined]);
});

it('a batch can be nacked through any unsettled message until all are acknowledged', () => {
  const ids = withBatch();
  expect(ids.acknowledged(idOf(1, 0))).toBe(false);
  expect(String(ids.unsettledOf(idOf(1)))).toBe('b1');
  ids.acknowledged(idOf(1, 1));
  expect(ids.acknowledged(idOf(1, 2))).toBe(true);
  expect(ids.unsettledOf(idOf(1))).toBeUndefined();
});

it("a batch message's id stays available after its ack and after its entry is nacked", () => {
  const ids = withBatch();
  ids.acknowledged(idOf(1, 0));
  ids.nacked('1:1');
  expect(String(ids.find(idOf(1, 0)))).toBe('b0');
  expect(ids.unsettledOf(idOf(1))).toBeUndefined();
});

it("a redelivered message's id replaces the earlier one", () => {
  const ids = new UnsettledIds();
  ids.received(idOf(1), official('old'));
  ids.received(idOf(1), official('new'));
  expect(String(ids.find(idOf(1)))).toBe('new');
});

it('a cumulative ack settles all earlier ids, including part of a batch', () => {
  const ids = withBatch();
  ids.received(idOf(0), official('before'));
  ids.received(idOf(2), official('after'));
  ids.acknowledgedUpTo(idOf(1, 1));
  expect(ids.find(idOf(0))).toBeUndefined();
  expect(String(ids.unsettledOf(idOf(1)))).toBe('b2');
  expect(String(ids.find(idOf(2)))).toBe('after');
});

it('an id is forgotten if its message is not redelivered before the next disconnect', () => {
  const ids = withBatch();
  ids.received(idOf(2), official('elsewhere'));
  ids.connectionLost();
  expect(String(ids.find(idOf(2)))).toBe('elsewhere');
  ids.received(idOf(1, 0), official('again'));
  ids.connectionLost();
  expect([String(ids.find(idOf(1, 0))), ids.find(idOf(2)), ids.size]).toEqual(['again', undefined, 1]);
  ids.connectionLost();
  expect(ids.size).toBe(0);
});

it('at most 1,000 settled batches are remembered', () => {
  const ids = new UnsettledIds();
  for (let entry = 0; entry < 3_000; entry++) {
    ids.received(idOf(entry, 0), official('x'));
    ids.acknowledged(idOf(entry, 0));
  }
  expect([ids.size, ids.find(idOf(0, 0))]).toEqual([1_000, undefined]);
});
