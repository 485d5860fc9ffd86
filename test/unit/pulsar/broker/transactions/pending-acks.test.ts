// What may be acknowledged in a transaction, and what its end does to the subscription: T-10 to T-20, one by one.
import { describe, expect, it } from 'vitest';
import type { PendingAckStore } from '../../../../../src/pulsar/broker/transactions/pending-ack-store.js';
import { PulseworkError, TransportError } from '../../../../../src/core/base/errors.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import {
  A,
  B,
  C,
  loggedWorld,
  pendingAcksOf,
  places,
  TestSubscription,
  withheld,
  type PendingWorld,
} from './pending-ack-kit.js';

const SUBJECT = '[persistent://public/default/orders][s] Transaction:';

function conflict(text: string): object {
  return { code: 'TRANSACTION_CONFLICT', retriable: false, message: `${SUBJECT}${text}` };
}

describe('an individual ack in a transaction', () => {
  it('conflicts if the message is already acknowledged (T-10)', async () => {
    const { acks, subscription } = loggedWorld();
    subscription.normalAck(3);
    const text = '(1,1) try to ack message:7:3 already acked before.';
    await expect(acks.acknowledge(A, places(3))).rejects.toMatchObject(conflict(text));
  });

  it.each([
    ['another transaction', B, '(1,2)'],
    ['its own transaction', A, '(1,1)'],
  ])('conflicts if the message is pending in %s (T-10)', async (_, transaction, text) => {
    const { acks } = loggedWorld();
    await acks.acknowledge(A, places(3));
    const refused = conflict(`${text} try to ack message:7:3 in pending ack status.`);
    await expect(acks.acknowledge(transaction, places(3))).rejects.toMatchObject(refused);
  });

  it('conflicts with a concurrent ack of the same message (T-10)', async () => {
    const { acks } = loggedWorld();
    const both = await Promise.allSettled([acks.acknowledge(A, places(3)), acks.acknowledge(B, places(3))]);
    expect(both.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
  });

  it('conflicts within a batch only for the same batch index (T-10)', async () => {
    const { acks, subscription } = loggedWorld({ batches: { 3: 4 } });
    await acks.acknowledge(A, places('3/0', '3/1'));
    await acks.acknowledge(B, places('3/2'));
    const pending = conflict('(1,2) try to ack batch message:7:3 in pending ack status.');
    await expect(acks.acknowledge(B, places('3/1'))).rejects.toMatchObject(pending);
    subscription.normalAck(3, 3);
    const acked = conflict('(1,2) try to ack message:7:3 already acked before.');
    await expect(acks.acknowledge(B, places('3/3'))).rejects.toMatchObject(acked);
  });

  it('of a whole batch conflicts with any pending index of that batch (T-10)', async () => {
    const { acks } = loggedWorld({ batches: { 3: 4 } });
    await acks.acknowledge(A, places('3/0'));
    const refused = conflict('(1,2) try to ack message:7:3 in pending ack status.');
    await expect(acks.acknowledge(B, places(3))).rejects.toMatchObject(refused);
  });

  it('applies to all ids in a list or to none (T-11)', async () => {
    const world = loggedWorld();
    const { acks, subscription } = world;
    await acks.acknowledge(A, places(3));
    subscription.take();
    await expect(acks.acknowledge(B, places(1, 2, 3, 4))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    expect(subscription.take()).toEqual([]);
    expect(withheld(world)).toEqual([3]);
    await acks.acknowledge(C, places(1, 2, 4));
  });

  it('succeeds without a conflict if its list names the same message twice (T-11)', async () => {
    const { acks, subscription } = loggedWorld();
    await acks.acknowledge(A, places(3, 3));
    await acks.commit(A);
    expect(subscription.take()).toEqual(['left 3', 'acknowledged 3']);
  });
});

describe('a cumulative acknowledgement in a transaction', () => {
  it('must name exactly one message (T-12)', async () => {
    const { acks } = loggedWorld();
    const message = `${SUBJECT}(1,1) invalid cumulative ack received with multiple message ids.`;
    const refused = { code: 'NOT_ALLOWED', message };
    await expect(acks.acknowledgeUpTo(A, places(1, 2))).rejects.toMatchObject(refused);
    await expect(acks.acknowledgeUpTo(A, [])).rejects.toMatchObject(refused);
  });

  it('at or before the mark-delete position is a conflict (T-12)', async () => {
    const { acks, subscription } = loggedWorld();
    subscription.normalAckUpTo(4);
    const text = "(1,1) try to cumulative ack position: 7:4 within range of cursor's markDeletePosition: 7:4";
    await expect(acks.acknowledgeUpTo(A, places(4))).rejects.toMatchObject(conflict(text));
    await acks.acknowledgeUpTo(A, places(5));
  });

  it("conflicts with another transaction's cumulative ack until that transaction ends (T-12)", async () => {
    const { acks } = loggedWorld();
    await acks.acknowledgeUpTo(A, places(4));
    const text = '(1,2) try to cumulative batch ack position: 7:6 within range of current currentPosition: 7:4';
    await expect(acks.acknowledgeUpTo(B, places(6))).rejects.toMatchObject(conflict(text));
    await acks.abort(A);
    await acks.acknowledgeUpTo(B, places(6));
  });

  it('can only move forward within one transaction, including inside a batch (T-12)', async () => {
    const { acks, subscription } = loggedWorld({ batches: { 6: 3 } });
    await acks.acknowledgeUpTo(A, places(4));
    await expect(acks.acknowledgeUpTo(A, places(4))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    await acks.acknowledgeUpTo(A, places('6/0'));
    await acks.acknowledgeUpTo(A, places('6/1'));
    await expect(acks.acknowledgeUpTo(A, places('6/0'))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    await acks.acknowledgeUpTo(A, places('6/2'));
    await expect(acks.acknowledgeUpTo(A, places(6))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    subscription.take();
    await acks.commit(A);
    expect(subscription.take()).toEqual(['acknowledged up to 6']);
  });
});

describe('recording a transactional ack', () => {
  it("writes nothing to the pending ack store if the ack conflicts with another transaction's (T-13)", async () => {
    const appended: string[] = [];
    const appendIndividual = async (transaction: string): Promise<void> => void appended.push(transaction);
    const { acks } = loggedWorld({}, { appendIndividual });
    await acks.acknowledge(A, places(3));
    await expect(acks.acknowledge(B, places(3))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    expect(appended).toEqual([A]);
  });

  it('leaves the message pending until the transaction ends if the write fails (T-13)', async () => {
    const failed = new PulseworkError('STORE_FAILED', 'no answer');
    const world = loggedWorld({}, { appendIndividual: () => Promise.reject(failed) });
    const { acks, subscription } = world;
    await expect(acks.acknowledge(A, places(3))).rejects.toBe(failed);
    expect(withheld(world)).toEqual([3]);
    await expect(acks.acknowledge(B, places(3))).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    await acks.abort(A);
    expect(withheld(world)).toEqual([]);
    expect(subscription.take()).toEqual(['redelivered 3']);
  });

  it.each(['acknowledge', 'acknowledgeUpTo'] as const)(
    'leaves no ack pending if the store rejects %s() with TRANSACTION_ENDED',
    async (call) => {
      const ended = new TransportError('TRANSACTION_ENDED', 'late', { retriable: false });
      const append = (): Promise<void> => Promise.reject(ended);
      const world = loggedWorld({}, { appendIndividual: append, appendCumulative: append });
      await expect(world.acks[call](A, places(3))).rejects.toBe(ended);
      expect(withheld(world)).toEqual([]);
      expect(world.acks.transactions).toEqual([]);
    },
  );
});

describe('an acknowledgement without a transaction', () => {
  it('takes effect on a pending message, and an abort does not redeliver it (T-14)', async () => {
    const { acks, subscription } = loggedWorld();
    await acks.acknowledge(A, places(3, 4));
    subscription.normalAck(3);
    subscription.take();
    await acks.abort(A);
    expect(subscription.take()).toEqual(['redelivered 4']);
  });

  it("removes the message from its transaction's pending acks (T-14)", async () => {
    const { acks, subscription } = loggedWorld({ batches: { 3: 2 } });
    await acks.acknowledge(A, places('3/0', 4));
    subscription.normalAck(3, 0);
    subscription.normalAckUpTo(4);
    expect(acks.transactions).toEqual([]);
  });

  it('can take one message out of a pending transactional ack, and an abort still redelivers the rest (T-14)', async () => {
    const world = loggedWorld();
    await world.acks.open();
    const recording = world.acks.acknowledge(A, places(3, 4));
    world.subscription.normalAck(3);
    await recording;
    await world.acks.abort(A);
    expect(world.subscription.take()).toContain('redelivered 4');
  });

  it('of one batch index leaves the other indexes pending (T-14)', async () => {
    const { acks, subscription } = loggedWorld({ batches: { 3: 3 } });
    await acks.acknowledge(A, places('3/0', '3/1'));
    subscription.normalAck(3, 0);
    subscription.take();
    await acks.commit(A);
    // The first again: storing it may have failed.
    expect(subscription.take()).toEqual(['acknowledged 3/0', 'acknowledged 3/1']);
  });
});

describe('a message with a pending transactional ack', () => {
  it('is withheld from dispatch, and a batch is withheld once all its indexes are pending (T-15)', async () => {
    const world = loggedWorld({ batches: { 3: 3 } });
    const { acks, subscription } = world;
    await acks.acknowledge(A, places('3/0', 5));
    expect(withheld(world)).toEqual([5]);
    expect([0, 1, 2].filter((index) => acks.unackedOf(3)?.has(index))).toEqual([1, 2]);
    subscription.normalAck(3, 1);
    await acks.acknowledge(B, places('3/2'));
    expect(withheld(world)).toEqual([3, 5]);
    expect(acks.unackedOf(4)).toBeUndefined();
  });

  it('is not withheld when only a cumulative ack covers it (T-15)', async () => {
    const world = loggedWorld({ batches: { 3: 3 } });
    await world.acks.acknowledgeUpTo(A, places('3/1'));
    expect(withheld(world)).toEqual([]);
    expect(world.acks.unackedOf(3)).toBeUndefined();
  });

  it('stops counting as unacknowledged for its consumer before the commit (T-19)', async () => {
    const { acks, subscription } = loggedWorld({ batches: { 4: 3 } });
    await acks.acknowledge(A, places(3, '4/1', '4/0'));
    expect(subscription.take()).toEqual(['left 3', 'left 4/0/1']);
  });
});

describe('ending a transaction with pending acks', () => {
  it('by commit applies its individual and cumulative acks (T-16)', async () => {
    const world = loggedWorld();
    const { acks, subscription } = world;
    await acks.acknowledgeUpTo(A, places(2));
    await acks.acknowledge(A, places(5));
    subscription.take();
    await acks.commit(A);
    expect(subscription.take()).toEqual(['acknowledged 5', 'acknowledged up to 2']);
    expect(withheld(world)).toEqual([]);
  });

  it.each(['commit', 'abort'] as const)(
    'succeeds without effect if %s names an unknown transaction (T-16)',
    async (end) => {
      const { acks, subscription } = loggedWorld();
      await acks[end](A);
      expect(subscription.take()).toEqual([]);
    },
  );

  it('by abort redelivers individually acknowledged messages, but not cumulatively acknowledged ones (T-17)', async () => {
    const world = loggedWorld();
    const { acks, subscription } = world;
    await acks.acknowledgeUpTo(A, places(2));
    await acks.acknowledge(A, places(5, 4));
    subscription.take();
    await acks.abort(A);
    expect(subscription.take()).toEqual(['redelivered 4 5']);
    expect(withheld(world)).toEqual([]);
  });

  it.each(['commit', 'abort'] as const)(
    'by %s acknowledges or redelivers only its own messages while another transaction has a cumulative ack (T-18)',
    async (end) => {
      const { acks, subscription } = loggedWorld();
      await acks.acknowledge(A, places(5));
      await acks.acknowledgeUpTo(B, places(2));
      subscription.take();
      await acks[end](A);
      expect(subscription.take()).toEqual([end === 'commit' ? 'acknowledged 5' : 'redelivered 5']);
      await acks.commit(B);
      expect(subscription.take()).toEqual(['acknowledged up to 2']);
    },
  );

  it('waits for acks being written and rejects new ones', async () => {
    const { acks, subscription } = loggedWorld();
    await acks.open();
    const recording = acks.acknowledge(A, places(3));
    const ending = acks.commit(A);
    await expect(acks.acknowledge(A, places(4))).rejects.toMatchObject({ code: 'TRANSACTION_ENDED' });
    await Promise.all([recording, ending]);
    expect(subscription.take()).toEqual(['left 3', 'acknowledged 3']);
  });

  it('acknowledges all its messages when a commit is retried after a store failure', async () => {
    const { acks, subscription } = loggedWorld();
    await acks.acknowledge(A, places(3, 4));
    subscription.storeFails = true;
    await expect(acks.commit(A)).rejects.toThrow('the disk is full');
    expect(acks.transactions).toEqual([A]);
    subscription.storeFails = false;
    await acks.commit(A);
    const { cursor } = subscription.restarted();
    expect([3, 4].map((position) => cursor.isAcked(position))).toEqual([true, true]);
  });
});

describe('pending transactional acks that are not yet recovered from their store', () => {
  it('start recovery at the first call, and run the queued acks, commits and aborts in order afterwards (T-20)', async () => {
    const { acks, subscription } = loggedWorld();
    expect(acks.state).toBe('none');
    const calls = [acks.acknowledge(A, places(3)), acks.commit(A), acks.acknowledge(B, places(4)), acks.abort(B)];
    expect(acks.state).toBe('initializing');
    await Promise.all(calls);
    expect(acks.state).toBe('ready');
    expect(subscription.take()).toEqual(['left 3', 'left 4', 'acknowledged 3', 'redelivered 4']);
  });

  it.each(['open', 'replay'] as const)('reject all calls if recovery fails at %s (T-20)', async (step) => {
    const cause = new Error('unreadable');
    const world = step === 'open' ? unopenable(cause) : loggedWorld({}, { replay: () => Promise.reject(cause) });
    const { acks } = world;
    const refused = { code: 'BROKER_ERROR', retriable: true, message: 'PendingAckHandle not replay error!', cause };
    const waiting = acks.acknowledge(A, places(3));
    await expect(acks.open()).rejects.toMatchObject(refused);
    await expect(waiting).rejects.toMatchObject(refused);
    expect(acks.state).toBe('error');
    for (const call of calls(world)) await expect(call()).rejects.toMatchObject(refused);
  });

  it('fail queued and later calls with BROKER_ERROR if the pending ack handle is closed, which also closes its store (T-20)', async () => {
    let closed = 0;
    const world = loggedWorld({}, { replay: settlePromises, close: async () => void (closed += 1) });
    const refused = { code: 'BROKER_ERROR', retriable: true, message: 'PendingAckHandle have been closed!' };
    const waiting = expect(world.acks.acknowledge(A, places(3))).rejects.toMatchObject(refused);
    await world.acks.close();
    await waiting;
    expect(closed).toBeGreaterThan(0);
    expect(world.acks.state).toBe('closed');
    for (const call of calls(world)) await expect(call()).rejects.toMatchObject(refused);
  });
});

it("closing a subscription's pending ack handle waits for an ack that is being written before it closes the store", async () => {
  const order: string[] = [];
  const appendIndividual = async (): Promise<void> => {
    await settlePromises();
    order.push('recorded');
  };
  const { acks } = loggedWorld({}, { appendIndividual, close: async () => void order.push('closed') });
  await acks.open();
  const recording = acks.acknowledge(A, places(3));
  await acks.close();
  await recording;
  expect(order).toEqual(['recorded', 'closed']);
});

function unopenable(cause: Error): PendingWorld {
  return pendingAcksOf(new TestSubscription('persistent://public/default/orders'), {
    open: (): Promise<PendingAckStore> => Promise.reject(cause),
  });
}

function calls({ acks }: PendingWorld): readonly (() => Promise<void>)[] {
  return [
    () => acks.acknowledge(A, places(3)),
    () => acks.acknowledgeUpTo(A, places(3)),
    () => acks.commit(A),
    () => acks.abort(A),
  ];
}
