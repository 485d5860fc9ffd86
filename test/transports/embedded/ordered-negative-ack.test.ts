// Ordered nacks (PIP-493) on the embedded transport.
import { describe, expect, it } from 'vitest';
import type { ReceivedMessage } from '../../../src/core/message/message.js';
import type { MessageId } from '../../../src/core/message/message-id.js';
import type { SubscriptionSpec } from '../../../src/core/message/subscription-spec.js';
import type { EmbeddedSubscription } from '../../../src/pulsar/embedded/embedded-subscription.js';
import type { SubscriptionState } from '../../../src/ports/transport.js';
import { settlePromises } from '../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestTransport, drain, next, text } from './transport-kit.js';

const ORDERED = { type: 'key-shared', orderedNegativeAck: 'best-effort' } as const;

async function subscribed(test: TestTransport, spec: Partial<SubscriptionSpec> = {}): Promise<EmbeddedSubscription> {
  return (await test.subscribe({ ...ORDERED, ...spec })) as EmbeddedSubscription;
}

async function published(test: TestTransport, ...texts: string[]): Promise<void> {
  for (const one of texts) await test.publish([one], { key: one.slice(0, 1) });
}

async function received(subscription: EmbeddedSubscription): Promise<string> {
  await settlePromises();
  return (await drain(subscription)).map(text).join(' ');
}

function idsOf(messages: readonly ReceivedMessage[], ...texts: string[]): MessageId[] {
  return messages.filter((message) => texts.includes(text(message))).map(({ id }) => id);
}

describe('K-27: ordered nacks (a nack blocks its key) on the embedded transport', () => {
  it('later same-key messages handed back with a nack free their permits, and are redelivered in order once the nacked one is acked', async () => {
    const test = new TestTransport();
    const subscription = await subscribed(test, { prefetch: 4 });
    await published(test, 'A1', 'A2', 'A3', 'A4', 'B1', 'B2', 'B3', 'B4');
    const first = await next(subscription);
    const second = await next(subscription);
    // A3 and A4 lie here: their ids are known by what the broker sent.
    const queued = [2, 3].map((entryId) => ({ ...first.id, entryId }));
    subscription.negativeAcknowledgeOrdered([first.id], [second.id, ...queued]);
    expect(await received(subscription)).toBe('B1 B2 B3 B4');
    await subscription.redeliver([first.id]);
    expect(await received(subscription)).toBe('A1*');
    await subscription.acknowledge([first.id]);
    expect(await received(subscription)).toBe('A2 A3 A4');
  });

  it('a nack does not block later messages of its key when keySharedNegativeAckOrdering is off', async () => {
    const test = new TestTransport({ keySharedNegativeAckOrdering: false });
    const subscription = await subscribed(test);
    await published(test, 'A1', 'A2');
    const all = await drain(subscription);
    subscription.negativeAcknowledgeOrdered(idsOf(all, 'A1'), idsOf(all, 'A2'));
    await published(test, 'A3');
    expect([await received(subscription), test.stats().retryingHashes]).toEqual(['A2 A3', 0]);
  });
});

