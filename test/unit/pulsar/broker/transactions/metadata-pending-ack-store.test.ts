// Pending acknowledgements in a metadata store (T-38 to T-42). The transaction's header decides the outcome, with or
// without a notification.
import { describe, expect, it } from 'vitest';
import { PulseworkError } from '../../../../../src/core/base/errors.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { A, B, C, places, withheld } from './pending-ack-kit.js';
import { changed, SegmentWorld, untold } from './segment-world.js';

const FAILED = new PulseworkError('STORE_FAILED', 'no answer');

describe("the commit or abort outcome for a subscription's pending transactional acks", () => {
  it('is read from the transaction header and applied when the metadata store notifies the subscription (T-38)', async () => {
    const world = await SegmentWorld.with(A, B);
    const { acks, subscription } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    await acks.acknowledge(B, places(2));
    subscription.take();
    await world.end(A, 'COMMITTED');
    await world.end(B, 'ABORTED');
    await settlePromises();
    expect(subscription.take()).toEqual(['acknowledged 1', 'redelivered 2']);
  });

  it('is applied even if the subscription is notified only about another transaction (T-38)', async () => {
    const world = await SegmentWorld.with(A, B);
    const { acks, subscription } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    await acks.acknowledge(B, places(2));
    for (const each of [A, B]) {
      await world.records.finalizeHeader((await world.records.readHeader(each))!, 'COMMITTED', 0);
    }
    await world.records.publishSubscriptionEvent(
      subscription.topic,
      's',
      { transaction: C, decision: 'ABORTED' },
      world.clock.now(),
    );
    await settlePromises();
    expect(subscription.take()).toEqual(['left 1', 'left 2', 'acknowledged 1', 'acknowledged 2']);
  });

  it('is an abort, which redelivers the message, if the transaction header is missing (T-38)', async () => {
    const world = await SegmentWorld.with(A);
    const { acks, subscription, store } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    await world.records.deleteHeader((await world.records.readHeader(A))!);
    await store.reconcile();
    expect(subscription.take()).toEqual(['left 1', 'redelivered 1']);
  });

  it('is not applied if a notification says COMMITTED while the transaction header is still open (T-38)', async () => {
    const world = await SegmentWorld.with(A);
    const { acks, subscription } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    const event = { transaction: A, decision: 'COMMITTED' } as const;
    await world.records.publishSubscriptionEvent(subscription.topic, 's', event, world.clock.now());
    await settlePromises();
    expect(subscription.take()).toEqual(['left 1']);
  });
});

it('a message is not left pending if its transaction aborts just after the transactional ack was validated (T-38, T-42)', async () => {
  const world = await SegmentWorld.with(A);
  let reads = 0;
  const { metadata } = world;
  const get: typeof metadata.get = async (path) => {
    const header = await metadata.get(path);
    reads += 1;
    if (reads !== 2) return header;
    await world.end(A, 'ABORTED');
    await settlePromises();
    return header;
  };
  const subscribed = await world.subscribed({}, changed(metadata, { get }));
  await subscribed.acks.acknowledge(A, places(1));
  await settlePromises();
  expect(withheld(subscribed)).toEqual([]);
  expect(await world.recorded()).toEqual([]);
});

describe('pending transactional acks on a metadata store that sends no notifications', () => {
  it('are applied after a commit by polling the store, at most once a second', async () => {
    const world = await SegmentWorld.with(A, B);
    const { acks, subscription, clock } = await world.subscribed({}, untold(world.metadata));
    await acks.acknowledge(A, places(1));
    await acks.acknowledge(B, places(2));
    await world.end(A, 'COMMITTED');
    acks.reconcileIfDue();
    await settlePromises();
    await world.end(B, 'COMMITTED');
    acks.reconcileIfDue();
    await settlePromises();
    expect(subscription.take()).toEqual(['left 1', 'left 2', 'acknowledged 1']);
    await clock.advanceBy(1_000);
    acks.reconcileIfDue();
    await settlePromises();
    expect(subscription.take()).toEqual(['acknowledged 2']);
  });

  it('do not stop a new transaction from acknowledging the same messages once their own transaction has aborted', async () => {
    const world = await SegmentWorld.with(A, B);
    const { acks, subscription } = await world.subscribed({}, untold(world.metadata));
    await acks.acknowledge(A, places(1));
    await acks.acknowledgeUpTo(A, places(0));
    await world.end(A, 'ABORTED');
    await acks.acknowledge(B, places(1));
    await acks.acknowledgeUpTo(B, places(0));
    expect(subscription.take()).toEqual(['left 1', 'redelivered 1', 'left 1']);
  });
});

