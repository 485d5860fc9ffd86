// Many messages, handlers and keys. No message is lost or settled twice, and no state or timer remains.
import { describe, expect, it } from 'vitest';
import {
  defer,
  defineHandler,
  poison,
  retry,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Outcome,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { sampleSize } from '../../support/sample.js';
import { SettlementLedger } from '../../support/settlement-ledger.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { seeded } from '../../support/seeded.js';

function randomOutcome(random: () => number): Outcome {
  const dice = random();
  if (dice < 0.8) return success();
  if (dice < 0.85) return skip('x');
  if (dice < 0.9) return retry();
  if (dice < 0.93) return retryAfter(random() * 5_000);
  if (dice < 0.96) return defer(random() * 5_000);
  if (dice < 0.98) return poison('x');
  throw new Error('thrown');
}

describe('a worker under load', () => {
  it.each([
    ['shared', 'none'],
    ['key-shared', 'key'],
    ['exclusive', 'partition'],
  ] as const)(
    'consumes thousands of messages with random outcomes on %s, ordering %s, and settles no delivery twice',
    async (type, ordering) => {
      const world = new World();
      const count = sampleSize(3_000, 20_000);
      const random = seeded(7);
      const ledger = new SettlementLedger();
      const handled = new Set<unknown>();
      let running = 0;
      let most = 0;
      const perKey = new Map<string, number>();
      let overlaps = 0;
      const runtime = await world.start({
        transport: ledger.wrap(embedded({ broker: world.broker })),
        logger: { isEnabled: () => false, debug() {}, info() {}, warn() {}, error() {} },
        telemetry: undefined,
        handlers: [
          defineHandler({
            name: 'h',
            source: topic('orders'),
            subscription: 's',
            type,
            ordering,
            maxHeld: 50,
            concurrency: 8,
            redelivery: { maxDeliveries: 4, backoff: () => 100 },
            handle: async (d) => {
              most = Math.max(most, ++running);
              const key = d.key ?? '';
              const same = (perKey.get(key) ?? 0) + 1;
              perKey.set(key, same);
              if (same > 1 && ordering !== 'none') overlaps++;
              handled.add(d.payload);
              await Promise.resolve();
              running--;
              perKey.set(key, same - 1);
              return randomOutcome(random);
            },
          }),
        ],
      });
      for (let i = 0; i < count; i++) await world.publish('orders', i, { key: `k${Math.floor(random() * 500)}` });
      for (let i = 0; i < 20_000 && world.backlog('orders', 's') > 0; i++) await world.clock.advanceBy(seconds(10));
      expect({ backlog: world.backlog('orders', 's'), handled: handled.size, overlaps }).toEqual({
        backlog: 0,
        handled: count,
        overlaps: 0,
      });
      expect(most).toBeLessThanOrEqual(8);
      expect(ledger.violations).toEqual([]);
      expect(runtime.health()[0]).toMatchObject({ running: 0, held: 0, kept: 0 });
      await world.drain(runtime);
      expect(world.clock.pendingTimers).toEqual([]);
    },
  );

  it('with 500 handlers handles one message per handler and leaves no timer after shutdown', async () => {
    const world = new World();
    let runs = 0;
    const handlers = Array.from({ length: 500 }, (_, i) =>
      defineHandler({ name: `h${i}`, source: topic(`t${i}`), subscription: 's', handle: () => (runs++, success()) }),
    );
    const runtime = await world.start({ handlers });
    for (let i = 0; i < 500; i++) await world.publish(`t${i}`, i);
    await world.clock.advanceBy(seconds(1));
    expect(runs).toBe(500);
    await world.drain(runtime);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('with 2,000 ordered keys that all wait for a retry processes every message once the retries succeed', async () => {
    const world = new World();
    const quiet = { isEnabled: () => false, debug() {}, info() {}, warn() {}, error() {} };
    let failing = true;
    await world.start({
      logger: quiet,
      telemetry: undefined,
      handlers: [
        defineHandler({
          name: 'h',
          source: topic('orders'),
          subscription: 's',
          type: 'key-shared',
          ordering: 'key',
          maxHeld: 2_001,
          redelivery: { backoff: () => seconds(60) },
          handle: () => (failing ? retry() : success()),
        }),
      ],
    });
    for (let round = 0; round < 2; round++) {
      for (let i = 0; i < 2_000; i++) await world.publish('orders', i, { key: `k${i}` });
    }
    await world.clock.advanceBy(seconds(1));
    failing = false;
    await world.clock.advanceBy(seconds(61));
    expect(world.backlog('orders', 's')).toBe(0);
  });
});
