import { describe, expect, it } from 'vitest';
import { ConfigurationError } from '../../../src/core/base/errors.js';
import type { EmbeddedPublisher, EmbeddedPublisherOptions } from '../../../src/embedded.js';
import { settlePromises } from '../../../src/testing/faults/fake-clock.js';
import { NEVER, TOPIC, TestTransport } from './transport-kit.js';

const busy = { code: 'PRODUCER_BUSY', retriable: true };
const fenced = { code: 'PRODUCER_FENCED', retriable: false };

const open = (test: TestTransport, options?: EmbeddedPublisherOptions) => test.transport.publisher('orders', options);
const publish = (publisher: EmbeddedPublisher, sequenceId = publisher.nextSequenceId()) =>
  publisher.publish({ payload: null, properties: {} }, sequenceId);

describe('a publisher of the embedded transport', () => {
  it('finds the partitions that were added while it waited for exclusive access', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic(TOPIC, 2);
    const owner = await open(test, { accessMode: 'exclusive' });
    const opening = open(test, { accessMode: 'wait-for-exclusive' });
    test.broker.growPartitions(TOPIC, 4);
    await test.clock.advanceBy(1);
    await owner.close();
    const successor = await opening;

    await test.clock.advanceBy(60_000);

    expect(successor.topics()).toEqual(test.broker.partitionsOf(TOPIC));
  });

  it('S-45: has a unique generated name, or a requested name that no other producer may use', async () => {
    const test = new TestTransport();
    const one = await open(test);
    const other = await open(test);
    expect(one.producerName).not.toBe(other.producerName);
    const named = await open(test, { producerName: 'n' });
    await expect(open(test, { producerName: 'n' })).rejects.toMatchObject(busy);
    await named.close();
    expect((await open(test, { producerName: 'n' })).producerName).toBe('n');
  });

  it('keeps call order when it regains exclusive access while publishes are waiting', async () => {
    const test = new TestTransport({ deduplication: true });
    const owner = await open(test, { accessMode: 'wait-for-exclusive' });
    const opening = open(test, { accessMode: 'wait-for-exclusive' });
    await settlePromises();
    await owner.close();
    const publisher = await opening;
    test.broker.unload(TOPIC);
    const rival = test.broker.producer({ topic: TOPIC, accessMode: 'wait-for-exclusive' });
    const first = publish(publisher);
    await settlePromises();

    rival.close();
    const ids = await Promise.all([first, publish(publisher)]);

    expect(ids.map(({ entryId }) => entryId)).toEqual([0, 1]);
  });

  it('S-44: continues after the last stored sequence id when it is reopened under the same name on a deduplicating broker', async () => {
    const test = new TestTransport({ deduplication: true });
    test.broker.createPartitionedTopic('orders', 2);
    const first = await open(test, { producerName: 'n' });
    for (let n = 0; n < 3; n++) await publish(first);
    await first.close();
    const second = await open(test, { producerName: 'n' });
    expect(second.nextSequenceId()).toBe(3);
  });

  it('S-44: continues after the last sequence id of an owner with the same name that it waited for', async () => {
    const test = new TestTransport({ deduplication: true });
    const options = { producerName: 'n', accessMode: 'wait-for-exclusive' } as const;
    const owner = await open(test, options);
    const standby = open(test, options);
    await settlePromises();
    await publish(owner);
    await owner.close();

    expect(await publish(await standby)).toMatchObject({ entryId: 1 });
  });

  it('S-44: gets the id -1:-1 for a duplicate', async () => {
    const test = new TestTransport({ deduplication: true });
    const publisher = await open(test);
    const id = publisher.nextSequenceId();
    expect([await publish(publisher, id), await publish(publisher, id)]).toMatchObject([
      { entryId: 0 },
      { ledgerId: -1, entryId: -1 },
    ]);
  });

  it('reports all invalid options together', async () => {
    const test = new TestTransport();
    const wrong = { producerName: '', accessMode: 'alone', acessMode: 'shared' } as never;
    await expect(open(test, wrong)).rejects.toThrow(ConfigurationError);
    await expect(open(test, wrong)).rejects.toThrow(/acessMode.*"accessMode"[^]*producerName[^]*accessMode/);
  });

  it.each([1, 2])('rejects an invalid message on a topic with %s partitions', async (partitions) => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', partitions);
    const publisher = await open(test);
    for (const wrong of [null, { payload: null, properties: {}, key: 5 }]) {
      const refused = publisher.publish(wrong as never, publisher.nextSequenceId());
      await expect(refused).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
    }
  });

  it('copies the payload when publish is called, even while reconnecting', async () => {
    const test = new TestTransport();
    const publisher = await open(test);
    test.broker.deleteTopic(TOPIC, { force: true });
    const payload = Buffer.from('before');
    const publishing = publisher.publish({ payload, properties: {} }, 0);
    payload.write('after!');
    await publishing;
    const subscription = await test.subscribe();
    const received = await subscription.receive(NEVER);
    expect(Buffer.from(received?.payload ?? []).toString()).toBe('before');
  });

  it('keeps publishing after a topic unload and a broker restart', async () => {
    const test = new TestTransport();
    const publisher = await open(test);
    test.broker.unload(TOPIC);
    await publish(publisher);
    test.broker.restart();
    await publish(publisher);
    expect(test.broker.stats(TOPIC).messagesIn).toBe(2);
  });

  it('preserves publish order across a topic deletion', async () => {
    const test = new TestTransport();
    const publisher = await open(test);
    test.broker.deleteTopic(TOPIC, { force: true });
    const ids = await Promise.all([publish(publisher), publish(publisher), publish(publisher)]);
    expect(ids.map(({ entryId }) => entryId)).toEqual([0, 1, 2]);
  });
});

