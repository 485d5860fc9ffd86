// The `deliveryPause` circuit breaker (K-53) stops receiving while most runs fail, and later tries a few messages.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  days,
  defer,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  hours,
  minutes,
  poison,
  retry,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
  type DeliveryPauseHealth,
  type HandlerOptions,
  type Outcome,
  type Runtime,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

const WINDOW = 10;
let world: World;
let runtime: Runtime;
/** Milliseconds since the start at which each run began. */
let runs: number[];
beforeEach(() => {
  world = new World();
  runs = [];
});
afterEach(() => world.end());

async function start(
  handle: (delivery: Delivery) => Outcome | Promise<Outcome>,
  options: HandlerOptions = {},
): Promise<void> {
  const startMs = world.clock.now();
  const handler = defineHandler({
    name: 'pay',
    source: 'jobs',
    subscription: 's',
    concurrency: 1,
    deliveryPause: { windowSize: WINDOW },
    redelivery: { backoff: fixedBackoff(hours(1)) },
    ...options,
    handle: (delivery) => {
      runs.push(world.clock.now() - startMs);
      return handle(delivery);
    },
  });
  runtime = await world.start({ handlers: [handler] });
}

async function publish(count: number, key?: string): Promise<void> {
  for (let number = 1; number <= count; number++) await world.publish('jobs', number, { key: key ?? `key-${number}` });
}

const pause = (): DeliveryPauseHealth | undefined => runtime.health()[0]?.deliveryPause;
const pausedBy = (): readonly string[] => runtime.health()[0]?.pausedBy ?? [];
const after = (ms: number): Promise<void> => new Promise((resolve) => void world.clock.setTimer(ms, resolve));
const runsAt = (ms: number): number => runs.filter((run) => run === ms).length;

