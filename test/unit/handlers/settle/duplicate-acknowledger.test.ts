import { beforeEach, expect, it } from 'vitest';
import { minutes, seconds } from '../../../../src/core/base/options.js';
import type { MessageId } from '../../../../src/core/message/message-id.js';
import { DuplicateAcknowledger } from '../../../../src/handlers/settle/duplicate-acknowledger.js';
import { FakeClock } from '../../../../src/testing/faults/fake-clock.js';

const ID: MessageId = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic: 't' };

let clock: FakeClock;
let calls: number;
let fails: boolean;
let unsettled: boolean;
let copies: DuplicateAcknowledger;
beforeEach(() => {
  clock = new FakeClock();
  calls = 0;
  fails = true;
  unsettled = false;
  copies = new DuplicateAcknowledger({
    clock,
    random: () => 0.5,
    registry: { isUnsettled: () => unsettled },
    reporter: { logBrokerCallFailure: () => undefined } as never,
    subscription: { acknowledge: async () => undefined },
    calls: {
      run: async () => {
        calls++;
        if (fails) throw new Error('lost');
      },
    } as never,
  });
});

it("a duplicate's failed ack is retried with backoff until it succeeds", async () => {
  copies.add(ID);
  await clock.advanceBy(seconds(8));
  expect(calls).toBe(4);
  fails = false;
  await clock.advanceBy(minutes(10));
  expect(calls).toBe(5);
});

it("a duplicate's failed ack is not retried once the message is being handled again", async () => {
  copies.add(ID);
  await clock.advanceBy(0);
  unsettled = true;
  await clock.advanceBy(minutes(10));
  expect(calls).toBe(1);
  expect(clock.pendingTimers).toEqual([]);
});

it('only one ack retry is scheduled when the acks of two duplicates of the same message fail', async () => {
  copies.add(ID);
  await clock.advanceBy(0);
  copies.add(ID);
  await clock.advanceBy(0);
  expect(clock.pendingTimers).toHaveLength(1);
  copies.add({ ...ID, topic: 'another' });
  await clock.advanceBy(0);
  expect(clock.pendingTimers).toHaveLength(2);
  copies.close();
  expect(clock.pendingTimers).toEqual([]);
});
