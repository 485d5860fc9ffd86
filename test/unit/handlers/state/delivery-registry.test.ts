import { beforeEach, describe, expect, it } from 'vitest';
import type { MessageId, ReceivedMessage } from '../../../../src/index.js';
import { DeliveryRecord } from '../../../../src/handlers/state/delivery-record.js';
import { DeliveryRegistry } from '../../../../src/handlers/state/delivery-registry.js';
import { FakeClock } from '../../../../src/testing.js';

const WINDOW_MS = 10_000;
let clock: FakeClock;
let asked: string[];
let answer: () => Promise<void>;
let registry: DeliveryRegistry;
beforeEach(() => {
  clock = new FakeClock();
  asked = [];
  answer = () => Promise.resolve();
  registry = new DeliveryRegistry({
    clock,
    duplicateWindowMs: WINDOW_MS,
    onDelayedNackRemoved: () => undefined,
    onRedeliveryRequestFailed: () => undefined,
    redeliver: (ids) => {
      asked.push(...ids.map((id) => `${id.entryId}`));
      return answer();
    },
  });
});

function message(entryId: number, rest: Partial<MessageId> = {}, redeliveryCount = 0, connection = 1): ReceivedMessage {
  const id = {
    ledgerId: 1,
    entryId,
    partition: -1,
    batchIndex: -1,
    batchSize: 0,
    topic: 'persistent://public/default/t',
    ...rest,
  };
  return { id, payload: new Uint8Array(), properties: {}, publishTimeMs: 0, redeliveryCount, connection };
}

const inBatch = (entryId: number, batchIndex: number, batchSize = 3): ReceivedMessage =>
  message(entryId, { batchIndex, batchSize });

function admitNew(arrived: ReceivedMessage): DeliveryRecord {
  const arrival = registry.admit(arrived);
  if (!(arrival instanceof DeliveryRecord)) {
    throw new Error(`expected a new record, got a copy of ${arrival.duplicateOf}`);
  }
  return arrival;
}

const fail = (record: DeliveryRecord): void =>
  record.scheduleRetry({ delayMs: 0, spendsAttempt: true, outage: undefined }, clock.now());

describe('duplicate deliveries', () => {
  it('duplicates of a queued or running message do not run the handler again, and the newest copy replaces the one in memory', () => {
    const record = admitNew(message(1));
    const copy = message(1, {}, 0, 2);
    expect(registry.admit(copy)).toEqual({ duplicateOf: 'in-progress', record });
    record.beginRun(0);
    expect(registry.admit(copy)).toEqual({ duplicateOf: 'in-progress', record });
    expect(record.message).toBe(copy);
  });

  it('of an acknowledged message are detected within the duplicate window, and treated as new messages once it has passed', async () => {
    registry.markAcknowledged(admitNew(message(1)));
    await clock.advanceBy(WINDOW_MS);
    expect(registry.admit(message(1))).toEqual({ duplicateOf: 'acknowledged' });
    await clock.advanceBy(1);
    expect(registry.admit(message(1))).toBeInstanceOf(DeliveryRecord);
  });

  it('duplicates of an acked message are detected, when ack receipts are off, only if the message had been redelivered before its ack', () => {
    registry = new DeliveryRegistry({
      clock,
      duplicateWindowMs: WINDOW_MS,
      hasAckReceipts: false,
      onDelayedNackRemoved: () => undefined,
      onRedeliveryRequestFailed: () => undefined,
      redeliver: () => Promise.resolve(),
    });
    registry.markAcknowledged(admitNew(message(1, {}, 1)));
    registry.markAcknowledged(admitNew(message(2)));

    expect(registry.admit(message(1, {}, 1))).toEqual({ duplicateOf: 'acknowledged' });
    // The broker forgets the redelivery count when it receives the acknowledgement.
    expect(registry.admit(message(1, {}, 0))).toEqual({ duplicateOf: 'acknowledged' });
    expect(registry.admit(message(2))).toBeInstanceOf(DeliveryRecord);
  });

  it('of a message with a delayed nack do not run the handler, and the nack is still sent when due', async () => {
    const record = admitNew(message(1));
    fail(record);
    registry.scheduleNack(record, clock.now() + 500);
    expect(registry.admit(message(1))).toEqual({ duplicateOf: 'nacked' });
    await clock.advanceBy(500);
    expect(asked).toEqual(['1']);
    expect(admitNew(message(1, {}, 1)).attempt).toBe(2);
  });

  it('duplicates that arrive while a redelivery request is in flight are handled as the redelivery, and the request is not retried if it fails', async () => {
    let answer: () => void = () => undefined;
    registry = new DeliveryRegistry({
      clock,
      duplicateWindowMs: WINDOW_MS,
      onDelayedNackRemoved: () => undefined,
      onRedeliveryRequestFailed: () => undefined,
      redeliver: (ids) =>
        new Promise((_, reject) => {
          asked.push(...ids.map((id) => `${id.entryId}`));
          answer = () => reject(new Error('no answer'));
        }),
    });
    registry.scheduleNack(admitNew(message(1)), clock.now());
    await clock.advanceBy(0);
    expect(registry.admit(message(1, {}, 1))).toBeInstanceOf(DeliveryRecord);
    answer();
    await clock.advanceBy(5_000);
    expect(asked).toEqual(['1']);
  });
});

