// `OrderedAdmission` decides which message of a key may be handled (K-51, K-52).
import { beforeEach, describe, expect, it } from 'vitest';
import type { ReceivedMessage } from '../../../../../src/core/message/message.js';
import {
  OrderedAdmission,
  type Admission,
  type ReturnReason,
} from '../../../../../src/pulsar/shared/redelivery/ordered-admission.js';
import { TOPIC, message } from './admission-kit.js';

const admitted: Admission = { outcome: 'admitted' };
const withoutGuarantee: Admission = { outcome: 'admitted-without-guarantee' };
const returned = (reason: ReturnReason): Admission => ({ outcome: 'returned', reason });

let gaveBack: number[];
let admission: OrderedAdmission;
beforeEach(() => {
  gaveBack = [];
  admission = new OrderedAdmission({ giveBack: ({ id }) => void gaveBack.push(id.entryId) });
  admission.connected(TOPIC, 1, true);
});

/** They arrive, each an entry of its own. */
function arrive(...entries: readonly number[]): readonly ReceivedMessage[] {
  const messages = entries.map((entryId) => message(entryId));
  for (const one of messages) admission.arrived([one]);
  return messages;
}

/** One entry arrives with these indexes of its batch. */
function arriveBatch(entryId: number, indexes: readonly number[], keys: readonly string[] = []) {
  const messages = indexes.map((batchIndex) => message(entryId, { batchIndex, key: keys[batchIndex] ?? 'a' }));
  admission.arrived(messages);
  return messages;
}

describe('K-51: the per-key ordering check before a message is handled', () => {
  it("lets a key's next message through to the application once the previous one is acknowledged", () => {
    const [first, second] = arrive(1, 2);
    expect(admission.acquire(first!)).toEqual(admitted);
    admission.acknowledged(first!.id);
    expect(admission.acquire(second!)).toEqual(admitted);
    expect(gaveBack).toEqual([]);
  });

  it('sends a message back to the broker while an earlier one of its key is unacknowledged', () => {
    const [, second] = arrive(1, 2);
    expect(admission.acquire(second!)).toEqual(returned('earlier-message-unresolved'));
    expect(gaveBack).toEqual([2]);
  });

  it('does not block a message behind an unacknowledged one of another key, or of the same key on another topic', () => {
    arrive(1);
    const other = message(2, { key: 'b' });
    const elsewhere = message(3, { topic: 'persistent://public/default/other' });
    admission.connected(elsewhere.id.topic, 1, true);
    admission.arrived([other]);
    admission.arrived([elsewhere]);
    expect(admission.acquire(other)).toEqual(admitted);
    expect(admission.acquire(elsewhere)).toEqual(admitted);
  });

  it('orders by ledger, entry and batch index, not by arrival', () => {
    const [later] = arrive(7);
    const batch = arriveBatch(5, [0, 1]);
    const nextLedger = message(0, { ledgerId: 2 });
    admission.arrived([nextLedger]);

    expect(admission.acquire(batch[0]!)).toEqual(admitted);
    admission.acknowledged(batch[0]!.id);
    expect(admission.acquire(batch[1]!)).toEqual(admitted);
    admission.acknowledged(batch[1]!.id);
    expect(admission.acquire(later!)).toEqual(admitted);
    expect(admission.acquire(nextLedger)).toEqual(returned('earlier-message-unresolved'));
  });

  it('admits a message even if a later message of the same key was nacked', () => {
    const [, failed] = arrive(1, 2);
    const [earlier] = arrive(0);
    admission.failed(failed!.id, true);
    expect(admission.acquire(earlier!)).toEqual(admitted);
  });

  it('treats an ack without a batch index as covering the whole entry', () => {
    const [first] = arriveBatch(1, [0, 1, 2]);
    const [second] = arrive(2);
    admission.acknowledged({ ...first!.id, batchIndex: -1 });
    expect(admission.acquire(second!)).toEqual(admitted);
  });

  it('treats indexes missing from a redelivered batch as acknowledged', () => {
    arriveBatch(1, [0, 1, 2]);
    const again = arriveBatch(1, [1, 2]);
    expect(admission.acquire(again[0]!)).toEqual(admitted);
  });
});

