import { describe, expect, it } from 'vitest';
import type { Stored } from '../../../../../src/pulsar/broker/log/broker-store.js';
import { hours, minutes } from '../../../../../src/core/base/options.js';
import { SUBSCRIPTION_TYPES } from '../../../../../src/core/message/subscription-spec.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestBroker, message } from '../broker-kit.js';

const TTL = { messageTtlMs: minutes(7) };

describe('S-29: message TTL', () => {
  it('is checked every 5 minutes and expires older messages', async () => {
    const test = new TestBroker(TTL);
    test.broker.createSubscription('t', 's');
    await test.publish('old');
    await test.clock.advanceBy(minutes(5));
    await test.publish('young');
    await test.clock.advanceBy(minutes(5) - 1);
    expect(test.stats().backlog).toBe(2);
    await test.clock.advanceBy(1);
    expect(test.stats().backlog).toBe(1);
    expect((await test.connect('shared')).take()).toBe('young');
  });

  it('does not expire a message whose age equals the TTL', async () => {
    const test = new TestBroker({ messageTtlMs: minutes(5) });
    test.broker.createSubscription('t', 's');
    await test.publish('1');
    await test.clock.advanceBy(minutes(5));
    expect(test.stats().backlog).toBe(1);
  });

  it('is off by default and starts no timer', async () => {
    const test = new TestBroker();
    test.broker.createSubscription('t', 's');
    await test.publish('1');
    expect(test.clock.pendingTimers).toEqual([]);
    await test.clock.advanceBy(hours(100));
    expect(test.stats().backlog).toBe(1);
  });

  it('counts from the publish time, even for delayed messages (Y-09)', async () => {
    const test = new TestBroker(TTL);
    const client = await test.connect('shared');
    void test.broker.publish(TOPIC, message('late', { deliverAtMs: test.clock.now() + hours(1) }));
    await test.clock.advanceBy(hours(2));
    expect([client.take(), test.stats().backlog, test.stats().delayed]).toEqual(['', 0, 0]);
  });

  it('expires messages in every subscription, but none on a topic without subscriptions', async () => {
    const test = new TestBroker({ ...TTL, maxLedgerEntries: 1 });
    await test.broker.publish('other', message('kept'));
    test.broker.createSubscription('t', 's');
    test.broker.createSubscription('t', 'ahead');
    await test.publish('1');
    await test.clock.advanceBy(minutes(10));
    await test.publish('2');
    const backlogs = [...test.broker.stats('t').subscriptions.values()].map(({ backlog }) => backlog);
    expect([backlogs, test.broker.stats('other').entries]).toEqual([[1, 1], 1]);
  });

  it('records expiry in the store as a cumulative acknowledgement', async () => {
    const records: unknown[] = [];
    const store = { append: () => undefined, acknowledge: (record: unknown) => void records.push(record) };
    const test = new TestBroker({ ...TTL, store });
    test.broker.createSubscription('t', 's');
    await test.publish('1', '2');
    await test.clock.advanceBy(minutes(10));
    expect(records).toMatchObject([{ subscription: 's', entryId: 1, cumulative: true }]);
  });
});

describe('expireMessages', () => {
  it('expires only the old messages, even if a failed write left a gap among the recent ones', async () => {
    const refusing = { append: (): Stored => undefined, acknowledge: () => undefined };
    const test = new TestBroker({ store: refusing });
    const client = await test.connect('shared', 'c', { permits: 0 });
    await test.publish('old');
    await test.clock.advanceBy(minutes(5));
    await test.publish('young');
    refusing.append = () => Promise.reject(new Error('full'));
    await expect(test.broker.publish(TOPIC, message('refused'))).rejects.toThrow('full');
    refusing.append = () => undefined;
    await test.publish('younger');
    test.broker.expireMessages('t', 's', minutes(1));
    await client.flow(10);
    expect(client.take()).toBe('young younger');
  });
});

describe.each(SUBSCRIPTION_TYPES)('a message that expires while a %s consumer holds it', (type) => {
  it('is not redelivered and frees its unacked slot, without notifying the consumer', async () => {
    const test = new TestBroker({ ...TTL, activeConsumerFailoverDelayMs: 0, maxUnackedPerConsumer: 2 });
    const client = await test.connect(type);
    await test.publish('1', '2');
    await test.clock.advanceBy(minutes(10));
    expect([client.take(), client.disconnects]).toEqual(['1 2', 0]);
    expect(test.stats()).toMatchObject({ backlog: 0, unacked: 0 });
    await client.nack('1', '2');
    await client.ack('2');
    await test.publish('3');
    expect([client.take(), test.stats().redeliveries]).toEqual(['3', 0]);
  });

  it('is not delivered to the next consumer', async () => {
    const test = new TestBroker({ ...TTL, activeConsumerFailoverDelayMs: 0 });
    const client = await test.connect(type);
    await test.publish('1');
    await client.nack('1');
    await test.clock.advanceBy(minutes(10));
    await client.close();
    expect((await test.connect(type, 'next')).take()).toBe('');
  });
});

describe('Y-08: the delay of a message published with deliverAtMs', () => {
  const at = (test: TestBroker, ms: number) =>
    test.broker.publish(TOPIC, message('x', { deliverAtMs: test.clock.now() + ms }));

  it('is limited by maxDeliveryDelayMs', async () => {
    const test = new TestBroker({ maxDeliveryDelayMs: 5_000 });
    await expect(at(test, 5_001)).rejects.toMatchObject({
      code: 'NOT_ALLOWED',
      retriable: false,
      message: expect.stringContaining('Exceeds max allowed delivery delay of 5000 milliseconds'),
    });
    const producer = test.broker.producer({ topic: TOPIC });
    const far = message('x', { deliverAtMs: test.clock.now() + 5_001 });
    await expect(producer.publish(far, 0)).rejects.toMatchObject({ code: 'NOT_ALLOWED' });
    await at(test, 5_000);
    await test.publish('at once');
    expect(test.broker.stats('t').messagesIn).toBe(2);
  });

  it('is unlimited by default', async () => {
    const test = new TestBroker();
    await at(test, hours(10_000));
    expect(test.broker.stats('t').messagesIn).toBe(1);
    await settlePromises();
  });
});

it('message expiry repeats a rejected write at the next check, without an unhandled rejection', async () => {
  let writes = 0;
  const acknowledge = (): Stored => (++writes === 1 ? Promise.reject(new Error('disk full')) : undefined);
  const test = new TestBroker({ ...TTL, store: { append: () => undefined, acknowledge } });
  test.broker.createSubscription('t', 's');
  await test.publish('old');

  await test.clock.advanceBy(minutes(15));

  expect([writes, test.stats().backlog]).toEqual([2, 0]);
});