describe('K-53: the deliveryPause circuit breaker', () => {
  it('opens after a full window of failures and stops receiving on all partitions', async () => {
    world.broker.createPartitionedTopic('persistent://public/default/jobs', 3);
    await start(() => retry());
    await publish(60);
    await world.clock.advanceBy(999);
    expect(runs).toHaveLength(WINDOW);
    expect(pause()).toEqual({ state: 'open', opened: 1, delayMs: 1_000 });
    expect([runtime.health()[0]?.state, pausedBy()]).toEqual(['paused', ['broad-failure']]);
  });

  it('runs one window of trial messages after each delay, and doubles the delay up to 60 s while they all fail', async () => {
    await start(() => retry());
    await publish(10 * WINDOW);
    await world.clock.advanceBy(minutes(5));
    const at = [...new Set(runs)].map((ms) => ms / 1_000);
    expect(at).toEqual([0, 1, 3, 7, 15, 31, 63, 123, 183, 243]);
    for (const ms of new Set(runs)) expect(runsAt(ms)).toBe(WINDOW);
    expect(pause()).toEqual({ state: 'open', opened: 10, delayMs: 60_000 });
  });

  it('closes and resets its delay when the trial failures are below the ratio', async () => {
    let up = false;
    await start(() => (up ? success() : retry()));
    await publish(3 * WINDOW);
    await world.clock.advanceBy(1_500);
    expect(pause()).toMatchObject({ state: 'open', delayMs: 2_000 });
    up = true;
    await world.clock.advanceBy(seconds(2));
    expect(pause()).toEqual({ state: 'closed', opened: 2, delayMs: 0 });
    expect(pausedBy()).toEqual([]);
    expect(runs).toHaveLength(3 * WINDOW);
    up = false;
    await publish(WINDOW);
    await world.clock.advanceBy(0);
    expect(pause()).toEqual({ state: 'open', opened: 3, delayMs: 1_000 });
  });

  it('opens despite some successes when failureRatio is below 1', async () => {
    await start(({ payload }) => (Number(payload) % 2 === 0 ? success() : retry()), {
      deliveryPause: { windowSize: WINDOW, failureRatio: 0.5 },
    });
    await publish(40);
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'open']);
  });

  it('runs only one window of trial messages while half-open, even with free concurrency slots', async () => {
    let up = false;
    await start(
      async () => {
        if (!up) return retry();
        await after(seconds(10));
        return success();
      },
      { concurrency: 64 },
    );
    await publish(100);
    await world.clock.advanceBy(999);
    up = true;
    const before = runs.length;
    await world.clock.advanceBy(seconds(10));
    expect([runs.length - before, pause()?.state, pausedBy()]).toEqual([WINDOW, 'half-open', []]);
    await world.clock.advanceBy(seconds(10));
    expect(pause()?.state).toBe('closed');
    expect(runs.length - before).toBeGreaterThan(WINDOW);
  });

  it('lets running handlers finish while open', async () => {
    await start(
      async ({ payload }) => {
        if (Number(payload) <= 4) await after(500);
        return Number(payload) <= 4 ? success() : retry();
      },
      { concurrency: 8 },
    );
    await publish(40);
    await world.clock.advanceBy(100);
    expect(pause()?.state).toBe('open');
    expect(world.reports.filter(({ outcome }) => outcome === 'success')).toHaveLength(0);
    await world.clock.advanceBy(500);
    expect(pause()?.state).toBe('open');
    expect(world.reports.filter(({ outcome }) => outcome === 'success')).toHaveLength(4);
  });

  it('lets in-memory retries run while open', async () => {
    const seen: string[] = [];
    await start(
      ({ payload, attempt }) => {
        seen.push(`${String(payload)}#${attempt}`);
        return attempt === 2 && payload === 1 ? success() : retryAfter(payload === 1 ? 500 : hours(1));
      },
      { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' },
    );
    await publish(20);
    await world.clock.advanceBy(600);
    expect([seen.length, seen.at(-1), pause()?.state]).toEqual([WINDOW + 1, '1#2', 'open']);
  });

  it('counts each failed retry of one message as a failure, both when closed and when half-open', async () => {
    await start(() => retryAfter(100), { redelivery: { maxDeliveries: 30 } });
    await publish(1);
    await world.clock.advanceBy(899);
    expect([runs.length, pause()?.state]).toEqual([9, 'closed']);
    await world.clock.advanceBy(1);
    expect([runs.length, pause()]).toEqual([WINDOW, { state: 'open', opened: 1, delayMs: 1_000 }]);
    await world.clock.advanceBy(seconds(1));
    await world.clock.advanceBy(899);
    expect(pause()?.state).toBe('half-open');
    await world.clock.advanceBy(1);
    expect(pause()).toEqual({ state: 'open', opened: 2, delayMs: 2_000 });
  });

  it('counts undecodable messages as failures, and messages that the handler skips as successes', async () => {
    await start(() => skip('not mine'));
    await publish(3 * WINDOW);
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.opened]).toEqual([3 * WINDOW, 0]);
    for (let i = 0; i < 2 * WINDOW; i++) {
      await world.broker.publish('jobs', { payload: Buffer.from('{'), properties: {} });
    }
    await world.clock.advanceBy(0);
    expect(pause()?.state).toBe('open');
    expect(await world.deadLetters('jobs', 's')).toHaveLength(WINDOW);
  });

  it('counts a rejected outgoing message as a failure, even if the handler succeeded', async () => {
    await start(() => success(topic('elsewhere').message(1)), { publishes: [topic('receipts')] });
    await publish(2 * WINDOW);
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'open']);
    expect(world.reports[0]).toMatchObject({
      outcome: 'retry',
      failure: { reason: expect.stringContaining('elsewhere') },
    });
  });

  it.each([
    ['defer', () => defer(hours(1))],
    ['dependencyDown', () => dependencyDown('bank', { retryAfterMs: 1 })],
  ])('does not count %s as a failure', async (_, outcome) => {
    await start(outcome, { deliveryPause: { windowSize: 1 } });
    await publish(5);
    await world.clock.advanceBy(100);
    expect(runs.length).toBeGreaterThan(1);
    expect(pause()).toEqual({ state: 'closed', opened: 0, delayMs: 0 });
  });

  it('counts a dead letter as a failure', async () => {
    await start(() => poison('bad'));
    await publish(2 * WINDOW);
    await world.clock.advanceBy(100);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'open']);
  });

  it("does not override an operator's pause(), and is not closed by resume()", async () => {
    await start(() => retry());
    await publish(40);
    await world.clock.advanceBy(0);
    const subscription = runtime.subscription('s', 'jobs');
    subscription.pause();
    expect(pausedBy()).toEqual(['broad-failure', 'operator']);
    await world.clock.advanceBy(seconds(5));
    expect([runs.length, pausedBy(), pause()?.state]).toEqual([WINDOW, ['operator'], 'half-open']);
    subscription.resume();
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.state]).toEqual([2 * WINDOW, 'open']);
    subscription.pause();
    subscription.resume();
    await world.clock.advanceBy(0);
    expect([runs.length, pausedBy()]).toEqual([2 * WINDOW, ['broad-failure']]);
  });

  it('stays open across a reconnect', async () => {
    await start(() => retry());
    await publish(40);
    await world.clock.advanceBy(500);
    world.broker.unload('jobs');
    await world.clock.advanceBy(499);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'open']);
    await world.clock.advanceBy(1);
    expect(runs.length).toBe(2 * WINDOW);
  });

  it('is off by default', async () => {
    await start(() => retry(), { deliveryPause: undefined });
    await publish(150);
    await world.clock.advanceBy(0);
    expect([runs.length, pause(), pausedBy()]).toEqual([150, undefined, []]);
  });
});

