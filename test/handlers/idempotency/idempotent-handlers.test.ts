// With the `idempotent` option, a message whose key was already handled gets the recorded outcome.
import { describe, expect, it } from 'vitest';
import {
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

const results = topic('results');

function setUp(handle: (delivery: Delivery) => Outcome | Promise<Outcome>, more: Partial<HandlerOptions> = {}) {
  const world = new World();
  const store = memoryIdempotencyStore();
  const handler = defineHandler({
    name: 'pay',
    source: topic('jobs'),
    subscription: 's',
    idempotent: idempotent({
      key: ({ payload }) => String(payload),
      scope: 'once',
      store,
      ttlMs: minutes(60),
      leaseMs: seconds(10),
    }),
    ...more,
    handle,
  });
  return { world, handler };
}

describe('an idempotent handler', () => {
  it('runs once for a duplicate message, and republishes its outgoing message with the same id', async () => {
    let runs = 0;
    const { world, handler } = setUp(() => (runs++, success(results.message({ run: runs }))));
    await world.start({ handlers: [handler] });
    await world.publish('jobs', 'a');
    await world.publish('jobs', 'a');
    await world.clock.advanceBy(minutes(1));

    const published = await world.read('results');
    expect(runs).toBe(1);
    expect(published.map(({ properties }) => properties['pulsework-message-id'])).toEqual([
      '1:0:-1/pay/0',
      '1:0:-1/pay/0',
    ]);
    expect(world.backlog('jobs', 's')).toBe(0);
    await world.end();
  });

  it('waits while another process has claimed the key, then reuses its outcome', async () => {
    let runs = 0;
    const { world, handler } = setUp(async () => {
      runs++;
      await new Promise<void>((resolve) => world.clock.setTimer(seconds(4), resolve));
      return success();
    });
    await world.start({ handlers: [handler] });
    await world.start({ handlers: [handler] });
    await world.publish('jobs', 'a');
    await world.publish('jobs', 'a');
    await world.clock.advanceBy(minutes(1));

    expect(runs).toBe(1);
    expect(world.reports.map(({ outcome }) => outcome).toSorted()).toEqual(['defer', 'success', 'success']);
    expect(world.backlog('jobs', 's')).toBe(0);
    await world.end();
  });

  it('runs again after a failed attempt', async () => {
    const attempts: number[] = [];
    const { world, handler } = setUp(
      ({ attempt }) => (attempts.push(attempt), attempt === 1 ? retryAfter(10) : success()),
    );
    await world.start({ handlers: [handler] });
    await world.publish('jobs', 'a');
    await world.clock.advanceBy(minutes(1));

    expect(attempts).toEqual([1, 2]);
    await world.end();
  });

  it("dead-letters a duplicate without running again if onError mapped the first run's error to poison", async () => {
    let runs = 0;
    const { world, handler } = setUp(
      () => {
        runs++;
        throw new RangeError('too large');
      },
      { onError: [on(RangeError, poison)] },
    );
    await world.start({ handlers: [handler] });
    await world.publish('jobs', 'a');
    await world.publish('jobs', 'a');
    await world.clock.advanceBy(minutes(1));

    const letters = await world.deadLetters('jobs', 's');
    expect([runs, letters.length]).toEqual([1, 2]);
    expect(letters.map(({ properties }) => properties['pulsework-error-name'])).toEqual(['RangeError', 'RangeError']);
    await world.end();
  });

  it('fails at start if its "idempotent" option was not created with idempotent()', async () => {
    const { world, handler } = setUp(() => success(), { idempotent: {} as never });
    await expect(world.start({ handlers: [handler] })).rejects.toThrow(
      /"idempotent" must be created with idempotent\(\)/,
    );
  });
});