describe('the pending ack store backed by the metadata store', () => {
  it('writes one ack record per position, with batch indexes and a cumulative flag (T-39, T-42)', async () => {
    const world = await SegmentWorld.with(A, B);
    const { acks } = await world.subscribed({ batches: { 2: 3, 5: 3 } });
    await acks.acknowledge(A, places(1, '2/0', '2/2', 4));
    await acks.acknowledgeUpTo(B, places('5/1'));
    expect(await world.recorded()).toEqual(['1_1: 1', '1_1: 2/0,2 of 3', '1_1: 4', '1_2: …5/0,1 of 3']);
  });

  it('writes nothing for commit and abort marks (T-39)', async () => {
    const world = await SegmentWorld.with(A);
    const { store } = await world.subscribed();
    const before = await world.metadata.scan({});
    await store.appendCommitMark();
    await store.appendAbortMark();
    expect(await world.metadata.scan({})).toEqual(before);
  });

  it('rejects calls after close (T-39)', async () => {
    const world = await SegmentWorld.with(A);
    const { store, acks } = await world.subscribed();
    await acks.close();
    const refused = { code: 'ALREADY_CLOSED', message: 'PendingAckStore is closed' };
    await expect(store.appendIndividual(A, [])).rejects.toMatchObject(refused);
    await expect(store.appendCommitMark()).rejects.toMatchObject(refused);
    await expect(store.applied(A)).rejects.toMatchObject(refused);
  });

  it.each([
    ['is unknown', C, 'Transaction not found: (1,3)'],
    ['has ended', A, 'Transaction (1,1) is COMMITTED and no longer accepts acknowledgements'],
  ])('records no ack for a transaction that %s (T-42)', async (_, transaction, message) => {
    const world = await SegmentWorld.with(A);
    const subscribed = await world.subscribed();
    await world.end(A, 'COMMITTED');
    const refused = { code: 'TRANSACTION_ENDED', message };
    await expect(subscribed.acks.acknowledge(transaction, places(1))).rejects.toMatchObject(refused);
    await expect(subscribed.acks.acknowledgeUpTo(transaction, places(1))).rejects.toMatchObject(refused);
    expect(await world.recorded()).toEqual([]);
    expect(withheld(subscribed)).toEqual([]);
  });

  it('rejects an ack with TRANSACTION_ENDED and deletes its records if the transaction ends while the ack is being written (T-42)', async () => {
    const world = await SegmentWorld.with(A);
    const append = world.metadata.append.bind(world.metadata);
    const metadata = changed(world.metadata, {
      append: async (...args) => {
        await world.end(A, 'COMMITTED');
        return append(...args);
      },
    });
    const subscribed = await world.subscribed({}, metadata);
    const refused = { code: 'TRANSACTION_ENDED' };
    await expect(subscribed.acks.acknowledge(A, places(1, 2))).rejects.toMatchObject(refused);
    expect(await world.recorded()).toEqual([]);
    expect(withheld(subscribed)).toEqual([]);
    expect(subscribed.subscription.take()).toEqual([]);
  });

  it('withholds all messages of a partly written transactional ack from dispatch until the transaction ends (T-13)', async () => {
    const world = await SegmentWorld.with(A);
    let calls = 0;
    const append = world.metadata.append.bind(world.metadata);
    const metadata = changed(world.metadata, {
      append: (...args) => ((calls += 1) === 2 ? Promise.reject(FAILED) : append(...args)),
    });
    const subscribed = await world.subscribed({}, metadata);
    await expect(subscribed.acks.acknowledge(A, places(1, 2, 3))).rejects.toBe(FAILED);
    expect(withheld(subscribed)).toEqual([1, 2, 3]);
    await world.end(A, 'ABORTED');
    await settlePromises();
    expect(withheld(subscribed)).toEqual([]);
    expect(await world.recorded()).toEqual([]);
  });
});

describe("a transaction's commit or abort on a subscription", () => {
  it("is stored in the cursor before that subscription's ack records are deleted (T-40)", async () => {
    const world = await SegmentWorld.with(A);
    const { acks, subscription } = await world.subscribed();
    const op = {
      kind: 'ACK',
      segment: subscription.topic,
      ledgerId: 7,
      entryId: 1,
      cumulative: null,
      batch: null,
    } as const;
    await world.records.appendOp(A, { ...op, subscription: 'other' });
    await acks.acknowledge(A, places(1));
    let acknowledgedFirst = false;
    subscription.storing = (store) => {
      store();
      return world.recorded().then((left) => void (acknowledgedFirst = left.length === 1));
    };
    await world.end(A, 'COMMITTED');
    await settlePromises();
    expect(acknowledgedFirst).toBe(true);
    expect(await world.recorded()).toEqual([]);
    expect((await world.records.opsOf(A)).map(({ op: { kind } }) => kind)).toEqual(['ACK']);
  });

  it('is applied at the next notification if the cursor write fails, and the ack records remain until then (T-40)', async () => {
    const world = await SegmentWorld.with(A);
    const { acks, subscription, reported } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    subscription.storeFails = true;
    await world.end(A, 'COMMITTED');
    await settlePromises();
    expect(reported.map(({ message }) => message)).toEqual(['the disk is full']);
    expect(await world.recorded()).toEqual(['1_1: 1']);
    subscription.storeFails = false;
    await world.end(A, 'COMMITTED');
    await settlePromises();
    expect(await world.recorded()).toEqual([]);
    expect(subscription.restarted().cursor.isAcked(1)).toBe(true);
  });

  it('is applied once, and a failed deletion of its ack records is retried at the next notification (T-40)', async () => {
    const world = await SegmentWorld.with(A);
    let fails = true;
    const remove = world.metadata.delete.bind(world.metadata);
    const metadata = changed(world.metadata, {
      delete: (...args) => (fails ? Promise.reject(FAILED) : remove(...args)),
    });
    const { acks, subscription, reported } = await world.subscribed({}, metadata);
    await acks.acknowledge(A, places(1));
    await world.end(A, 'COMMITTED');
    await settlePromises();
    fails = false;
    await world.end(A, 'COMMITTED');
    await settlePromises();
    expect(reported).toEqual([FAILED]);
    expect(await world.recorded()).toEqual([]);
    expect(subscription.take()).toEqual(['left 1', 'acknowledged 1']);
  });

  it('is applied once when several checks for ended transactions run concurrently (T-40)', async () => {
    const world = await SegmentWorld.with(A);
    const { acks, subscription, store } = await world.subscribed();
    await acks.acknowledge(A, places(1));
    await Promise.all([world.end(A, 'COMMITTED'), store.reconcile(), store.reconcile(), store.reconcile()]);
    await settlePromises();
    expect(subscription.take()).toEqual(['left 1', 'acknowledged 1']);
  });
});
