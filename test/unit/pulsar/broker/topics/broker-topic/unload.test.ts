import { describe, expect, it } from 'vitest';
import { SUBSCRIPTION_TYPES } from '../../../../../../src/core/message/subscription-spec.js';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestBroker, message } from '../../broker-kit.js';

async function unload(test: TestBroker, topic = TOPIC): Promise<void> {
  test.broker.unload(topic);
  await settlePromises();
}

describe.each(SUBSCRIPTION_TYPES)('a topic unload with a %s subscription', (type) => {
  it('disconnects the consumer and redelivers only its unacknowledged messages', async () => {
    const test = new TestBroker({ activeConsumerFailoverDelayMs: 0 });
    const client = await test.connect(type);
    await test.publish('1', '2', '3');
    await client.ack('2');

    await unload(test);

    expect([client.disconnects, test.stats().consumers]).toEqual([1, []]);
    expect((await test.connect(type, 'c2')).take()).toBe('1 3');
  });

  it('delivers nothing more to the old consumer, whose ack, redeliver and seek fail with CONNECTION_LOST', async () => {
    const test = new TestBroker({ activeConsumerFailoverDelayMs: 0 });
    const client = await test.connect(type);
    await test.publish('1');
    client.take();

    test.broker.unload(TOPIC);

    const lost = { code: 'CONNECTION_LOST', retriable: true };
    expect(() => client.handle.acknowledge([client.id('1')])).toThrow(expect.objectContaining(lost));
    expect(() => client.handle.redeliver([client.id('1')])).toThrow(expect.objectContaining(lost));
    expect(() => client.handle.seek('earliest')).toThrow(expect.objectContaining(lost));
    await client.flow(10);
    await test.publish('2');
    expect(client.take()).toBe('');
    await client.close();
    expect(() => client.handle.redeliver([])).toThrow(expect.objectContaining({ code: 'ALREADY_CLOSED' }));
  });
});

describe('a topic unload', () => {
  it('A-19: resets redelivery counts', async () => {
    const test = new TestBroker();
    const client = await test.connect('shared');
    await test.publish('1');
    await client.nack('1');
    expect(client.take()).toBe('1 1*');

    await unload(test);

    const next = await test.connect('shared', 'c2');
    expect(next.take()).toBe('1');
    await next.nack('1');
    expect(next.take()).toBe('1*');
  });

  it('disconnects standby consumers too', async () => {
    const test = new TestBroker();
    const clients = [await test.connect('failover', 'a'), await test.connect('failover', 'b')];
    await unload(test);
    expect(clients.map(({ disconnects }) => disconnects)).toEqual([1, 1]);
  });

  it('lets the next consumer choose another subscription type', async () => {
    const test = new TestBroker();
    await test.connect('exclusive');
    test.broker.unload(TOPIC);
    await test.publish('1');
    expect((await test.connect('shared', 'other')).take()).toBe('1');
  });

  it('starts a new ledger and preserves message order', async () => {
    const test = new TestBroker();
    const client = await test.connect('shared');
    const [first] = await test.publish('1');
    await unload(test);
    await unload(test);
    const [second] = await test.publish('2');
    expect([second?.ledgerId, second?.entryId]).toEqual([(first?.ledgerId ?? 0) + 1, 0]);
    expect(client.take()).toBe('1');
    expect((await test.connect('shared', 'c2')).take()).toBe('1 2');
  });

  it('A-11: makes the broker redeliver all messages of a partly acknowledged batch', async () => {
    const test = new TestBroker();
    const client = await test.connect('shared');
    await test.batch('1', '2', '3');
    await test.batch('4', '5');
    await client.ack('1', '3', '4', '5');
    await unload(test);
    const next = await test.connect('shared', 'c2');
    expect([next.take(), test.stats().unacked]).toEqual(['1 2 3', 3]);
    await next.ack('1', '2', '3');
    expect(test.stats().backlog).toBe(0);
  });

  it('keeps a delayed message until its delivery time', async () => {
    const test = new TestBroker();
    await test.connect('shared');
    void test.broker.publish(TOPIC, message('late', { deliverAtMs: test.clock.now() + 5_000 }));
    await settlePromises();
    await unload(test);
    const next = await test.connect('shared', 'c2');
    await test.clock.advanceBy(4_999);
    expect(next.take()).toBe('');
    await test.clock.advanceBy(1);
    expect(next.take()).toBe('late');
  });

  it('disconnects the consumers of all partitions, or of only one partition if that partition is named', async () => {
    const test = new TestBroker();
    test.broker.createPartitionedTopic('p', 2);
    const names = test.broker.partitionsOf('p');
    const clients = await Promise.all(names.map((topic) => test.connect('shared', 'c', { topic })));
    await unload(test, names[1]);
    expect(clients.map(({ disconnects }) => disconnects)).toEqual([0, 1]);
    await unload(test, 'p');
    expect(clients.map(({ disconnects }) => disconnects)).toEqual([1, 1]);
  });

  it('S-25: trims fully acknowledged ledgers, including the last', async () => {
    const test = new TestBroker();
    const client = await test.connect('shared');
    await test.publish('1', '2');
    await client.ack('1', '2');

    await unload(test);

    expect(test.broker.stats(TOPIC)).toMatchObject({ ledgers: 1, entries: 0 });
    const next = await test.connect('shared', 'c2');
    next.handle.seek('earliest');
    await test.publish('3');
    expect((await test.connect('shared', 'c3')).take()).toBe('3');
  });

  it('S-25: closes a ledger that, if acknowledged only later, is not trimmed until a message of the next ledger is acknowledged', async () => {
    const test = new TestBroker();
    await test.connect('shared');
    await test.publish('1', '2');
    await unload(test);
    await test.publish('3', '4');
    const client = await test.connect('shared', 'c2');

    await client.ack('1', '2');
    expect(test.broker.stats(TOPIC)).toMatchObject({ ledgers: 2, entries: 4 });
    await client.ack('3');
    expect(test.broker.stats(TOPIC)).toMatchObject({ ledgers: 1, entries: 2 });
  });

  it('fails for a missing topic', () => {
    const test = new TestBroker();
    expect(() => test.broker.unload('nobody')).toThrow(expect.objectContaining({ code: 'TOPIC_NOT_FOUND' }));
  });
});