describe('K-51: an unacknowledged message keeps blocking its key', () => {
  it('after a nack, until its retry is acknowledged', () => {
    const [first, second, third, fourth] = arrive(1, 2, 3, 4);
    admission.acquire(first!);
    admission.failed(first!.id, true);
    expect(admission.acquire(second!)).toEqual(returned('key-awaiting-retry'));
    const [retry] = arrive(1);
    expect(admission.acquire(third!)).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire(retry!)).toEqual(admitted);
    admission.acknowledged(retry!.id);
    expect(admission.acquire(fourth!)).toEqual(returned('earlier-message-unresolved'));
    expect(gaveBack).toEqual([2, 3, 4]);
  });

  it('after it is sent back to the broker for redelivery, so later messages of the key are sent back too', () => {
    const [first, second, third] = arrive(1, 2, 3);
    admission.acquire(second!);
    admission.acquire(first!);
    admission.acknowledged(first!.id);
    expect(admission.acquire(third!)).toEqual(returned('earlier-message-unresolved'));
    const [secondAgain, thirdAgain] = arrive(2, 3);
    expect(admission.acquire(secondAgain!)).toEqual(admitted);
    admission.acknowledged(secondAgain!.id);
    expect(admission.acquire(thirdAgain!)).toEqual(admitted);
  });

  it.each([
    ['by id or by an ack timeout', () => admission.askedBack(message(1).id)],
    ['with the rest of its entry', () => admission.wentBack(message(1).id)],
  ])('after its redelivery is requested %s', (_, leave) => {
    const [first, second] = arrive(1, 2);
    leave();
    expect(admission.acquire(second!).outcome).toBe('returned');
    expect(admission.acquire(first!).outcome).toBe('returned');
    expect(gaveBack).toEqual([2]);
  });
});

describe('K-51: a repeated call to the per-key ordering check acquire()', () => {
  it('gives the same answer as the first acquire(), and a blocked message is sent back to the broker only once', () => {
    const [first, second] = arrive(1, 2);
    expect([admission.acquire(first!), admission.acquire(first!)]).toEqual([admitted, admitted]);
    expect(admission.acquire(second!)).toEqual(returned('earlier-message-unresolved'));
    admission.acknowledged(first!.id);
    expect(admission.acquire(second!)).toEqual(returned('earlier-message-unresolved'));
    expect(gaveBack).toEqual([2]);
  });

  it("rejects each message of a blocked batch, but requests the batch's redelivery only once", () => {
    arrive(1);
    const [a, b, c] = arriveBatch(2, [0, 1, 2]);
    expect([a!, b!, c!, b!].map((one) => admission.acquire(one).outcome)).toEqual(Array(4).fill('returned'));
    expect(gaveBack).toEqual([2]);
  });

  it('admits the redelivered copy and still rejects the copy that was sent back to the broker', () => {
    const [first, old] = arrive(1, 2);
    admission.acquire(first!);
    admission.acquire(old!);
    const [again] = arrive(2);
    admission.acknowledged(first!.id);
    expect(admission.acquire(old!)).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire(again!)).toEqual(admitted);
  });

  it('does not admit a duplicate of a message that is being handled', () => {
    const [first] = arrive(1);
    admission.acquire(first!);
    const [again] = arrive(1);
    expect(admission.acquire(again!)).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire(first!)).toEqual(admitted);
  });

  it('admits the redelivery of a message whose ack timeout expired', () => {
    const [first] = arrive(1);
    admission.acquire(first!);
    admission.askedBack(first!.id);
    const [again] = arrive(1);
    expect(admission.acquire(again!)).toEqual(admitted);
  });

  it('does not admit an acknowledged message, and does not request its redelivery', () => {
    const [first] = arrive(1);
    admission.acknowledged(first!.id);
    expect(admission.acquire(first!).outcome).toBe('returned');
    expect(gaveBack).toEqual([]);
  });

  it('gives a clone of a message object the same result as the original', () => {
    const [first, second] = arrive(1, 2);
    expect(admission.acquire({ ...second! })).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire({ ...first! })).toEqual(admitted);
  });
});

