// Client-side delayed delivery: a message is never handled early, uses no attempt while it waits, and is redelivered if
// its worker stops.
import { describe, expect, it } from 'vitest';
import {
  defineHandler,
  hours,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Transport,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { transportWith } from '../../support/fakes/transport-with.js';

interface Seen {
  readonly payload: unknown;
  readonly atMs: number;
  readonly attempt: number;
}

function setUp(options: Partial<HandlerOptions>, outcomeOf: (delivery: Delivery) => Outcome = () => success()) {
  const world = new World();
  const startMs = world.clock.now();
  const seen: Seen[] = [];
  const handler = defineHandler({
    name: 'h',
    source: topic('t'),
    subscription: 's',
    delayedDelivery: 'client',
    ...options,
    handle: (delivery) => {
      seen.push({ payload: delivery.payload, atMs: world.clock.now() - startMs, attempt: delivery.attempt });
      return outcomeOf(delivery);
    },
  });
  const publish = (value: unknown, afterMs: number) => world.publish('t', value, { deliverAtMs: startMs + afterMs });
  return { world, seen, handler, publish };
}

/** A broker that hands on at once whatever the message says, as older brokers and Exclusive subscriptions do. */
function withoutDelays(world: World): Transport {
  const inner = embedded({ broker: world.broker });
  const capabilities = new Set(inner.capabilities);
  capabilities.delete('delayed-delivery');
  return transportWith(inner, {
    name: 'undelayed',
    capabilities,
    publisher: async (name, options) => {
      const publisher = await inner.publisher(name, options);
      return {
        topic: name,
        nextSequenceId: () => publisher.nextSequenceId(),
        publish: ({ deliverAtMs: _, ...message }, id) => publisher.publish(message, id),
        close: () => publisher.close(),
      };
    },
  });
}

describe('client-side delayed delivery', () => {
  it.each(['exclusive', 'failover'] as const)(
    'on %s holds a message in memory until it is due, while others overtake it',
    async (type) => {
      const { world, seen, handler, publish } = setUp({ type });
      await world.start({ handlers: [handler] });
      await publish('late', seconds(30));
      await publish('soon', seconds(10));
      await world.publish('t', 'now');
      await world.clock.advanceBy(hours(1));

      // Failover makes its consumer active a second after it came.
      expect(seen).toEqual([
        { payload: 'now', atMs: type === 'failover' ? 1_000 : 0, attempt: 1 },
        { payload: 'soon', atMs: seconds(10), attempt: 1 },
        { payload: 'late', atMs: seconds(30), attempt: 1 },
      ]);
      await world.end();
    },
  );

  // Y-20: only ids wait, and the redelivery that follows when due costs no attempt (Y-22).
  it.each(['shared', 'key-shared'] as const)(
    'Y-20, Y-22: on %s holds only the message id, and the first run is attempt 1',
    async (type) => {
      const { world, seen, handler } = setUp({ type, ordering: 'none' }, ({ attempt }) =>
        attempt === 1 ? retryAfter(5) : success(),
      );
      const runtime = await world.start({ handlers: [handler], transport: withoutDelays(world) });
      const at = String(world.clock.now() + seconds(30));
      await world.publish('t', 'late', { properties: { 'pulsework-deliver-at': at }, key: 'k' });
      await world.clock.advanceBy(seconds(29));
      expect(runtime.health()[0]).toMatchObject({ held: 1, kept: 0, running: 0 });
      await world.clock.advanceBy(hours(1));

      expect(seen).toEqual([
        { payload: 'late', atMs: seconds(30), attempt: 1 },
        { payload: 'late', atMs: seconds(30) + 5, attempt: 2 },
      ]);
      await world.end();
    },
  );

  // Y-24: the next consumer reads the time again.
  it('Y-24: still waits until the due time after a restart', async () => {
    const { world, seen, handler } = setUp({});
    const at = String(world.clock.now() + seconds(30));
    const first = await world.start({ handlers: [handler], transport: withoutDelays(world) });
    await world.publish('t', 'late', { properties: { 'pulsework-deliver-at': at } });
    await world.clock.advanceBy(seconds(10));
    await first.close();
    await world.start({ handlers: [handler], transport: withoutDelays(world) });
    await world.clock.advanceBy(hours(1));

    expect(seen).toEqual([{ payload: 'late', atMs: seconds(30), attempt: 1 }]);
    await world.end();
  });

  it('puts the due time in the pulsework-deliver-at property if the transport does not support delayed delivery', async () => {
    const { world, handler } = setUp({});
    const runtime = await world.start({ handlers: [handler], transport: withoutDelays(world) });
    await runtime.publisher(topic('other')).publish('x', { deliverAfterMs: 1_000 });

    expect((await world.read('other')).map(({ properties }) => properties['pulsework-deliver-at'])).toEqual([
      String(world.clock.now() + 1_000),
    ]);
    await world.end();
  });

  it('keeps a delay with a fraction of a millisecond in that property', async () => {
    const { world, seen, handler } = setUp({});
    const runtime = await world.start({ handlers: [handler], transport: withoutDelays(world) });
    await runtime.publisher(topic('t')).publish('x', { deliverAfterMs: 999.5 });
    await world.clock.advanceBy(seconds(2));

    expect(seen.map(({ atMs }) => atMs)).toEqual([1_000]);
    await world.end();
  });

  it('keeps a retry delay with a fraction of a millisecond on the retry topic', async () => {
    const { world, seen, handler } = setUp({ retryTopic: true }, ({ attempt }) =>
      attempt === 1 ? retryAfter(999.5) : success(),
    );
    await world.start({ handlers: [handler], transport: withoutDelays(world) });
    await world.publish('t', 'x');
    await world.clock.advanceBy(seconds(2));

    expect(seen.map(({ atMs }) => atMs)).toEqual([0, 1_000]);
    await world.end();
  });

  it('is bounded by the maxHeld limit on waiting messages, without running a message early or losing one', async () => {
    const { world, seen, handler } = setUp({ maxHeld: 2, concurrency: 1 });
    const runtime = await world.start({ handlers: [handler], transport: withoutDelays(world) });
    const at = String(world.clock.now() + seconds(30));
    for (const value of ['a', 'b', 'c', 'd']) {
      await world.publish('t', value, { properties: { 'pulsework-deliver-at': at } });
    }
    await world.publish('t', 'now');
    await world.clock.advanceBy(seconds(1));
    expect(runtime.health()[0]?.pausedBy).toContain('held-full');
    await world.clock.advanceBy(hours(1));

    expect(seen.map(({ payload }) => payload).toSorted()).toEqual(['a', 'b', 'c', 'd', 'now']);
    expect(seen.filter(({ atMs, payload }) => payload !== 'now' && atMs < seconds(30))).toEqual([]);
    await world.end();
  });
});

describe('the delayedDelivery option', () => {
  it('"auto" lets the broker delay messages on Shared', async () => {
    const { world, seen, handler, publish } = setUp({ delayedDelivery: 'auto' });
    const runtime = await world.start({ handlers: [handler] });
    await publish('late', seconds(30));
    await world.clock.advanceBy(seconds(20));
    expect(runtime.health()[0]).toMatchObject({ held: 0, kept: 0 });
    await world.clock.advanceBy(hours(1));
    expect(seen.map(({ attempt }) => attempt)).toEqual([1]);
    await world.end();
  });

  it('"auto" delays messages in the client on Exclusive', async () => {
    const { world, seen, handler, publish } = setUp({ delayedDelivery: 'auto', type: 'exclusive' });
    await world.start({ handlers: [handler] });
    await publish('late', seconds(30));
    await world.clock.advanceBy(hours(1));
    expect(seen).toEqual([{ payload: 'late', atMs: seconds(30), attempt: 1 }]);
    await world.end();
  });

  it('"broker" runs a message as soon as the broker delivers it', async () => {
    const { world, seen, handler, publish } = setUp({ delayedDelivery: 'broker', type: 'exclusive' });
    await world.start({ handlers: [handler] });
    await publish('late', seconds(30));
    await world.clock.advanceBy(1);
    expect(seen).toHaveLength(1);
    await world.end();
  });
});