describe('G-14: producer access modes', () => {
  it('producers with conflicting access modes fail with PRODUCER_BUSY or PRODUCER_FENCED', async () => {
    const test = new TestTransport();
    const shared = await open(test);
    await expect(open(test, { accessMode: 'exclusive' })).rejects.toMatchObject(fenced);
    const fencing = await open(test, { accessMode: 'exclusive-with-fencing' });
    await expect(publish(shared)).rejects.toMatchObject(busy);
    await fencing.close();
    await publish(shared);
    await shared.close();
    const exclusive = await open(test, { accessMode: 'exclusive' });
    await expect(open(test)).rejects.toMatchObject(busy);
    await open(test, { accessMode: 'exclusive-with-fencing' });
    await expect(publish(exclusive)).rejects.toMatchObject(fenced);
  });

  it('wait-for-exclusive waits until it has every partition', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', 2);
    const first = await open(test, { accessMode: 'wait-for-exclusive' });
    let isOpen = false;
    const waiting = open(test, { accessMode: 'wait-for-exclusive' }).then((second) => {
      isOpen = true;
      return second;
    });
    await test.clock.advanceBy(1_000_000);
    await publish(first);
    expect(isOpen).toBe(false);
    await first.close();
    await publish(await waiting);
    expect(test.broker.stats(TOPIC).producers).toHaveLength(2);
  });

  it('a pending wait-for-exclusive producer fails when the transport closes', async () => {
    const test = new TestTransport();
    await open(test);
    const waiting = open(test, { accessMode: 'wait-for-exclusive' });
    await settlePromises();
    await Promise.all([expect(waiting).rejects.toMatchObject({ code: 'ALREADY_CLOSED' }), test.transport.close()]);
  });

  it('after a topic deletion, the exclusive producer still has access and the waiting producer still waits', async () => {
    const test = new TestTransport();
    const first = await open(test, { accessMode: 'exclusive' });
    const waiting = open(test, { accessMode: 'wait-for-exclusive' });
    await settlePromises();
    test.broker.deleteTopic(TOPIC, { force: true });
    await settlePromises();
    expect(test.broker.stats(TOPIC)).toMatchObject({ producers: [{ accessMode: 'exclusive' }], waitingProducers: 1 });
    await first.close();
    await publish(await waiting);
  });

  it('an exclusive producer attaches to a new partition only after the other producer on that partition closes', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', 1);
    const publisher = await open(test, { accessMode: 'exclusive' });
    test.broker.growPartitions('orders', 2);
    const other = test.broker.producer({ topic: `${TOPIC}-partition-1` });
    await test.clock.advanceBy(60_000);
    expect(publisher.topics()).toHaveLength(1);
    other.close();
    await test.clock.advanceBy(1_000);
    expect(publisher.topics()).toHaveLength(2);
    await publisher.close();
    expect(test.broker.stats(TOPIC).producers).toEqual([]);
  });

  it('a waiting producer also acquires partitions added while it waits', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', 1);
    const publisher = await open(test, { accessMode: 'wait-for-exclusive' });
    test.broker.growPartitions('orders', 2);
    const other = test.broker.producer({ topic: `${TOPIC}-partition-1` });
    await test.clock.advanceBy(60_000);
    test.broker.growPartitions('orders', 3);
    await test.clock.advanceBy(60_000);
    other.close();
    await settlePromises();
    expect(publisher.topics()).toHaveLength(3);
    await publisher.close();
    expect(test.broker.stats(TOPIC)).toMatchObject({ producers: [], waitingProducers: 0 });
  });

  it('no producer remains if the transport closes while a publisher opens', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', 3);
    const opening = open(test, { accessMode: 'exclusive' });
    await Promise.all([expect(opening).rejects.toMatchObject({ code: 'ALREADY_CLOSED' }), test.transport.close()]);
    expect(test.broker.stats(TOPIC).producers).toEqual([]);
  });
});
