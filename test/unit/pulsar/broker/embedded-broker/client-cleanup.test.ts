// The embedded broker frees the timers of closed clients, and isolates clients that throw.
import { describe, expect, it } from 'vitest';
import { hours } from '../../../../../src/core/base/options.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { TestBroker, message } from '../broker-kit.js';

describe('injected faults', () => {
  const late = { ms: hours(5) };

  it.each([
    ['a silent connection', { drop: { silentMs: hours(5) } }],
    ['a delayed delivery', { delay: late }],
    ['a pending duplicate', { duplicate: { afterMs: hours(5) } }],
    ['a delayed ack receipt', { slowAcknowledge: late }],
  ])('leave no timer when the consumer closes during %s', async (_what, faults) => {
    const test = new TestBroker();
    test.broker.inject(faults);
    const client = await test.connect('shared');
    await test.publish('1');
    const receipt = 'slowAcknowledge' in faults ? client.handle.acknowledge([client.id('1')]) : undefined;
    const failed = receipt?.then(
      () => 'acknowledged',
      (error: unknown) => (error as { code: string }).code,
    );
    expect(test.clock.pendingTimers).toEqual([hours(5)]);
    await client.close();

    expect([test.clock.pendingTimers, await failed]).toEqual([[], receipt && 'CONNECTION_LOST']);
  });

  it.each(['unload', 'restart'] as const)('leave no timer after broker.%s()', async (call) => {
    const test = new TestBroker();
    test.broker.inject({ duplicate: { afterMs: hours(5) } });
    const client = await test.connect('shared');
    await test.publish('1');
    test.broker[call]('t');
    await settlePromises();

    expect([client.disconnects, test.clock.pendingTimers]).toEqual([1, []]);
  });

  it.each([true, false])(
    'reject a batch publish with CONNECTION_LOST when failPublish is set (stored: %s)',
    async (stored) => {
      const { broker } = new TestBroker();
      broker.inject({ failPublish: { stored } });
      const producer = broker.producer({ topic: 't' });

      await expect(producer.publishBatch([message('1'), message('2')], 0)).rejects.toMatchObject({
        code: 'CONNECTION_LOST',
        retriable: true,
      });
      expect(broker.stats('t').messagesIn).toBe(stored ? 2 : 0);
    },
  );
});

describe('S-44: deduplication', () => {
  it("still drops a connected producer's duplicates after a wait-for-exclusive producer with the same name closes", async () => {
    const { broker, clock } = new TestBroker({ deduplication: true });
    const producer = broker.producer({ topic: 't', producerName: 'p' });
    await producer.publish(message('1'), 5);
    broker.producer({ topic: 't', producerName: 'p', accessMode: 'wait-for-exclusive' }).close();
    await clock.advanceBy(hours(7));
    broker.producer({ topic: 't', producerName: 'other', accessMode: 'wait-for-exclusive' }).close();

    expect(await producer.publish(message('1'), 5)).toMatchObject({ ledgerId: -1 });
  });
});

it('an exception in a client callback becomes an uncaught error and does not affect other clients', async () => {
  const test = new TestBroker();
  const others = process.listeners('uncaughtException');
  const uncaught: string[] = [];
  const note = (error: Error): void => void uncaught.push(error.message);
  for (const other of others) process.off('uncaughtException', other);
  process.on('uncaughtException', note);
  try {
    const fails = (what: string) => (): never => {
      throw new Error(what);
    };
    const sink = { deliver: fails('deliver'), activeChanged: () => undefined, disconnected: fails('disconnected') };
    const request = { topic: 't', type: 'shared', initialPosition: 'earliest', consumerName: 'bad' } as const;
    test.broker.subscribe({ ...request, subscription: 'first' }, sink).flow(10);
    const stop = test.broker.watchTopics(fails('watcher'));
    const client = await test.connect('shared');
    await test.publish('1');
    test.broker.createPartitionedTopic('p', 1);
    await settlePromises();
    test.broker.unload('t');
    await settlePromises();
    stop();

    expect([client.take(), client.disconnects, uncaught]).toEqual(['1', 1, ['deliver', 'watcher', 'disconnected']]);
  } finally {
    process.off('uncaughtException', note);
    for (const other of others) process.on('uncaughtException', other);
  }
});
