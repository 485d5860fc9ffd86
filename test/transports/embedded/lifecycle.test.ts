import { describe, expect, it } from 'vitest';
import type { TransportError } from '../../../src/core/base/errors.js';
import type { SubscriptionState } from '../../../src/ports/transport.js';
import { settlePromises } from '../../../src/testing/faults/fake-clock.js';
import { NEVER, TOPIC, TestTransport, drain, next, text } from './transport-kit.js';

const LINES = 'persistent://public/default/lines';

describe('subscription connection state and seek', () => {
  it('a new subscription reports connected immediately', async () => {
    const subscription = await new TestTransport().subscribe();
    const states: SubscriptionState[] = [];
    subscription.onState((state) => states.push(state));
    expect(states).toEqual([{ topic: 'persistent://public/default/orders', connection: 1, state: 'connected' }]);
  });

  it('Failover consumers report whether they are active or on standby', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('p', 1);
    const states: string[] = [];
    const open = async (consumerName: string): Promise<void> => {
      const subscription = await test.subscribe({ topics: ['p'], type: 'failover', consumerName });
      subscription.onState(({ state }) => states.push(`${consumerName} ${state}`));
    };
    await open('b');
    await test.clock.advanceBy(1_000);
    await open('a');
    await test.clock.advanceBy(1_000);
    expect(states).toEqual(['b connected', 'b active', 'a connected', 'b standby', 'a active']);
  });

  describe('a Failover consumer with a full receive queue that goes on standby', () => {
    async function takeOver() {
      const test = new TestTransport();
      test.broker.createPartitionedTopic('p', 1);
      const open = async (consumerName: string) => {
        const subscription = await test.subscribe({ topics: ['p'], type: 'failover', prefetch: 2, consumerName });
        await test.clock.advanceBy(1_000);
        return subscription;
      };
      const standby = await open('b');
      await test.publish(['1', '2', '3'], {}, 'p');
      return { test, standby, active: await open('a') };
    }

    it('leaves its prefetched messages to the active consumer', async () => {
      const { standby, active } = await takeOver();

      expect((await drain(standby)).map(text)).toEqual([]);
      expect((await drain(active)).map(text)).toEqual(['1', '2', '3']);
    });

    it('receives each message once when it becomes active again', async () => {
      const { test, standby, active } = await takeOver();

      await active.close();
      await test.clock.advanceBy(1_000);

      expect((await drain(standby)).map(text)).toEqual(['1', '2', '3']);
    });
  });

  it('S-28: a seek reconnects with a new connection number and restarts at the target', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ prefetch: 2 });
    const states: string[] = [];
    subscription.onState(({ connection, state }) => states.push(`${state} ${connection}`));
    await test.publish(['1', '2', '3']);
    const first = await next(subscription);
    await subscription.acknowledge([first.id]);
    await subscription.seek('earliest');
    const again = await drain(subscription);
    expect([states, again.map(text), again[0]?.connection]).toEqual([
      ['connected 1', 'lost 1', 'connected 2'],
      ['1', '2', '3'],
      2,
    ]);
  });

  it("S-28: a seek by one consumer makes the subscription's other consumer reconnect", async () => {
    const test = new TestTransport();
    const here = await test.subscribe({ consumerName: 'here' });
    const there = await test.subscribe({ consumerName: 'there' });
    const states: string[] = [];
    here.onState(({ connection, state }) => states.push(`${state} ${connection}`));
    await there.seek('latest');
    await settlePromises();
    expect(states).toEqual(['connected 1', 'lost 1', 'connected 2']);
  });

  it("G-03: a seek to an id affects only that id's topic", async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe({ topics: [TOPIC, LINES] });
    await test.publish(['1']);
    await test.publish(['a'], {}, LINES);
    const [first, second] = await drain(subscription);
    await subscription.acknowledge([first!.id, second!.id]);
    await subscription.seek(second!.id);
    expect((await drain(subscription)).map(text)).toEqual(['a']);
  });

  it.each([undefined, null, 'now', new Date(Number.NaN), {}])('a seek to %s is rejected', async (to) => {
    const subscription = await new TestTransport().subscribe();
    await expect(subscription.seek(to as never)).rejects.toMatchObject({ code: 'MESSAGE_ID_INVALID' });
  });
});

describe('close()', () => {
  it('on a consumer returns its unacknowledged messages without raising their redelivery count, and keeps the subscription', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1', '2']);
    await next(subscription);
    await subscription.close();
    expect((await drain(await test.subscribe())).map(text)).toEqual(['1', '2']);
  });

  it('in a state listener leaves no consumer behind after a disconnect', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1']);
    subscription.onState(({ state }) => void (state === 'lost' && subscription.close()));

    test.broker.unload(TOPIC);
    await test.clock.advanceBy(1_000);

    expect(test.stats().consumers).toEqual([]);
    expect((await drain(await test.subscribe())).map(text)).toEqual(['1']);
  });

  it('in a state listener leaves no consumer on the other new partitions', async () => {
    const test = new TestTransport();
    test.broker.createPartitionedTopic('orders', 1);
    const subscription = await test.subscribe();
    subscription.onState(({ topic }) => void (topic.endsWith('-1') && subscription.close()));

    test.broker.growPartitions('orders', 3);
    await test.clock.advanceBy(60_000);

    expect(test.stats().consumers).toEqual([]);
  });

  it('resolves pending and later receives to undefined', async () => {
    const subscription = await new TestTransport().subscribe();
    const waiting = subscription.receive(NEVER);
    await subscription.close();
    await subscription.close();
    expect([await waiting, await subscription.receive(NEVER)]).toEqual([undefined, undefined]);
  });

  it('makes later calls fail with ALREADY_CLOSED', async () => {
    const test = new TestTransport();
    const subscription = await test.subscribe();
    await test.publish(['1']);
    const { id } = await next(subscription);
    await subscription.close();
    const calls = [
      subscription.acknowledge([id]),
      subscription.acknowledge([]),
      subscription.acknowledgeCumulative(id),
      subscription.redeliver([id]),
      subscription.seek('earliest'),
    ];
    const codes = (await Promise.allSettled(calls)).map((call) =>
      call.status === 'rejected' ? (call.reason as TransportError).code : 'none',
    );
    expect(codes).toEqual(calls.map(() => 'ALREADY_CLOSED'));
  });

  it('on the transport also closes its subscriptions and publishers', async () => {
    const test = new TestTransport();
    await test.subscribe();
    const publisher = await test.transport.publisher('orders');
    await test.transport.close();
    await test.transport.close();
    expect(test.stats().consumers).toEqual([]);
    await expect(publisher.publish({ payload: null, properties: {} }, 0)).rejects.toMatchObject({
      code: 'ALREADY_CLOSED',
    });
    await expect(test.subscribe()).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  });
});
