// The size of the adaptive prefetch, on virtual time.
import { expect, it } from 'vitest';
import { FakeClock } from '../../../../../../src/testing.js';
import { AdaptivePrefetch } from '../../../../../../src/pulsar/client/consumer/dispatch/adaptive-prefetch.js';

const MIB = 1024 * 1024;

function setUp({ topics = 1, roundTripMs = 2 } = {}) {
  const clock = new FakeClock();
  const prefetch = new AdaptivePrefetch(clock);
  const first = { roundTripMs };
  /** Takes messages at one instant, and returns the resulting prefetch. */
  const take = (count: number, { bytes = 200, topic = first } = {}): number => {
    let size = 0;
    for (let n = 0; n < count; n++) {
      prefetch.recordMessageSize(bytes);
      size = prefetch.recordConsumed(topic, topics);
    }
    return size;
  };
  return { clock, take };
}

it.each([2, 10, 200])(
  'the adaptive prefetch reaches 2,000 within 15 round trips of %i ms for an instant handler',
  async (roundTripMs) => {
    const { clock, take } = setUp({ roundTripMs });
    let size = 1;
    for (let trip = 0; trip < 15; trip++) {
      size = take(size);
      await clock.advanceBy(roundTripMs);
    }
    expect(size).toBe(2_000);
  },
);

it.each([
  [10, 160],
  [100, 16],
  [5_000, 16],
])(
  'with 16 concurrent handlers that take %i ms each, the adaptive prefetch peaks at %i messages',
  async (handlerMs, expected) => {
    const { clock, take } = setUp();
    const sizes: number[] = [];
    for (let round = 0; round < 50; round++) {
      sizes.push(take(16));
      await clock.advanceBy(handlerMs);
    }
    expect(Math.max(...sizes)).toBe(expected);
  },
);

it('the adaptive prefetch shrinks within 200 ms when the handler becomes slow', async () => {
  const { clock, take } = setUp();
  expect(take(5_000)).toBe(2_000);
  await clock.advanceBy(100);
  take(4);
  await clock.advanceBy(100);
  expect(take(4)).toBe(4);
});

it('the adaptive prefetch starts small again after an idle period', async () => {
  const { clock, take } = setUp();
  take(5_000);
  await clock.advanceBy(200);
  expect(take(1)).toBe(1);
});

it('the adaptive prefetch drops to 32 MiB worth of messages after one large message, and grows again after small ones', () => {
  const { take } = setUp();
  take(5_000);
  expect(take(1, { bytes: MIB })).toBe(32);
  expect(take(500)).toBe(2_000);
});

it("the adaptive prefetch divides its message and byte limits among a topic's partitions", () => {
  const { take } = setUp({ topics: 100 });
  expect(take(5_000)).toBe(100);
  expect(take(1, { bytes: MIB / 16 })).toBe(5);
});

it('the adaptive prefetch gives the only busy partition the whole prefetch, and a newly active partition an even share', () => {
  const { take } = setUp({ topics: 8 });
  expect(take(799)).toBe(799);
  expect(take(1, { topic: { roundTripMs: 2 } })).toBe(100);
});