describe("a message's delivery attempt numbers", () => {
  it("keep rising even if the broker's redelivery count resets", async () => {
    const record = admitNew(message(1));
    fail(record);
    registry.scheduleNack(record, clock.now() + 10);
    await clock.advanceBy(10);
    expect(admitNew(message(1, {}, 0)).attempt).toBe(2);
  });

  it("are the broker's redelivery count plus one for a message that is new to this process", () => {
    expect(admitNew(message(1, {}, 4)).attempt).toBe(5);
  });

  it("start at 1 for a message of a producer batch, because another message may have raised the entry's redelivery count", () => {
    expect(admitNew(message(1, { batchIndex: 0, batchSize: 2 }, 4)).attempt).toBe(1);
    expect(admitNew(message(2, { batchIndex: 0, batchSize: 1 }, 4)).attempt).toBe(5);
  });

  it('reset after the acknowledgement', async () => {
    const record = admitNew(message(1));
    fail(record);
    registry.markAcknowledged(record);
    await clock.advanceBy(WINDOW_MS + 1);
    expect(admitNew(message(1)).attempt).toBe(1);
  });
});

describe('a lost broker connection', () => {
  it('discards queued messages, still tracks running ones, and suspends delayed nacks until their messages are redelivered', async () => {
    const waiting = admitNew(message(1));
    const running = admitNew(message(2));
    running.beginRun(0);
    const held = admitNew(message(3));
    fail(held);
    registry.scheduleNack(held, clock.now() + 1_000);
    registry.connectionLost('persistent://public/default/t');
    await clock.advanceBy(500);
    expect(waiting.state).toBe('ended');
    expect(registry.admit(message(1, {}, 0, 2))).toBeInstanceOf(DeliveryRecord);
    expect(registry.admit(message(2, {}, 0, 2))).toMatchObject({ duplicateOf: 'in-progress' });
    expect(registry.admit(message(3, {}, 0, 2))).toEqual({ duplicateOf: 'nacked' });
    await clock.advanceBy(500);
    expect(asked).toEqual(['3']);
  });

  it('stops a delayed nack from being sent, and the message is handled on redelivery if its delay has passed', async () => {
    const held = admitNew(message(3));
    fail(held);
    registry.scheduleNack(held, clock.now() + 100);
    registry.connectionLost('persistent://public/default/t');
    await clock.advanceBy(10_000);
    expect(asked).toEqual([]);
    expect(admitNew(message(3, {}, 0, 2)).attempt).toBe(2);
  });

  it('does not reset the attempt count of a message that awaits an in-memory retry', () => {
    const kept = admitNew(message(1));
    fail(kept);
    registry.connectionLost('persistent://public/default/t');
    expect(admitNew(message(1, {}, 0, 2)).attempt).toBe(2);
  });
});

