import { describe, expect, it } from 'vitest';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestBroker, TestClient, message } from '../../broker-kit.js';

const terminated = { code: 'TOPIC_TERMINATED', retriable: false };

class EndClient extends TestClient {
  ends = 0;

  endOfTopic(): void {
    this.ends += 1;
  }
}

async function connect(test: TestBroker, type: 'shared' | 'exclusive', name = 'c'): Promise<EndClient> {
  const client = new EndClient(TOPIC);
  const request = { topic: TOPIC, subscription: 's', type, initialPosition: 'earliest', consumerName: name } as const;
  client.handle = test.broker.subscribe(request, client);
  await client.flow(100);
  return client;
}

describe('G-13: a terminated topic', () => {
  it('returns the same last message id each time it is terminated', async () => {
    const test = new TestBroker();
    const [, last] = await test.publish('1', '2');
    const first = test.broker.terminate('t');
    expect([first, test.broker.terminate('t')]).toEqual([new Map([[TOPIC, last]]), first]);
  });

  it('reports the last stored id if the store rejected later messages', async () => {
    const appends: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];
    const append = (): Promise<void> => new Promise((resolve, reject) => appends.push({ resolve, reject }));
    const test = new TestBroker({ store: { append, acknowledge: () => undefined } });
    const publishing = [message('1'), message('2'), message('3')].map((sent) => test.broker.publish('t', sent));
    appends[0]?.resolve();
    for (const { reject } of appends.slice(1)) reject(new Error('disk full'));
    const [stored] = await Promise.allSettled(publishing);
    expect(test.broker.terminate('t').get(TOPIC)).toEqual((stored as { readonly value?: unknown }).value);
    expect(stored).toMatchObject({ status: 'fulfilled', value: { entryId: 0 } });
  });

  it('has no last id if it is empty', () => {
    const test = new TestBroker();
    test.broker.createSubscription('t', 's');
    expect(test.broker.terminate('t')).toEqual(new Map([[TOPIC, undefined]]));
  });

  it('is not created by terminate(), which fails with TOPIC_NOT_FOUND for a missing topic', () => {
    const { broker } = new TestBroker();
    expect(() => broker.terminate('t')).toThrow(expect.objectContaining({ code: 'TOPIC_NOT_FOUND' }));
  });

  it('rejects all publishes and new producers, even after an unload', async () => {
    const test = new TestBroker();
    const producer = test.broker.producer({ topic: 't' });
    await producer.publish(message('1'), 0);
    test.broker.terminate('t');
    await expect(producer.publish(message('2'), 1)).rejects.toMatchObject(terminated);
    await expect(producer.publishBatch([message('2')], 1)).rejects.toMatchObject(terminated);
    await expect(test.broker.publish('t', message('2'))).rejects.toMatchObject(terminated);
    test.broker.unload('t');
    await expect(producer.publish(message('2'), 1)).rejects.toMatchObject(terminated);
    expect(() => test.broker.producer({ topic: 't' })).toThrow(expect.objectContaining(terminated));
    expect(test.broker.stats('t').messagesIn).toBe(1);
  });

  it.each(['shared', 'exclusive'] as const)(
    'signals the end of the topic to a %s consumer only after the last acknowledgement',
    async (type) => {
      const test = new TestBroker();
      const client = await connect(test, type);
      await test.publish('1', '2');
      test.broker.terminate('t');
      await settlePromises();
      await client.ack('1');
      expect([client.take(), client.ends]).toEqual(['1 2', 0]);
      await client.ack('2');
      expect(client.ends).toBe(1);
    },
  );

  it('signals the end of the topic immediately to current and later consumers if the backlog is empty', async () => {
    const test = new TestBroker();
    const client = await connect(test, 'shared');
    await test.publish('1');
    await client.ack('1');
    test.broker.terminate('t');
    await settlePromises();
    const ends = client.ends;
    await client.close();
    expect([ends, (await connect(test, 'shared')).ends]).toEqual([1, 1]);
  });

  it('can be read again after a seek', async () => {
    const test = new TestBroker();
    const client = await connect(test, 'shared');
    await test.publish('1');
    await client.ack('1');
    test.broker.terminate('t');
    client.handle.seek('earliest');
    await settlePromises();
    const again = await connect(test, 'shared');
    expect([again.take(), again.ends]).toEqual(['1', 0]);
    await again.ack('1');
    expect(again.ends).toBe(1);
  });

  it('with partitions returns the last message id of each partition and rejects publishes', async () => {
    const test = new TestBroker();
    test.broker.createPartitionedTopic('p', 2);
    const id = await test.broker.publish('p', message('x', { key: 'a' }));
    expect([...test.broker.terminate('p').values()]).toEqual([undefined, id]);
    await expect(test.broker.publish('p', message('y'))).rejects.toMatchObject(terminated);
  });
});

describe('terminating a topic while a message is being stored', () => {
  async function terminateDuringWrite() {
    const write = Promise.withResolvers<void>();
    const test = new TestBroker({ store: { append: () => write.promise, acknowledge: () => undefined } });
    const client = await connect(test, 'shared');
    const published = test.broker.publish(TOPIC, message('a'));
    const last = test.broker.terminate(TOPIC).get(TOPIC);
    await settlePromises();
    return { write, client, published, last };
  }

  it('returns the id of that message, and reports the end after its acknowledgement', async () => {
    const { write, client, published, last } = await terminateDuringWrite();
    write.resolve();
    expect(last).toEqual(await published);
    await settlePromises();
    expect(client.ends).toBe(0);
    await client.ack('a');
    expect(client.ends).toBe(1);
  });

  it('reports the end once the store has rejected the message', async () => {
    const { write, client, published } = await terminateDuringWrite();
    expect(client.ends).toBe(0);
    write.reject(new Error('disk full'));
    await expect(published).rejects.toThrow('disk full');
    await settlePromises();
    expect(client.ends).toBe(1);
  });
});