describe('K-40: negotiating ordered nacks (a nack blocks its key) with the broker', () => {
  const statesOf = (subscription: EmbeddedSubscription): SubscriptionState[] => {
    const states: SubscriptionState[] = [];
    subscription.onState((state) => states.push(state));
    return states;
  };

  it('the transport declares "ordered-negative-ack" unless keySharedNegativeAckOrdering is off', () => {
    const has = (on: boolean): boolean =>
      new TestTransport({ keySharedNegativeAckOrdering: on }).transport.capabilities.has('ordered-negative-ack');
    expect([has(true), has(false)]).toEqual([true, false]);
  });

  it.each<[string, Partial<SubscriptionSpec>, boolean, boolean | undefined]>([
    ['with best-effort on Key_Shared', {}, true, true],
    ['with required on Key_Shared', { orderedNegativeAck: 'required' }, true, true],
    ['disabled', { orderedNegativeAck: 'disabled' }, true, undefined],
    ['without the option', { orderedNegativeAck: undefined }, true, undefined],
    ['on Shared', { type: 'shared' }, true, undefined],
    ['with keySharedNegativeAckOrdering off', {}, false, undefined],
  ])(
    'the subscription state reports ordered nacks only if a nack blocks its key (%s)',
    async (_what, spec, on, kept) => {
      const test = new TestTransport({ keySharedNegativeAckOrdering: on });
      const subscription = await subscribed(test, spec);
      expect(statesOf(subscription).map(({ orderedNegativeAck }) => orderedNegativeAck)).toEqual([kept]);
      await published(test, 'A1');
      subscription.negativeAcknowledgeOrdered([(await next(subscription)).id], []);
      await published(test, 'A2');
      expect(await received(subscription)).toBe(kept === true ? '' : 'A2');
    },
  );

  it('the subscription state still has orderedNegativeAck set after a reconnect', async () => {
    const test = new TestTransport();
    const states = statesOf(await subscribed(test));
    test.broker.unload(TOPIC);
    await settlePromises();
    expect(states.map(({ state, orderedNegativeAck }) => `${state} ${orderedNegativeAck}`)).toEqual([
      'connected true',
      'lost true',
      'connected true',
    ]);
  });
});

describe('K-50: a subscription that requires ordered (key-blocking) nacks', () => {
  it('fails to open on a broker without them, and creates no topic', async () => {
    const test = new TestTransport({ keySharedNegativeAckOrdering: false });
    await expect(subscribed(test, { orderedNegativeAck: 'required' })).rejects.toMatchObject({
      code: 'NOT_SUPPORTED',
      message: `${TOPIC}: "orderedNegativeAck" is "required", but the broker does not support it`,
    });
    expect(test.broker.topics()).toEqual([]);
  });

  it('is rejected unless it is Key_Shared', async () => {
    const opening = subscribed(new TestTransport(), { type: 'shared', orderedNegativeAck: 'required' });
    await expect(opening).rejects.toThrow('"orderedNegativeAck" can be "required" only on a "key-shared" subscription');
  });
});

describe('negativeAcknowledgeOrdered', () => {
  it('has no effect after the connection is lost, and all messages are redelivered', async () => {
    const test = new TestTransport();
    const subscription = await subscribed(test);
    await published(test, 'A1', 'A2');
    const all = await drain(subscription);
    test.broker.unload(TOPIC);
    subscription.negativeAcknowledgeOrdered(idsOf(all, 'A1'), idsOf(all, 'A2'));
    expect([await received(subscription), test.stats().retryingHashes]).toEqual(['A1 A2', 0]);
  });

  it('sends each id to its own partition, and ignores ids from other topics', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic(TOPIC, 2);
    const subscription = await subscribed(test);
    await test.publish(['A1', 'A2'], { key: 'A' });
    await test.publish(['B1', 'B2'], { key: 'B' });
    const all = await drain(subscription);
    const elsewhere = { ...all[0]!.id, topic: 'persistent://public/default/left' };
    subscription.negativeAcknowledgeOrdered(
      [...idsOf(all, 'A1', 'B1'), elsewhere],
      [...idsOf(all, 'A2', 'B2'), elsewhere],
    );
    expect([await received(subscription), test.stats().retryingPositions]).toEqual(['', 2]);
    await subscription.acknowledge(idsOf(all, 'A1', 'B1'));
    expect((await received(subscription)).split(' ').toSorted()).toEqual(['A2', 'B2']);
  });

  it('throws for invalid ids or a closed subscription', async () => {
    const subscription = await subscribed(new TestTransport());
    expect(() => subscription.negativeAcknowledgeOrdered(5 as never, [])).toThrow('message ids must be an array');
    expect(() => subscription.negativeAcknowledgeOrdered([], [5 as never])).toThrow('message id must be an object');
    await subscription.close();
    expect(() => subscription.negativeAcknowledgeOrdered([], [])).toThrow('is closed');
  });
});