describe('nacks and duplicate detection for batched entries', () => {
  it('an entry is nacked only when none of its messages is waiting or running', async () => {
    const a = admitNew(inBatch(1, 0));
    const b = admitNew(inBatch(1, 1));
    a.beginRun(0);
    b.beginRun(0);
    registry.scheduleNack(a, clock.now() + 100);
    await clock.advanceBy(1_000);
    expect(asked).toEqual([]);
    registry.markAcknowledged(b);
    await clock.advanceBy(0);
    expect(asked).toEqual(['1']);
  });

  it('an in-memory retry does not delay the nack of its entry', async () => {
    const a = admitNew(inBatch(1, 0));
    const b = admitNew(inBatch(1, 1));
    b.beginRun(0);
    registry.scheduleNack(a, clock.now() + 100);
    await clock.advanceBy(100);
    b.enterWait('delayed');
    registry.onRecordIdle(b);
    await clock.advanceBy(0);
    expect(asked).toEqual(['1']);
    expect(registry.admit(inBatch(1, 1))).toEqual({ duplicateOf: 'in-progress', record: b });
  });

  it('when an entry is redelivered, its acknowledged messages do not run again and those with a pending delay still wait', async () => {
    const a = admitNew(inBatch(1, 0));
    const b = admitNew(inBatch(1, 1));
    const c = admitNew(inBatch(1, 2));
    registry.markAcknowledged(a);
    fail(b);
    registry.scheduleNack(b, clock.now() + 100);
    fail(c);
    registry.scheduleNack(c, clock.now() + 1_000);
    await clock.advanceBy(100);
    expect(asked).toEqual(['1']);
    expect(registry.admit(inBatch(1, 0))).toEqual({ duplicateOf: 'acknowledged' });
    expect(admitNew(inBatch(1, 1)).attempt).toBe(2);
    expect(registry.admit(inBatch(1, 2))).toEqual({ duplicateOf: 'nacked' });
    registry.markAcknowledged(aliveRecord(inBatch(1, 1)));
    await clock.advanceBy(900);
    expect(asked).toEqual(['1', '1']);
    expect(admitNew(inBatch(1, 2)).attempt).toBe(2);
  });

  it('a duplicate from a fully acknowledged batch is detected within the duplicate window, and treated as new afterwards', async () => {
    for (const index of [0, 1, 2]) registry.markAcknowledged(admitNew(inBatch(1, index)));
    expect(registry.admit(inBatch(1, 1))).toEqual({ duplicateOf: 'acknowledged' });
    await clock.advanceBy(WINDOW_MS + 1);
    expect(registry.admit(inBatch(1, 1))).toBeInstanceOf(DeliveryRecord);
  });

  it('only the latest 10,000 partly acknowledged entries are remembered for duplicate detection', () => {
    for (let entry = 0; entry < 10_001; entry++) registry.markAcknowledged(admitNew(inBatch(entry, 0)));
    expect(registry.admit(inBatch(10_000, 0))).toEqual({ duplicateOf: 'acknowledged' });
    expect(registry.admit(inBatch(0, 0))).toBeInstanceOf(DeliveryRecord);
  });
});

function aliveRecord(copy: ReceivedMessage): DeliveryRecord {
  const arrival = registry.admit(copy);
  if (arrival instanceof DeliveryRecord || arrival.duplicateOf !== 'in-progress') {
    throw new Error('expected a copy of a live record');
  }
  return arrival.record;
}

describe("a batch message that arrives during its entry's redelivery request", () => {
  /** The first of three waits; the request that asks for it fails after a second. */
  async function askedBack(): Promise<void> {
    answer = () => new Promise((_, reject) => clock.setTimer(1_000, () => reject(new Error('no answer'))));
    const record = admitNew(inBatch(1, 0));
    fail(record);
    registry.scheduleNack(record, clock.now());
    await clock.advanceBy(0);
    answer = () => Promise.resolve();
  }

  it('does not cancel the retry of that request, if the message is a first delivery and not the nacked one', async () => {
    await askedBack();
    registry.markAcknowledged(admitNew(inBatch(1, 1)));
    await clock.advanceBy(5_000);

    expect(asked).toEqual(['1', '1']);
  });

  it('cancels the retry of that request, if the message is the nacked one', async () => {
    await askedBack();
    registry.markAcknowledged(admitNew(inBatch(1, 0)));
    await clock.advanceBy(5_000);

    expect(asked).toEqual(['1']);
  });
});

it('duplicates are detected for the latest 50,000 acknowledged messages, and much older ids are forgotten', () => {
  for (let entryId = 0; entryId <= 100_000; entryId++) registry.markAcknowledged(admitNew(message(entryId)));

  expect(registry.admit(message(50_001))).toEqual({ duplicateOf: 'acknowledged' });
  expect(registry.admit(message(0))).toBeInstanceOf(DeliveryRecord);
});
