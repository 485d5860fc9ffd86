import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  defer,
  defineHandler,
  dependencyDown,
  fatal,
  on,
  poison,
  retry,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const orders = topic('orders', { payload: z.object({ id: z.string() }) });
const receipts = topic('receipts', { payload: z.object({ order: z.string() }) });
type Order = Delivery<{ id: string }>;

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

/** Starts one handler on `orders` and records each run as `id#attempt@seconds`. */
async function startHandler(handle: (order: Order) => Outcome | Promise<Outcome>, options: HandlerOptions = {}) {
  const runs: string[] = [];
  const startMs = world.clock.now();
  const runtime = await world.start({
    handlers: [
      defineHandler({
        name: 'billing',
        source: orders,
        subscription: 'billing',
        ...options,
        handle: (order) => {
          runs.push(`${order.payload.id}#${order.attempt}@${(world.clock.now() - startMs) / 1_000}`);
          return handle(order);
        },
      }),
    ],
  });
  return { runtime, runs };
}

describe('the handler outcome success()', () => {
  it('acknowledges the delivery', async () => {
    const { runs } = await startHandler(() => success());
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(0);
    expect(runs).toEqual(['a#1@0']);
    expect(world.backlog('orders', 'billing')).toBe(0);
  });

  it('publishes its outgoing messages and acknowledges', async () => {
    await startHandler((order) => success(receipts.message({ order: order.payload.id }, { key: 'k' })));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(0);
    const [receipt] = await world.read('receipts');
    expect(payloadOf(receipt!)).toEqual({ order: 'a' });
    expect(receipt!.key).toBe('k');
    expect(world.backlog('orders', 'billing')).toBe(0);
  });

  it('gives outgoing messages a message id, a causation id and a correlation id', async () => {
    await startHandler((order) =>
      success(receipts.message({ order: order.payload.id }), receipts.message({ order: 'x' })),
    );
    await world.publish('orders', { id: 'a' }, { properties: { 'pulsework-correlation-id': 'c-1' } });
    await world.clock.advanceBy(0);
    const [first, second] = await world.read('receipts');
    expect(first!.properties).toEqual({
      'pulsework-message-id': '1:0:-1/billing/0',
      'pulsework-correlation-id': 'c-1',
      'pulsework-causation-id': '1:0:-1',
    });
    expect(second!.properties['pulsework-message-id']).toBe('1:0:-1/billing/1');
  });
});

describe('the handler outcome skip()', () => {
  it('acknowledges the message and reports the outcome as skip', async () => {
    await startHandler(() => skip('not ours'));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(0);
    expect(world.backlog('orders', 'billing')).toBe(0);
    expect(world.reports).toMatchObject([
      { outcome: 'skip', settlement: 'acknowledge', failure: { reason: 'not ours' } },
    ]);
  });
});

describe('the handler outcome retry()', () => {
  it('reruns the message after exactly the backoff delays, then dead-letters it', async () => {
    const { runs } = await startHandler(() => retry('busy'), { redelivery: { maxDeliveries: 4 } });
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(60));
    expect(runs).toEqual(['a#1@0', 'a#2@1', 'a#3@3', 'a#4@7']);
    const [letter] = await world.deadLetters('orders', 'billing');
    expect(letter!.properties).toMatchObject({
      'pulsework-cause': 'redeliveries-exhausted',
      'pulsework-reason': 'busy',
      'pulsework-attempt': '4',
    });
    expect(world.backlog('orders', 'billing')).toBe(0);
  });

  it.each(['exclusive', 'failover', 'shared', 'key-shared'] as const)(
    'passes the attempt numbers 1, 2 and 3 to the handler on a subscription of type %s',
    async (type) => {
      const { runs } = await startHandler((order) => (order.attempt < 3 ? retry() : success()), {
        type,
        ordering: 'none',
      });
      await world.publish('orders', { id: 'a' });
      await world.clock.advanceBy(seconds(60));
      expect(runs.map((run) => run.slice(0, 3))).toEqual(['a#1', 'a#2', 'a#3']);
      expect(world.backlog('orders', 'billing')).toBe(0);
    },
  );

  it('lets other messages run while the failed message waits for its backoff', async () => {
    const { runs } = await startHandler(
      (order) => (order.payload.id === 'a' && order.attempt === 1 ? retry() : success()),
      { concurrency: 1 },
    );
    await world.publish('orders', { id: 'a' });
    await world.publish('orders', { id: 'b' });
    await world.clock.advanceBy(seconds(2));
    expect(runs).toEqual(['a#1@0', 'b#1@0', 'a#2@1']);
  });

  it('passes the original properties to every attempt', async () => {
    const seen: unknown[] = [];
    await startHandler((order) => {
      seen.push({ ...order.properties });
      return order.attempt < 3 ? retry() : success();
    });
    await world.publish('orders', { id: 'a' }, { properties: { tenant: 'x', ['__proto__']: 'odd' } });
    await world.clock.advanceBy(seconds(10));
    expect(seen).toHaveLength(3);
    for (const properties of seen) {
      expect(Object.entries(properties as object)).toEqual([
        ['tenant', 'x'],
        ['__proto__', 'odd'],
      ]);
    }
  });

  it('is the outcome of a thrown error', async () => {
    const { runs } = await startHandler((order) => {
      if (order.attempt === 1) throw new Error('boom');
      return success();
    });
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(2));
    expect(runs).toEqual(['a#1@0', 'a#2@1']);
    expect(world.reports[0]).toMatchObject({ outcome: 'retry', failure: { reason: 'boom' } });
  });
});