describe('sending a batch entry back to the broker to preserve key order', () => {
  it("also withholds the entry's other messages that are not yet admitted for handling, whatever their key", () => {
    arrive(1);
    const [handled, second, other] = arriveBatch(2, [0, 1, 2], ['b', 'a', 'c']);
    expect(admission.acquire(handled!)).toEqual(admitted);
    expect(admission.acquire(second!)).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire(other!).outcome).toBe('returned');
    expect(admission.acquire(handled!)).toEqual(admitted);
    const [handledAgain] = arriveBatch(2, [0, 1, 2], ['b', 'a', 'c']);
    expect(admission.acquire(handledAgain!).outcome).toBe('returned');
    expect(gaveBack).toEqual([2]);
  });

  it('requests no redelivery if a message of the entry was nacked, because that nack already redelivers the entry', () => {
    const [a, b] = arriveBatch(1, [0, 1]);
    admission.acquire(a!);
    admission.failed(a!.id, true);
    expect(admission.acquire(b!)).toEqual(returned('key-awaiting-retry'));
    expect(gaveBack).toEqual([]);
    const [aAgain, bAgain] = arriveBatch(1, [0, 1]);
    expect(admission.acquire(aAgain!)).toEqual(admitted);
    admission.acknowledged(aAgain!.id);
    expect(admission.acquire(bAgain!)).toEqual(admitted);
  });
});

describe('the per-key ordering check before a message is handled', () => {
  it('does not admit messages that arrived before a reconnect, but admits their redeliveries (K-52)', () => {
    const [first, second] = arrive(1, 2);
    admission.acquire(first!);
    admission.connected(TOPIC, 2, true);
    const again = message(1, { connection: 2 });
    admission.arrived([again]);

    expect(admission.acquire(first!)).toEqual(returned('superseded-connection'));
    expect(admission.acquire(second!)).toEqual(returned('superseded-connection'));
    expect(admission.acquire(again)).toEqual(admitted);
    expect(gaveBack).toEqual([]);
  });

  it("does not admit a lost connection's messages, even after a reconnect without ordering support (K-52)", () => {
    const [first] = arrive(1);
    admission.connectionLost(TOPIC);
    expect(admission.acquire(first!)).toEqual(returned('superseded-connection'));
    admission.connected(TOPIC, 2, false);
    expect(admission.acquire(first!)).toEqual(returned('superseded-connection'));
  });

  it('admits messages in any order, and tracks none, on a connection without ordering support (K-52)', () => {
    admission.connected(TOPIC, 2, false);
    const first = message(1, { connection: 2 });
    const second = message(2, { connection: 2 });
    admission.arrived([first]);
    admission.arrived([second]);
    expect([admission.acquire(second), admission.acquire(first)]).toEqual([withoutGuarantee, withoutGuarantee]);
    expect(admission.isEmpty).toBe(true);
  });

  it('does not track a message that arrives late on the old connection', () => {
    admission.connected(TOPIC, 2, true);
    arrive(1);
    expect(admission.isEmpty).toBe(true);
  });

  it('still blocks later messages of a key when connected() is called again for the same connection', () => {
    const [, second] = arrive(1, 2);
    admission.connected(TOPIC, 1, true);
    expect(admission.acquire(second!)).toEqual(returned('earlier-message-unresolved'));
  });
});

