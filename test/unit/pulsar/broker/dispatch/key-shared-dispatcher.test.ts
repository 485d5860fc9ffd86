// Key_Shared dispatch. With consumers c1 and c2, key A belongs to c2 and key C to c1. Both move to c3 when it joins
// (K-05).
import { describe, expect, it } from 'vitest';
import { TOPIC, TestBroker, message } from '../broker-kit.js';

describe('Key_Shared', () => {
  it("K-05: sends each message to the consumer that owns its key's hash", async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@C', '3@key1', '4@B');
    expect([c1.take(), c2.take()]).toEqual(['2@C 3@key1', '1@A 4@B']);
  });

  it('K-01: the ordering key takes precedence over the key', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    const orderingKey = new TextEncoder().encode('C');
    await test.broker.publish(TOPIC, message('x', { key: 'A', orderingKey }));
    await test.publish();
    expect([c1.take(), c2.take()]).toEqual(['x', '']);
  });

  it('K-01: a batch goes whole to the owner of its first key', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    await test.batch('1@A', '2@C');
    expect([c1.take(), c2.take()]).toEqual(['', '1@A 2@C']);
  });

  it('one consumer without permits does not hold up the others', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2', { permits: 1 });
    await test.publish('1@A', '2@A', '3@C', '4@A', '5@C');
    expect([c1.take(), c2.take()]).toEqual(['3@C 5@C', '1@A']);
    await c2.flow(5);
    expect(c2.take()).toBe('2@A 4@A');
  });

  it('K-09: a moved hash goes to its new owner only after the old owner has acknowledged its messages', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@A', '3@k2');
    await test.connect('key-shared', 'c1');
    const c3 = await test.connect('key-shared', 'c3');
    await test.publish('4@A', '5@k2');
    expect([c2.take(), c3.take(), test.stats().drainingHashes]).toEqual(['1@A 2@A 3@k2 5@k2', '', 1]);
    await c2.ack('1@A');
    expect(c3.take()).toBe('');
    await c2.ack('2@A');
    expect([c3.take(), test.stats().drainingHashes]).toEqual(['4@A', 0]);
  });

  it('K-10: after a key moves to a new consumer, a message nacked by the old consumer reaches the new one before later messages', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A');
    const c3 = await test.connect('key-shared', 'c3');
    await test.publish('2@A');
    await c2.nack('1@A');
    expect(c3.take()).toBe('1@A* 2@A');
  });

  it("K-10: a key's waiting messages go to its old consumer immediately if the new consumer closes while the hash is draining", async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A');
    const c3 = await test.connect('key-shared', 'c3');
    await test.publish('2@A');
    await c3.close();
    expect([c2.take(), test.stats().drainingHashes]).toEqual(['1@A 2@A', 0]);
  });

  it("K-10: a moved key's new consumer gets no messages while the old consumer has acknowledged only part of a batch", async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.batch('1@A', '2@A');
    const c3 = await test.connect('key-shared', 'c3');
    await test.publish('3@A');
    await c2.ack('1@A');
    expect([c3.take(), test.stats().drainingHashes]).toEqual(['', 1]);
  });

  it('K-12: a message that waits for permits stays ahead of later messages of its key', async () => {
    const test = new TestBroker();
    await test.connect('key-shared', 'c1', { permits: 0 });
    const c2 = await test.connect('key-shared', 'c2', { permits: 2 });
    await test.publish('1@A', '2@A', '3@A', '4@A');
    await c2.flow(1);
    expect(c2.take()).toBe('1@A 2@A 3@A');
  });

  it('K-13: after a plain nack, later messages of the key are delivered before the nacked message is acknowledged', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2', { permits: 1 });
    await test.publish('1@A');
    await c2.nack('1@A');
    await test.publish('2@A', '3@A');
    await c2.flow(2);
    expect(c2.take()).toBe('1@A 1@A* 2@A');
  });

  it("K-13: a closed consumer's messages go to the next owner in order, before later ones", async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1', { permits: 2 });
    const c2 = await test.connect('key-shared', 'c2', { permits: 3 });
    await test.publish('1@A', '2@A', '3@A', '4@A');
    await c2.ack('2@A');
    await c2.close();
    await c1.flow(2);
    expect(c1.take()).toBe('1@A 3@A 4@A');
  });

  it('K-14: reading ahead stops at the look-ahead limit when a consumer has no permits', async () => {
    const test = new TestBroker({ keySharedLookAheadPerConsumer: 1 });
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2', { permits: 0 });
    await test.publish('1@A', '2@A', '3@C');
    expect([c1.take(), test.stats().replay]).toEqual(['', 2]);
    await c2.flow(1);
    expect([c1.take(), c2.take()]).toEqual(['3@C', '1@A']);
  });

  it("K-08: a key's new consumer waits until the old consumer acknowledges a message of another key in the same hash slot", async () => {
    const test = new TestBroker();
    // key-107 and key-411 share slot 52221 (K-04).
    const c1 = await test.connect('key-shared', 'c1');
    await test.publish('1@key-107');
    const others = await Promise.all(['c2', 'c3', 'c4', 'c5', 'c6'].map((name) => test.connect('key-shared', name)));
    await test.publish('2@key-411');
    const received = [c1, ...others].map((client) => client.take()).filter((text) => text !== '');
    expect(received).toEqual(['1@key-107']);
    await c1.ack('1@key-107');
    expect(others.map((client) => client.take()).join('')).toBe('2@key-411');
  });

  it('moves a key whose message was acknowledged during its delivery', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const deliver = c1.deliver.bind(c1);
    c1.deliver = (delivered) => {
      deliver(delivered);
      void c1.handle.acknowledge([c1.id('1@A')]);
    };
    await test.publish('1@A');
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('2@A');
    expect([c2.take(), test.stats().drainingHashes]).toEqual(['2@A', 0]);
  });
});