describe('the handler outcome retryAfter()', () => {
  it('reruns the message after exactly the given delay', async () => {
    const { runs } = await startHandler((order) => (order.attempt === 1 ? retryAfter(12_345) : success()));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(12_344);
    expect(runs).toHaveLength(1);
    await world.clock.advanceBy(1);
    expect(runs).toEqual(['a#1@0', 'a#2@12.345']);
  });
});

describe('the handler outcome defer()', () => {
  it('reruns the message without counting an attempt', async () => {
    let left = 5;
    const { runs } = await startHandler(() => (left-- > 0 ? defer(seconds(1)) : success()), {
      redelivery: { maxDeliveries: 2 },
    });
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(10));
    expect(runs).toEqual(['a#1@0', 'a#1@1', 'a#1@2', 'a#1@3', 'a#1@4', 'a#1@5']);
    expect(world.backlog('orders', 'billing')).toBe(0);
  });

  it('with a Date runs the message again at that time', async () => {
    const due = new Date(world.clock.now() + seconds(3));
    const { runs } = await startHandler(() => (world.clock.now() < due.getTime() ? defer(due) : success()));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(10));
    expect(runs).toEqual(['a#1@0', 'a#1@3']);
  });
});

describe('the handler outcome poison()', () => {
  it('dead-letters the original message immediately, with the reason', async () => {
    await startHandler(() => poison(new RangeError('amount is negative')));
    await world.publish('orders', { id: 'a' }, { key: 'k', eventTimeMs: 5, properties: { tenant: 'x' } });
    await world.clock.advanceBy(0);
    const [letter] = await world.deadLetters('orders', 'billing');
    expect(payloadOf(letter!)).toEqual({ id: 'a' });
    expect(letter).toMatchObject({ key: 'k', eventTimeMs: 5 });
    expect(letter!.properties).toMatchObject({
      tenant: 'x',
      REAL_TOPIC: 'persistent://public/default/orders',
      ORIGIN_MESSAGE_ID: '1:0:-1',
      'pulsework-cause': 'poison',
      'pulsework-error-name': 'RangeError',
      'pulsework-reason': 'amount is negative',
      'pulsework-handler': 'billing',
      'pulsework-attempt': '1',
    });
    expect(world.backlog('orders', 'billing')).toBe(0);
  });
});

describe('the handler outcome dependencyDown()', () => {
  it('pauses the subscription, probes the dependency, and resumes when a probe succeeds', async () => {
    let down = true;
    const { runtime, runs } = await startHandler(
      () => (down ? dependencyDown('ledger', { retryAfterMs: seconds(1) }) : success()),
      { concurrency: 1 },
    );
    await world.publish('orders', { id: 'a' });
    await world.publish('orders', { id: 'b' });
    await world.clock.advanceBy(seconds(4));
    expect(runs).toEqual(['a#1@0', 'a#1@1', 'b#1@1', 'a#1@3']);
    expect(runtime.subscription('billing', 'orders').health()).toMatchObject({
      state: 'paused',
      pausedBy: ['outage'],
      dependenciesDown: ['ledger'],
    });
    down = false;
    await world.clock.advanceBy(seconds(4));
    expect(runs.slice(4)).toEqual(['a#1@7', 'b#1@7']);
    expect(world.backlog('orders', 'billing')).toBe(0);
    expect(await world.deadLetters('orders', 'billing')).toEqual([]);
  });
});