it('ordered admission accepts a keyless message, without an ordering guarantee (K-43)', () => {
  const keyless = message(1, { key: undefined });
  admission.arrived([keyless]);
  expect(admission.acquire(keyless)).toEqual(withoutGuarantee);
  expect(admission.isEmpty).toBe(true);
});

describe("K-51: the memory that tracks a key's unacknowledged messages for ordering", () => {
  it("is not freed by a redelivery request, but only once the key's next prefetched message is sent back to the broker too", () => {
    const [first, second] = arrive(1, 2);
    admission.askedBack(first!.id);
    expect(admission.size).toBe(2);
    expect(admission.acquire(second!)).toEqual(returned('key-awaiting-retry'));
    expect(admission.isEmpty).toBe(true);
  });

  it('is kept while a nacked message awaits its retry', () => {
    const [first] = arrive(1);
    admission.failed(first!.id, true);
    const [onItsWay] = arrive(2);
    expect(admission.acquire(onItsWay!)).toEqual(returned('key-awaiting-retry'));
    const [retry] = arrive(1);
    admission.acknowledged(retry!.id);
    expect(admission.isEmpty).toBe(true);
  });

  it("is freed when all of the key's messages are acknowledged", () => {
    for (let entry = 0; entry < 100; entry++) arriveBatch(entry, [0, 1, 2], ['a', 'b', `k${entry}`]);
    for (let entry = 0; entry < 100; entry++) admission.acknowledged(message(entry).id);
    expect(admission.isEmpty).toBe(true);
  });
});

describe('K-46: a redelivered message that follows a nacked message of the same key', () => {
  it('is admitted for handling, because another consumer must have acknowledged the nacked one', () => {
    const [first, second, third] = arrive(1, 2, 3);
    admission.failed(first!.id, true);
    admission.acquire(second!);
    const [secondAgain] = arrive(2);
    expect(admission.acquire(secondAgain!)).toEqual(admitted);
    expect(admission.acquire(third!)).toEqual(returned('earlier-message-unresolved'));
  });

  it('is not admitted for handling if its redelivery was requested before the earlier message was nacked', () => {
    const [first, second, third] = arrive(1, 2, 3);
    admission.acquire(first!);
    admission.acquire(second!);
    admission.failed(first!.id, true);
    const [secondAgain] = arrive(2);
    expect(admission.acquire(secondAgain!)).toEqual(returned('key-awaiting-retry'));
    expect(admission.acquire(third!)).toEqual(returned('key-awaiting-retry'));
  });

  it('is not admitted for handling if the broker has not been told about the nack', () => {
    const [first, second, third] = arrive(1, 2, 3);
    admission.failed(first!.id, false);
    admission.acquire(second!);
    const [secondAgain] = arrive(2);
    expect(admission.acquire(secondAgain!)).toEqual(returned('key-awaiting-retry'));
    expect(admission.acquire(third!)).toEqual(returned('key-awaiting-retry'));
  });

  it('is admitted for handling if the consumer requested redelivery of the nacked message first and of the later message second', () => {
    const [first, second, third] = arrive(1, 2, 3);
    admission.failed(first!.id, false);
    admission.askedBack(first!.id);
    admission.acquire(second!);
    const [secondAgain] = arrive(2);
    expect(admission.acquire(secondAgain!)).toEqual(admitted);
    expect(admission.acquire(third!)).toEqual(returned('earlier-message-unresolved'));
  });

  it('is not admitted for handling while an earlier message of its key that was sent back to the broker has not been redelivered', () => {
    const [first, second, third, fourth] = arrive(1, 2, 3, 4);
    admission.acquire(first!);
    admission.acquire(third!);
    admission.acquire(second!);
    const [thirdAgain] = arrive(3);
    admission.acknowledged(first!.id);
    expect(admission.acquire(thirdAgain!)).toEqual(returned('earlier-message-unresolved'));
    expect(admission.acquire(fourth!)).toEqual(returned('earlier-message-unresolved'));
  });
});
