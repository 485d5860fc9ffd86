import { describe, expect, it } from 'vitest';
import { ConfigurationError } from '../../../src/core/base/errors.js';
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import { FakeClock, settlePromises } from '../../../src/testing/faults/fake-clock.js';
import { NEVER, TOPIC, TestTransport, drain, next, nextOrNone, text } from './transport-kit.js';

const LINES = 'persistent://public/default/lines';

describe('receive', () => {
  it('returns messages in order with all their fields', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    const key = new Uint8Array([1, 2]);
    await test.publish(['1'], { key, properties: { a: 'b' }, eventTimeMs: 5, orderingKey: key });
    expect(await next(subscription)).toMatchObject({
      id: { ledgerId: 1, entryId: 0, partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC },
      payload: new TextEncoder().encode('1'),
      key,
      orderingKey: key,
      eventTimeMs: 5,
      publishTimeMs: test.clock.now(),
      redeliveryCount: 0,
      connection: 1,
    });
  });

  it('waits for a message', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    const received = subscription.receive(NEVER);
    await test.publish(['1']);
    expect(text(await received)).toBe('1');
  });

  it('distinguishes a null payload from an empty one', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish([''], { payload: null });
    await test.publish(['']);
    expect((await drain(subscription)).map(({ payload }) => payload)).toEqual([null, new Uint8Array()]);
  });

  it('resolves to undefined when its signal aborts, and the next call gets the message', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    const abort = new AbortController();
    const received = subscription.receive(abort.signal);
    abort.abort();
    expect(await received).toBeUndefined();
    await test.publish(['1']);
    expect(text(await next(subscription))).toBe('1');
  });

  it('rejects a second concurrent call', async () => {
    const subscription = await new TestTransport().subscribe();
    const first = subscription.receive(NEVER);
    await expect(subscription.receive(NEVER)).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
    await subscription.close();
    await first;
  });

  it('returns a fresh copy of the payload for each delivery', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['abc']);
    const first = await next(subscription);
    first.payload?.fill(0);
    await subscription.redeliver([first.id]);
    expect(text(await next(subscription))).toBe('abc*');
  });

  it('returns the messages of a producer batch one by one', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    const batch = ['a', 'b'].map((letter) => ({ payload: new TextEncoder().encode(letter), properties: {} }));
    await test.broker.publishBatch(TOPIC, batch);
    const received = await drain(subscription);
    expect(received.map((message) => [text(message), message.id.batchIndex, message.id.batchSize])).toEqual([
      ['a', 0, 2],
      ['b', 1, 2],
    ]);
  });
});

describe('prefetch and permits', () => {
  it('the client buffers at most `prefetch` messages', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 4 });
    await test.publish(['1', '2', '3', '4', '5', '6', '7', '8']);
    expect(test.stats().unacked).toBe(4);
    for (let i = 0; i < 3; i++) await next(subscription);
    await settlePromises();
    // Three are with handlers: at most four besides.
    expect(test.stats().unacked - 3).toBeLessThanOrEqual(4);
    expect((await drain(subscription)).length).toBe(5);
  });

  it('a prefetch of 0 requests nothing until receive is called', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 0 });
    await test.publish(['1', '2']);
    expect(test.stats().unacked).toBe(0);
    expect(text(await next(subscription))).toBe('1');
    expect(test.stats().unacked).toBe(1);
    expect((await drain(subscription)).map(text)).toEqual(['2']);
  });

  it('a consumer with a prefetch of 0 receives a whole producer batch and the message after it', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 0 });
    const batch = ['a', 'b', 'c'].map((letter) => ({ payload: new TextEncoder().encode(letter), properties: {} }));
    await test.broker.publishBatch(TOPIC, batch);
    await test.publish(['d']);
    expect((await drain(subscription)).map(text)).toEqual(['a', 'b', 'c', 'd']);
  });

  it('the prefetch is divided among the topics', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ topics: [TOPIC, LINES], prefetch: 4 });
    await test.publish(['1', '2', '3', '4']);
    await test.publish(['a', 'b', 'c', 'd'], {}, LINES);
    expect([test.stats().unacked, test.stats(LINES).unacked]).toEqual([2, 2]);
    expect((await drain(subscription)).length).toBe(8);
  });

  it('a small prefetch leaves messages for an idle consumer', async () => {
    const test = new TestTransport();
    await test.subscribe({ prefetch: 1, consumerName: 'slow' });
    const idle = await test.subscribe({ prefetch: 1, consumerName: 'idle' });
    await test.publish(['1', '2', '3']);
    expect((await drain(idle)).length).toBe(2);
  });

  it('pause stops new permits, but messages already requested arrive', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 2 });
    subscription.pause();
    await test.publish(['1', '2', '3']);
    expect((await drain(subscription)).map(text)).toEqual(['1', '2']);
    subscription.resume();
    expect((await drain(subscription)).map(text)).toEqual(['3']);
  });

  it('with a prefetch of 0, a receive() called while paused gets its message only after resume()', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 0 });
    subscription.pause();
    await test.publish(['1']);
    const received = subscription.receive(NEVER);
    await settlePromises();
    expect(test.stats().unacked).toBe(0);
    subscription.resume();
    expect(text(await received)).toBe('1');
  });
});

