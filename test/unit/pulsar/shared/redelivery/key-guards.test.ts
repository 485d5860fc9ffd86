import { beforeEach, describe, expect, it } from 'vitest';
import { copyProperties } from '../../../../../src/core/message/properties.js';
import type { ReceivedMessage } from '../../../../../src/core/message/message.js';
import { KeyGuards } from '../../../../../src/pulsar/shared/redelivery/key-guards.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';

const TOPIC = 'persistent://public/default/accounts';
const DELAY_MS = 5_000;

let clock: FakeClock;
let guards: KeyGuards;
beforeEach(() => {
  clock = new FakeClock();
  guards = new KeyGuards(clock);
});

function message(
  entryId: number,
  { key = 'a', batchIndex = -1, topic = TOPIC, ...rest }: Partial<ReceivedMessage> & BatchPlace = {},
): ReceivedMessage {
  return {
    id: {
      ledgerId: 1,
      entryId,
      partition: topic === TOPIC ? -1 : 1,
      batchIndex,
      batchSize: batchIndex < 0 ? 0 : 3,
      topic,
    },
    payload: new Uint8Array(),
    properties: copyProperties({}),
    key,
    publishTimeMs: 0,
    redeliveryCount: 0,
    connection: 1,
    ...rest,
  };
}
interface BatchPlace {
  readonly batchIndex?: number;
  readonly topic?: string;
}

describe('K-43: the message key that a nack blocks to preserve order', () => {
  it('is the ordering key when there is one', () => {
    guards.add(message(1, { key: 'same', orderingKey: Buffer.from('x') }), DELAY_MS);
    expect(guards.turnsBack(message(2, { key: 'same', orderingKey: Buffer.from('y') }))).toBe(false);
    expect(guards.turnsBack(message(3, { key: 'other', orderingKey: Buffer.from('x') }))).toBe(true);
  });

  it('matches a later message that has the same key as UTF-8 bytes instead of a string', () => {
    guards.add(message(1, { key: 'привет' }), DELAY_MS);
    expect(guards.turnsBack(message(2, { key: Buffer.from('привет') }))).toBe(true);
  });

  it('may be the empty string', () => {
    expect(guards.add(message(1, { key: '' }), DELAY_MS)).toBe(true);
    expect(guards.turnsBack(message(2, { key: '' }))).toBe(true);
  });

  it('is never taken from a nacked keyless or chunked message, but a later chunked message with a blocked key is sent back', () => {
    const { key: _, ...keyless } = message(1);
    const chunked = { ...message(2), id: { ...message(2).id, firstChunk: { ledgerId: 1, entryId: 1, partition: -1 } } };
    expect(guards.add(keyless, DELAY_MS)).toBe(false);
    expect(guards.add(chunked, DELAY_MS)).toBe(false);
    guards.add(message(0), DELAY_MS);
    expect(guards.turnsBack(chunked)).toBe(true);
    expect(guards.turnsBack({ ...keyless, id: message(3).id })).toBe(false);
    expect(guards.size).toBe(1);
  });

  it('is not blocked on other topics', () => {
    guards.add(message(1), DELAY_MS);
    expect(guards.turnsBack(message(2, { topic: `${TOPIC}-partition-1` }))).toBe(false);
  });
});

describe('K-44: a message key that is blocked after a nack to preserve order', () => {
  it('has its later entries sent back to the broker, while earlier entries and other keys are delivered', () => {
    guards.add(message(5), DELAY_MS);
    expect(guards.turnsBack(message(6))).toBe(true);
    expect(guards.turnsBack(message(4))).toBe(false);
    expect(guards.turnsBack(message(6, { key: 'b' }))).toBe(false);
  });

  it('still allows delivery of the nacked message and the rest of its batch', () => {
    guards.add(message(5, { batchIndex: 1 }), DELAY_MS);
    expect([0, 1, 2].map((batchIndex) => guards.turnsBack(message(5, { batchIndex })))).toEqual([false, false, false]);
  });

  it('causes a message to be sent back to the broker only if an earlier nacked message of that key is still unacknowledged', () => {
    guards.add(message(7), DELAY_MS);
    guards.add(message(5), DELAY_MS);
    expect(guards.turnsBack(message(6))).toBe(true);
    guards.acknowledged(message(5).id);
    expect(guards.turnsBack(message(6))).toBe(false);
    expect(guards.turnsBack(message(8))).toBe(true);
  });

  it('has every message of a later batch sent back to the broker', () => {
    guards.add(message(5), DELAY_MS);
    expect([0, 1, 2].map((batchIndex) => guards.turnsBack(message(6, { batchIndex })))).toEqual([true, true, true]);
    expect(guards.size).toBe(1);
  });

  it('has an entry of a later ledger sent back to the broker, even with a lower entry id', () => {
    guards.add(message(5), DELAY_MS);
    expect(guards.turnsBack({ ...message(0), id: { ...message(0).id, ledgerId: 2 } })).toBe(true);
  });
});