describe('K-53: a half-open circuit breaker', () => {
  /** Fails until it is half-open, then does as told. */
  async function halfOpen(then: (delivery: Delivery) => Outcome | Promise<Outcome>, options: HandlerOptions = {}) {
    let up = false;
    await start((delivery) => (up ? then(delivery) : retry()), options);
    await publish(WINDOW);
    await world.clock.advanceBy(999);
    expect(pause()?.state).toBe('open');
    up = true;
    runs.length = 0;
    await world.clock.advanceBy(1);
    expect(pause()?.state).toBe('half-open');
  }

  it('stays half-open and keeps receiving until a full window of trial messages has run', async () => {
    await halfOpen(() => success());
    await publish(WINDOW - 1);
    await world.clock.advanceBy(minutes(50));
    expect([runs.length, pause()?.state, pausedBy()]).toEqual([WINDOW - 1, 'half-open', []]);
    await publish(1);
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'closed']);
  });

  it('does not count deferred messages as trials, and closes when other messages succeed', async () => {
    await halfOpen(({ payload }) => (Number(payload) <= WINDOW ? defer(days(1)) : success()));
    await publish(3 * WINDOW);
    await world.clock.advanceBy(0);
    expect([runs.length, pause()?.state]).toEqual([3 * WINDOW, 'closed']);
  });

  it('does not count messages behind a blocked key as trials, and closes when other keys succeed', async () => {
    await halfOpen(({ key }) => (key === 'stuck' ? poison('bad') : success()), {
      type: 'key-shared',
      ordering: 'key',
      onDeadLetter: 'block-key',
      orderedNegativeAck: 'disabled',
    });
    await publish(2 * WINDOW, 'stuck');
    await publish(WINDOW, 'free');
    await world.clock.advanceBy(0);
    expect(runtime.subscription('s', 'jobs').blockedKeys()).toMatchObject([{ waiting: 2 * WINDOW - 1 }]);
    expect([runs.length, pause()?.state]).toEqual([1 + WINDOW, 'closed']);
  });

  it('closes after maxDelayMs if one trial message hangs and the others succeeded', async () => {
    world.endsEarly = true;
    let hanging = 1;
    await halfOpen(() => (hanging-- > 0 ? new Promise<Outcome>(() => undefined) : success()), { concurrency: 4 });
    await publish(2 * WINDOW);
    await world.clock.advanceBy(seconds(60) - 1);
    expect([runs.length, pause()?.state]).toEqual([WINDOW, 'half-open']);
    await world.clock.advanceBy(1);
    expect([runs.length, pause()?.state]).toEqual([2 * WINDOW, 'closed']);
  });

  it('uses redelivered messages as trials after a disconnect', async () => {
    await halfOpen(
      async () => {
        await after(seconds(5));
        return success();
      },
      { concurrency: 4 },
    );
    await publish(3 * WINDOW);
    await world.clock.advanceBy(seconds(1));
    world.broker.unload('jobs');
    await world.clock.advanceBy(minutes(2));
    expect(pause()?.state).toBe('closed');
    expect(world.reports.filter(({ outcome }) => outcome === 'success')).toHaveLength(3 * WINDOW);
  });
});

it("invalid deliveryPause options are reported at start in the same error as the handler's other invalid options", async () => {
  const starting = start(() => success(), { concurrency: 0, deliveryPause: { windowSize: 1.5, multiplier: 0 } });
  await expect(starting).rejects.toMatchObject({
    problems: [
      'handler "pay": "concurrency" must be a positive integer, got 0',
      'handler "pay": "deliveryPause.windowSize" must be a positive integer, got 1.5',
      'handler "pay": "deliveryPause.multiplier" must be a number of 1 or more, got 0',
    ],
  });
});
