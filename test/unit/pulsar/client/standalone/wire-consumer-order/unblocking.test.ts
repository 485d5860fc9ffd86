// When the standalone wire consumer unblocks a failed key (PIP-493), and how it tracks a partly failed batch.
import { describe, expect, it } from 'vitest';
import { cluster } from '../../transaction-kit.js';
import { reconnected } from '../../wire-consumer-kit.js';
import { keyedBatch, start, take, takeAll } from '../wire-consumer-order-kit.js';

describe('K-46: a key whose later messages the consumer withholds after a nack', () => {
  it("is released as soon as the nacked message's ack is sent, before the broker confirms it", async () => {
    const { arrived, subscription, received, told, settled } = await start({}, { ACK: () => undefined });
    await arrived(['a1']);
    const failed = await take(subscription);
    subscription.negativeAcknowledge(failed);
    const acknowledged = subscription.acknowledge([failed.id]).catch(() => undefined);
    await settled();
    await arrived(['a2']);

    expect(await received()).toEqual(['a2']);
    expect(await told()).toHaveLength(1);
    await subscription.close();
    await acknowledged;
  });

  it('stays blocked until all its nacked messages are acknowledged', async () => {
    const { arrived, subscription, received } = await start();
    await arrived(['a1', 'a2']);
    const [first, second] = await takeAll(subscription);
    subscription.negativeAcknowledge(first!);
    subscription.negativeAcknowledge(second!);
    await subscription.acknowledge([first!.id]);
    await arrived(['a3']);

    expect(await received()).toEqual([]);
    await subscription.acknowledge([second!.id]);
    await arrived(['a3']);
    expect(await received()).toEqual(['a3']);
  });

  it('is released by a transactional ack on commit, but not before or on abort', async () => {
    const { arrived, subscription, received, client } = await start({}, cluster());
    await arrived(['a1']);
    const failed = await take(subscription);
    subscription.negativeAcknowledge(failed);
    const aborted = await client.newTransaction();
    const committed = await client.newTransaction();
    await subscription.acknowledge([failed.id], { transaction: aborted });
    await arrived(['a2']);
    const beforeTheEnd = await received();
    await aborted.abort();
    await arrived(['a3']);
    const afterTheAbort = await received();
    await subscription.acknowledge([failed.id], { transaction: committed });
    await committed.commit();
    await arrived(['a2', 'a3', 'a4']);

    expect([beforeTheEnd, afterTheAbort]).toEqual([[], []]);
    expect(await received()).toEqual(['a2', 'a3', 'a4']);
  });

  it('is released when a transaction that acks the nacked message commits, even if no later message of the key had arrived', async () => {
    const { arrived, subscription, received, client } = await start({}, cluster());
    await arrived(['a1']);
    const failed = await take(subscription);
    subscription.negativeAcknowledge(failed);
    const transaction = await client.newTransaction();
    await subscription.acknowledge([failed.id], { transaction });
    await transaction.commit();
    await arrived(['a2']);

    expect(await received()).toEqual(['a2']);
  });

  it('is released when the broker redelivers a later message of the key that the nack had handed back', async () => {
    const { arrived, subscription, received } = await start();
    await arrived(['a1', 'a2']);
    subscription.negativeAcknowledge(await take(subscription));
    await arrived(['a2', 'a3']);

    expect(await received()).toEqual(['a2', 'a3']);
  });

  it('is released by a reconnect', async () => {
    const { arrived, subscription, received, server, clock, told } = await start();
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    await told();
    server.peers.at(-1)?.cut();
    await reconnected(server, clock);
    await arrived(['a1', 'a2']);

    expect(await received()).toEqual(['a1', 'a2']);
    expect(await told()).toHaveLength(1);
  });

  it('is released 60 s after the nack delay ends, not before', async () => {
    const { arrived, subscription, received, after } = await start();
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    await after(64_999);
    await arrived(['a2']);
    const before = await received();
    await after(1);
    await arrived(['a3']);

    expect(before).toEqual([]);
    expect(await received()).toEqual(['a3']);
  });

  it('stays blocked while the nacked message is redelivered but not yet acknowledged', async () => {
    const { arrived, subscription, received, after } = await start();
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    await after(5_000);
    await arrived(['a2', 'a1', 'a3']);

    expect(await received()).toEqual(['a1']);
  });
});

describe('a partly nacked batch (K-47)', () => {
  it("does not keep its key blocked for a nacked message that the redelivered batch's ack set shows as acknowledged", async () => {
    const { deliver, arrived, subscription, received, settled } = await start();
    deliver(1, keyedBatch('a', ['x', 'y', 'z']));
    await settled();
    const [x, , z] = await takeAll(subscription);
    subscription.negativeAcknowledge(x!);
    subscription.negativeAcknowledge(z!);
    deliver(1, keyedBatch('a', ['x', 'y', 'z']), { ackSet: [0b110n], redeliveryCount: 1 });
    const again = await received();
    await subscription.acknowledge([z!.id]);
    await arrived(['a2']);

    expect(again).toEqual(['y', 'z']);
    expect(await received()).toEqual(['a2']);
  });

  it('omits locally acknowledged messages when the broker redelivers it', async () => {
    const { deliver, subscription, received, after, settled } = await start();
    deliver(1, keyedBatch('a', ['x', 'y']));
    await settled();
    const [x, y] = await takeAll(subscription);
    subscription.negativeAcknowledge(y!);
    await subscription.acknowledge([x!.id]);
    await after(5_000);
    deliver(1, keyedBatch('a', ['x', 'y']), { redeliveryCount: 1 });

    expect(await received()).toEqual(['y']);
  });
});

it('an ordered nack does not return an already acknowledged later message to the broker (K-54)', async () => {
  const { arrived, subscription, received, told, after, deliverNamed } = await start();
  await arrived(['a1', 'a2', 'a3']);
  const first = await take(subscription);
  const second = await take(subscription);
  await subscription.acknowledge([second.id]);
  subscription.negativeAcknowledge(first);

  expect(await told()).toEqual([[[1], [3]]]);
  await after(5_000);
  deliverNamed('a1', { redeliveryCount: 1 });
  expect(await received()).toEqual(['a1']);
});