describe('K-46: a message key that is blocked after a nack to preserve order', () => {
  it('is released only when all its nacked messages are acknowledged', () => {
    guards.add(message(1), DELAY_MS);
    guards.add(message(2), DELAY_MS);
    guards.acknowledged(message(1).id);
    expect(guards.turnsBack(message(3))).toBe(true);
    guards.acknowledged(message(2).id);
    expect(guards.turnsBack(message(3))).toBe(false);
    expect(guards.size).toBe(0);
  });

  it('is released only when every nacked message of a batch is acknowledged', () => {
    guards.add(message(1, { batchIndex: 0 }), DELAY_MS);
    guards.add(message(1, { batchIndex: 2 }), DELAY_MS);
    guards.acknowledged(message(1, { batchIndex: 1 }).id);
    guards.acknowledged(message(1, { batchIndex: 0 }).id);
    expect(guards.turnsBack(message(2))).toBe(true);
    guards.acknowledged(message(1, { batchIndex: 2 }).id);
    expect(guards.turnsBack(message(2))).toBe(false);
  });

  it('is released when the broker redelivers the later messages that were sent back to it', () => {
    guards.add(message(1), DELAY_MS);
    expect(guards.turnsBack(message(2))).toBe(true);
    expect(guards.turnsBack(message(3))).toBe(true);
    expect(guards.turnsBack(message(2))).toBe(false);
    expect(guards.turnsBack(message(3))).toBe(false);
    expect(guards.size).toBe(0);
  });

  it('stays blocked until every message that was sent back to the broker has been redelivered', () => {
    guards.add(message(1), DELAY_MS);
    expect([2, 4].map((entryId) => guards.turnsBack(message(entryId)))).toEqual([true, true]);
    expect([2, 3, 5].map((entryId) => guards.turnsBack(message(entryId)))).toEqual([false, false, true]);
    expect([4, 5, 6].map((entryId) => guards.turnsBack(message(entryId)))).toEqual([false, false, false]);
    expect(guards.size).toBe(0);
  });

  it('is blocked again when a redelivered message is nacked', () => {
    guards.add(message(1), DELAY_MS);
    expect([2, 3].map((entryId) => guards.turnsBack(message(entryId)))).toEqual([true, true]);
    expect(guards.turnsBack(message(2))).toBe(false);
    guards.add(message(2), DELAY_MS);
    expect(guards.turnsBack(message(3))).toBe(true);
    guards.acknowledged(message(2).id);
    expect(guards.turnsBack(message(3))).toBe(false);
  });

  it("is released when its own topic's connection is lost", () => {
    guards.add(message(1), DELAY_MS);
    guards.add(message(1, { topic: `${TOPIC}-partition-1` }), DELAY_MS);
    guards.connectionLost(TOPIC);
    expect(guards.turnsBack(message(2))).toBe(false);
    expect(guards.turnsBack(message(2, { topic: `${TOPIC}-partition-1` }))).toBe(true);
  });

  it('is released 60 s after the nack delay ends', async () => {
    guards.add(message(1), DELAY_MS);
    await clock.advanceBy(DELAY_MS + 59_999);
    expect(guards.turnsBack(message(2))).toBe(true);
    await clock.advanceBy(1);
    expect(guards.turnsBack(message(3))).toBe(false);
  });

  it('stays blocked until 60 s after its last nack delay ends, and a new nack extends that time', async () => {
    guards.add(message(1), 100_000);
    guards.add(message(2), DELAY_MS);
    await clock.advanceBy(159_999);
    expect(guards.turnsBack(message(3))).toBe(true);
    guards.add(message(1), DELAY_MS);
    await clock.advanceBy(DELAY_MS + 59_999);
    expect(guards.turnsBack(message(4))).toBe(true);
  });

  it('stays blocked after 24 hours if the nack delay is infinite', async () => {
    guards.add(message(1), Infinity);
    await clock.advanceBy(86_400_000);
    expect(guards.turnsBack(message(2))).toBe(true);
  });

  it('stays blocked for later messages when the nacked message is redelivered but not yet acknowledged', () => {
    guards.add(message(1), 0);
    expect(guards.turnsBack(message(1, { redeliveryCount: 1 }))).toBe(false);
    expect(guards.turnsBack(message(2))).toBe(true);
  });
});

it('a key stays blocked until its messages sent back to the broker are redelivered, even after the nacked one is acked (K-46)', () => {
  guards.add(message(1), Infinity);
  guards.wentBack(message(2));
  guards.wentBack(message(2, { key: 'other' }));
  guards.acknowledged(message(1).id);
  expect([message(4), message(2), message(5), message(3)].map((one) => guards.turnsBack(one))).toEqual([
    true,
    false,
    true,
    false,
  ]);
});

describe('K-47: a redelivered batch', () => {
  it('releases the block that a nacked message put on its key if the broker omits that message from the batch', () => {
    guards.add(message(1, { batchIndex: 0 }), DELAY_MS);
    guards.add(message(1, { batchIndex: 2 }), DELAY_MS);
    guards.cameAgain(message(1).id, [1, 2]);
    guards.acknowledged(message(1, { batchIndex: 2 }).id);
    expect(guards.size).toBe(0);
  });

  it('unblocks the key if none of the nacked batch indexes is in the redelivery', () => {
    guards.add(message(1, { batchIndex: 0 }), DELAY_MS);
    guards.cameAgain(message(1).id, [1, 2]);
    expect(guards.size).toBe(0);
  });
});

it('no key remains blocked once all nacked messages are acknowledged', () => {
  for (let entry = 0; entry < 1_000; entry++) guards.add(message(entry, { key: `k${entry}` }), DELAY_MS);
  for (let entry = 0; entry < 1_000; entry++) guards.acknowledged(message(entry).id);
  expect(guards.size).toBe(0);
});