describe('the handler outcome fatal()', () => {
  it('shuts the runtime down, rejects the runtime.closed promise, and leaves the message in the backlog', async () => {
    const { runtime } = await startHandler(() => fatal('licence expired'));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(40));
    await expect(runtime.closed).rejects.toMatchObject({
      code: 'HANDLER_REQUESTED_STOP',
      message: expect.stringContaining('licence expired'),
    });
    expect(runtime.state).toBe('failed');
    expect(world.backlog('orders', 'billing')).toBe(1);
  });
});

describe('an invalid handler return value', () => {
  it.each([undefined, null, true, { kind: 'success', messages: [] }])(
    '%o counts as a failed run and is logged as an error',
    async (value) => {
      await startHandler((order) => (order.attempt === 1 ? (value as unknown as Outcome) : success()));
      await world.publish('orders', { id: 'a' });
      await world.clock.advanceBy(seconds(2));
      expect(world.backlog('orders', 'billing')).toBe(0);
      expect(world.log.find((line) => line.level === 'error')?.fields['error']).toMatchObject({
        code: 'HANDLER_RETURNED_NO_OUTCOME',
      });
    },
  );

  it.each([
    retryAfter(NaN),
    retryAfter(-1),
    retryAfter(Infinity),
    defer(Infinity),
    defer(new Date(NaN)),
    dependencyDown('x', { retryAfterMs: Infinity }),
  ])('such as %o, whose delay is invalid, counts as a failed attempt and is retried', async (outcome) => {
    const attempts: number[] = [];
    await startHandler((order) => (attempts.push(order.attempt), order.attempt === 1 ? outcome : success()));
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(2));
    expect(attempts).toEqual([1, 2]);
    expect(world.backlog('orders', 'billing')).toBe(0);
  });
});

it.each([-5, -Infinity, NaN])('dependencyDown() ignores a retryAfterMs of %d, and uses no attempt', async (ms) => {
  const attempts: number[] = [];
  await startHandler(({ attempt }) => {
    attempts.push(attempt);
    return attempts.length < 3 ? dependencyDown('bank', { retryAfterMs: ms }) : success();
  });
  await world.publish('orders', { id: 'a' });
  await world.clock.advanceBy(900);
  expect(attempts).toEqual([1]);
  await world.clock.advanceBy(seconds(5));
  expect(attempts).toEqual([1, 1, 1]);
  expect(world.backlog('orders', 'billing')).toBe(0);
});

describe("a handler's onError option", () => {
  class CardDeclined extends Error {}
  class GatewayBusy extends Error {
    readonly retryAfterMs = 5_000;
  }

  it('maps each error class to its outcome, and the first matching rule wins', async () => {
    const { runs } = await startHandler(
      (order) => {
        if (order.attempt > 1) return success();
        throw order.payload.id === 'a' ? new CardDeclined('no cover') : new GatewayBusy('busy');
      },
      {
        onError: [
          on(CardDeclined, poison),
          on(GatewayBusy, (error) => retryAfter(error.retryAfterMs)),
          on(Error, () => skip('never reached')),
        ],
      },
    );
    await world.publish('orders', { id: 'a' });
    await world.publish('orders', { id: 'b' });
    await world.clock.advanceBy(seconds(10));
    expect(runs).toEqual(['a#1@0', 'b#1@0', 'b#2@5']);
    expect(await world.deadLetters('orders', 'billing')).toHaveLength(1);
  });

  it('retries and logs POLICY_FAILED if a rule throws', async () => {
    const rule = on(Error, () => {
      throw new Error('rule broken');
    });
    const { runs } = await startHandler(
      (order) => {
        if (order.attempt === 1) throw new Error('boom');
        return success();
      },
      { onError: [rule] },
    );
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(2));
    expect(runs).toEqual(['a#1@0', 'a#2@1']);
    expect(world.log.find((line) => line.level === 'error')?.fields['error']).toMatchObject({ code: 'POLICY_FAILED' });
  });
});

describe('a backoff function that throws or returns an invalid delay', () => {
  it.each([
    () => NaN,
    () => -1,
    () => Infinity * 0,
    () => {
      throw new Error('no');
    },
  ])('is replaced by the default backoff, and an error is logged (case %#)', async (backoff) => {
    const { runs } = await startHandler((order) => (order.attempt === 1 ? retry() : success()), {
      redelivery: { backoff },
    });
    await world.publish('orders', { id: 'a' });
    await world.clock.advanceBy(seconds(2));
    expect(runs).toEqual(['a#1@0', 'a#2@1']);
    expect(world.log.filter((line) => line.level === 'error')).toHaveLength(1);
  });
});