describe('acknowledge', () => {
  it('removes the message from the backlog', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1', '2']);
    await subscription.acknowledge([(await next(subscription)).id]);
    expect(test.stats().backlog).toBe(1);
  });

  it('G-04: acknowledges nothing if one id in the list belongs to another topic', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1']);
    const { id } = await next(subscription);
    const acknowledged = subscription.acknowledge([id, { ...id, topic: LINES }]);
    await expect(acknowledged).rejects.toMatchObject({ code: 'MESSAGE_ID_INVALID' });
    expect(test.stats().backlog).toBe(1);
  });

  it('accepts an id without a topic on a single-topic subscription', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1']);
    await subscription.acknowledge([{ ...(await next(subscription)).id, topic: '' }]);
    expect(test.stats().backlog).toBe(0);
  });

  it('rejects an id that contains NaN', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1']);
    const acknowledged = subscription.acknowledge([{ ...(await next(subscription)).id, entryId: Number.NaN }]);
    await expect(acknowledged).rejects.toMatchObject({ code: 'MESSAGE_ID_INVALID' });
  });

  it('can be cumulative on Exclusive but not on Shared', async () => {
    const test = new TestTransport();
    const exclusive = await test.subscribe({ type: 'exclusive' });
    await test.publish(['1', '2', '3']);
    const [, second] = await drain(exclusive);
    await exclusive.acknowledgeCumulative(second!.id);
    expect(test.stats().backlog).toBe(1);
    const shared = await test.subscribe({ topics: [LINES] });
    const refused = shared.acknowledgeCumulative({ ...second!.id, topic: LINES });
    await expect(refused).rejects.toMatchObject({ code: 'NOT_SUPPORTED', retriable: false });
  });
});

describe('redeliver', () => {
  it('redelivers a message with a higher redelivery count', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1', '2']);
    const [first] = await drain(subscription);
    await subscription.redeliver([first!.id]);
    expect((await drain(subscription)).map(text)).toEqual(['1*']);
  });

  it('N-31, G-12: on Exclusive clears the receiver queue, returns its permits and redelivers everything', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ type: 'exclusive', prefetch: 3 });
    await test.publish(['1', '2', '3', '4', '5']);
    const first = await next(subscription);
    await subscription.redeliver([first.id]);
    expect((await drain(subscription)).map(text)).toEqual(['1', '2', '3', '4', '5']);
  });

  it("N-33: redelivers the whole producer batch for one message, and removes the batch's other messages from the receiver queue", async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    const batch = ['a', 'b'].map((letter) => ({ payload: new TextEncoder().encode(letter), properties: {} }));
    await test.broker.publishBatch(TOPIC, batch);
    const first = await next(subscription);
    await subscription.redeliver([first.id]);
    expect((await drain(subscription)).map(text)).toEqual(['a*', 'b*']);
  });

  it('does nothing for an empty list, even on Exclusive', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ type: 'exclusive' });
    await test.publish(['1']);
    await next(subscription);
    await subscription.redeliver([]);
    expect(await nextOrNone(subscription)).toBeUndefined();
  });
});

describe('subscribe() on the embedded transport', () => {
  it('reads all partitions of a partitioned topic', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('p', 3);
    const subscription = await test.subscribe({ topics: ['p'] });
    await test.publish(['1', '2', '3', '4'], {}, 'persistent://public/default/p');
    const received = await drain(subscription);
    expect(received.map(({ id }) => id.partition).toSorted()).toEqual([0, 0, 1, 2]);
  });

  it('leaves no consumer behind if one of several topics fails', async () => {
    const test = new TestTransport();
    await test.subscribe({ topics: [LINES], type: 'exclusive' });
    await expect(test.subscribe({ topics: [TOPIC, LINES], type: 'exclusive' })).rejects.toMatchObject({
      code: 'CONSUMER_BUSY',
      retriable: true,
    });
    expect(test.stats().consumers).toEqual([]);
  });

  it('reports all invalid subscription options in one error', async () => {
    const wrong = { topics: [], subscription: '', type: 'queue' as never, prefetch: -1 };
    const subscribed = new TestTransport().subscribe(wrong);
    await expect(subscribed).rejects.toThrow(/topics[^]*subscription[^]*type[^]*prefetch/);
  });

  it('rejects an unknown subscription option and suggests a valid name', async () => {
    const subscribed = new TestTransport().subscribe({ prefech: 5 } as object);
    await expect(subscribed).rejects.toThrow('unknown option "prefech", did you mean "prefetch"?');
  });
});

describe('embedded()', () => {
  it('rejects an unknown option', () => {
    expect(() => embedded({ brokers: 1 } as never)).toThrow(ConfigurationError);
  });

  it("rejects a clock that differs from its broker's clock", () => {
    const broker = new EmbeddedBroker({ clock: new FakeClock() });
    expect(() => embedded({ broker, clock: new FakeClock() })).toThrow('omit "clock"');
  });

  it('creates its own broker by default', async () => {
    const transport = embedded();
    const publisher = await transport.publisher('t');
    const { topic } = await publisher.publish({ payload: null, properties: {} }, publisher.nextSequenceId());
    expect([topic, transport.broker.topics()]).toEqual(['persistent://public/default/t', [topic]]);
  });

  it('lists the supported features, such as transactions and delayed delivery, in `capabilities`', () => {
    expect([...embedded().capabilities].toSorted()).toEqual([
      'ack-receipts',
      'cumulative-ack',
      'delayed-delivery',
      'flow-pause',
      'ordered-negative-ack',
      'pattern-subscriptions',
      'redelivery-count',
      'transactions',
    ]);
  });
});
