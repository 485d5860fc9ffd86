// Delayed, interrupted and redelivered messages are neither lost nor run twice, and leave no state behind.
import { beforeEach, describe, expect, it } from 'vitest';
import {
  TransportError,
  defer,
  defineHandler,
  dependencyDown,
  explain,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
  type ErrorRule,
  type HandlerOptions,
  type Outcome,
  type Plugin,
  type RuntimeOptions,
  type Transport,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { unhandledDuring } from '../../support/unhandled.js';
import { transportWith } from '../../support/fakes/transport-with.js';

let world: World;
beforeEach(() => void (world = new World()));

type Handle = (delivery: Delivery) => Outcome | Promise<Outcome>;
type Options = HandlerOptions & { readonly subscription?: string };
const define = (name: string, handle: Handle, options: Options = {}) =>
  defineHandler({ name, source: topic(name), subscription: 's', ...options, handle });
const start = (handle: Handle, options: HandlerOptions = {}, runtime: Partial<RuntimeOptions> = {}) =>
  world.start({ handlers: [define('orders', handle, options)], ...runtime });
const never = (): Promise<never> => new Promise(() => undefined);
const wait = (ms: number): Promise<void> => new Promise((resolve) => world.clock.setTimer(ms, resolve));

/** What well-written code does with a signal: it ends with the reason. */
function untilAborted({ signal }: Delivery): Promise<never> {
  return new Promise((_, reject) => {
    const end = (): void => reject(signal.reason as Error);
    if (signal.aborted) end();
    else signal.addEventListener('abort', end);
  });
}

/** The embedded transport with some methods replaced. */
function embeddedWith(change: (inner: Transport) => Partial<Transport>): Transport {
  const inner = embedded({ broker: world.broker });
  return transportWith(inner, change(inner));
}

const RULES: readonly [string, ErrorRule][] = [
  ['poison', on(Error, poison)],
  ['skip', on(Error, ({ message }) => skip(message))],
  ['success', on(Error, () => success())],
];

describe('onError rules do not apply when the handling of a message is interrupted', () => {
  const remembered = () => ({
    idempotent: idempotent({
      key: ({ originId }) => originId,
      scope: 'once',
      store: memoryIdempotencyStore(),
      ttlMs: hours(24),
    }),
  });

  it.each(RULES.flatMap(([name, rule]) => [false, true].map((keyed) => ({ name, rule, keyed }))))(
    'by a shutdown, so the next process handles the message ($name, idempotent $keyed)',
    async ({ rule, keyed }) => {
      const runs: string[] = [];
      const options = { onError: [rule], ...(keyed ? remembered() : {}) };
      const first = await start((d) => (runs.push('cut short'), untilAborted(d)), options);
      await world.publish('orders', 1);
      await world.clock.advanceBy(10);
      await world.drain(first, 0);
      await start(() => (runs.push('done'), success()), options);
      await world.clock.advanceBy(minutes(1));
      expect(runs).toEqual(['cut short', 'done']);
      expect(await world.deadLetters('orders', 's')).toEqual([]);
    },
  );

  it.each(RULES)('by a timeout, so the message is retried even though a rule maps the error to %s', async (_, rule) => {
    const runs: number[] = [];
    const handle = (d: Delivery): Outcome | Promise<Outcome> => {
      runs.push(d.attempt);
      return d.attempt === 1 ? untilAborted(d) : success();
    };
    await start(handle, { timeoutMs: 100, redelivery: { backoff: () => 10 }, onError: [rule], ...remembered() });
    await world.publish('orders', 1);
    await world.clock.advanceBy(minutes(1));
    expect(runs).toEqual([1, 2]);
    expect(await world.deadLetters('orders', 's')).toEqual([]);
  });

  it.each(RULES)('by a pause before its batch starts, so the message is handled after resume (%s)', async (_, rule) => {
    const runs: unknown[] = [];
    const handler = defineHandler({
      name: 'h',
      source: topic('orders'),
      subscription: 's',
      batch: { maxMessages: 2, maxWaitMs: 1_000 },
      onError: [rule],
      ...remembered(),
      handle: (all) => (runs.push(...all.map(({ payload }) => payload)), success()),
    });
    const runtime = await world.start({ handlers: [handler] });
    await world.publish('orders', 1);
    await world.clock.advanceBy(10);
    runtime.subscription('s', 'orders').pause();
    await world.clock.advanceBy(seconds(2));
    runtime.subscription('s', 'orders').resume();
    await world.clock.advanceBy(minutes(1));
    expect(runs).toEqual([1]);
    expect(await world.deadLetters('orders', 's')).toEqual([]);
  });

  it('by a pause before its batch starts, even if a plugin turns every error into success', async () => {
    const runs: unknown[] = [];
    const plugin: Plugin = {
      name: 'forgiving',
      aroundHandler: async (_, next) => {
        try {
          return await next();
        } catch {
          return success();
        }
      },
    };
    const handler = defineHandler({
      name: 'h',
      source: topic('orders'),
      subscription: 's',
      batch: { maxMessages: 2, maxWaitMs: 1_000 },
      ...remembered(),
      handle: (all) => (runs.push(...all.map(({ payload }) => payload)), success()),
    });
    const runtime = await world.start({ handlers: [handler], plugins: [plugin] });
    await world.publish('orders', 1);
    await world.clock.advanceBy(10);
    runtime.subscription('s', 'orders').pause();
    await world.clock.advanceBy(seconds(2));
    runtime.subscription('s', 'orders').resume();
    await world.clock.advanceBy(minutes(1));
    expect(runs).toEqual([1]);
  });
});

describe('an ack timeout', () => {
  it('counts as an attempt in the worker that receives the message next', async () => {
    const attempts: number[] = [];
    const options: HandlerOptions = {
      ackTimeoutMs: seconds(1),
      concurrency: 1,
      redelivery: { maxDeliveries: 3, backoff: () => 100 },
    };
    const hung = await start(never, options);
    await world.publish('orders', 1);
    await world.clock.advanceBy(10);
    await start(({ attempt }) => (attempts.push(attempt), success()), options);
    await world.clock.advanceBy(seconds(5));
    await world.drain(hung, 0);
    expect(attempts).toEqual([2]);
    expect(await world.deadLetters('orders', 's')).toEqual([]);
  });

  it('does not make the only worker rerun a message whose slow handler then succeeded', async () => {
    // The copies lie in the queue of this consumer, behind others that take their time.
    const runs: unknown[] = [];
    const handle = async ({ payload }: Delivery): Promise<Outcome> => {
      runs.push(payload);
      await wait(seconds(5));
      return success();
    };
    await start(handle, { ackTimeoutMs: seconds(1), concurrency: 1, prefetch: 10 });
    for (let i = 0; i < 8; i++) await world.publish('orders', i);
    await world.clock.advanceBy(minutes(10));
    expect(runs).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  });

  it('whose backoff returns a rejected promise does not crash the process', async () => {
    const backoff = (() => Promise.reject(new Error('x'))) as never;
    const options = { ackTimeoutMs: seconds(1), ackTimeoutBackoff: backoff };
    const unhandled = await unhandledDuring(async () => {
      await start(() => wait(seconds(3)).then(() => success()), options);
      await world.publish('orders', 1);
      await world.clock.advanceBy(seconds(10));
    });
    expect(unhandled).toEqual([]);
    expect(world.backlog('orders', 's')).toBe(0);
  });
});

class BankDown extends Error {}
const bank = { outage: [{ dependency: 'bank', errors: [BankDown], retryAfterMs: seconds(1) }] };

describe('an outage of a shared dependency, such as a database', () => {
  it('also pauses a second subscription as soon as its handler reports the same dependency as down', async () => {
    let runs = 0;
    const first = define('first', () => dependencyDown('bank'));
    const second = define('second', () => (runs++, dependencyDown('bank')), { concurrency: 1 });
    const runtime = await world.start({ handlers: [first, second] });
    await world.publish('first', 0);
    await world.clock.advanceBy(10);
    for (let i = 0; i < 50; i++) await world.publish('second', i);
    await world.clock.advanceBy(100);
    expect(runtime.health().map(({ pausedBy }) => pausedBy)).toEqual([['outage'], ['outage']]);
    expect(runs).toBe(1);
  });

  it('stops pausing other subscriptions after recovery, even if an operator paused the subscription that probes the dependency', async () => {
    let down = true;
    const ask = (): Outcome => {
      if (down) throw new BankDown('x');
      return success();
    };
    const runtime = await world.start({ handlers: [define('first', ask, bank), define('second', ask, bank)] });
    await world.publish('first', 0);
    await world.clock.advanceBy(10);
    runtime.subscription('s', 'first').pause();
    down = false;
    await world.publish('second', 0);
    await world.clock.advanceBy(hours(2));
    expect(world.backlog('second', 's')).toBe(0);
  });
});

describe('returning defer() with a time in the past', () => {
  it('does not rerun the handler in a tight loop', async () => {
    let runs = 0;
    await start(() => (runs++ < 2_000 ? defer(new Date(world.clock.now() - 1_000)) : success()));
    await world.publish('orders', 1);
    await world.clock.advanceBy(10);
    expect(runs).toBeGreaterThan(1);
    expect(runs).toBeLessThan(20);
  });
});

describe('after the runtime has closed', () => {
  it('no timer remains for an idempotent handler that never finished', async () => {
    world.endsEarly = true;
    const store = memoryIdempotencyStore();
    const runtime = await start(never, {
      idempotent: idempotent({
        key: ({ originId }) => originId,
        scope: 'once',
        store,
        ttlMs: hours(1),
        leaseMs: hours(3),
      }),
    });
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    await world.drain(runtime, 0);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('no timer remains for a dead letter publish that failed while the runtime was closing', async () => {
    // Closing begins after 1 s and must end before the shutdown is forced. The publish fails in between.
    const transport = embeddedWith((inner) => ({
      subscribe: async (spec) => {
        const subscription = await inner.subscribe(spec);
        const close = subscription.close.bind(subscription);
        subscription.close = () => wait(400).then(close);
        return subscription;
      },
      publisher: async () => {
        await wait(1_200);
        throw new TransportError('CONNECTION_LOST', 'x', { retriable: true });
      },
    }));
    const runtime = await start(() => poison('x'), {}, { transport });
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    const timersLeft = runtime.close().then(() => world.clock.pendingTimers.length);
    await world.clock.advanceBy(minutes(2));
    expect(await timersLeft).toBe(0);
  });
});

describe('a retry topic message from another client', () => {
  it.each(['persistent://a/b', '://', ''])('with the origin topic %j is eventually dead-lettered', async (name) => {
    const runtime = await start(() => poison('x'), { retryTopic: true });
    await world.publish('orders-s-RETRY', 1, { properties: { REAL_TOPIC: name, RECONSUMETIMES: '1' } });
    await world.clock.advanceBy(minutes(30));
    expect(runtime.health()[0]?.reason).toBeUndefined();
    expect(world.backlog('orders-s-RETRY', 's')).toBe(0);
    expect(await world.deadLetters('orders-s-RETRY', 's')).toHaveLength(1);
  });
});

describe('two handlers that share a retry topic', () => {
  const named = (name: string, subscription: string): Options => ({
    subscription,
    retryTopic: 'again',
    deadLetterTopic: `${name}-given-up`,
  });

  it.each([
    ['the same subscription', 's', 's'],
    ['different subscriptions', 's1', 's2'],
  ])('with %s are rejected at start', async (_, first, second) => {
    const handlers = [
      define('a', () => success(), named('a', first)),
      define('b', () => success(), named('b', second)),
    ];
    await expect(world.start({ handlers })).rejects.toThrow(/retry letter topic .*again/);
  });

  it("are rejected at start if one consumes the other's retry topic as its source", async () => {
    const handlers = [define('a', () => success(), { retryTopic: true }), define('a-s-RETRY', () => success())];
    await expect(world.start({ handlers })).rejects.toThrow(/a-s-RETRY/);
  });
});

describe('an aroundHandler hook', () => {
  it('that does not await next() does not crash the process when the handler fails', async () => {
    const plugin: Plugin = {
      name: 'careless',
      aroundHandler: (_, next) => {
        void next();
        return success();
      },
    };
    const unhandled = await unhandledDuring(async () => {
      await start(() => Promise.reject(new Error('x')), {}, { plugins: [plugin] });
      await world.publish('orders', 1);
      await world.clock.advanceBy(10);
    });
    expect(unhandled).toEqual([]);
  });
});

describe("a subscription's health status", () => {
  it.each([[() => 'acknowledge' as const], [{ fallbackTopic: 'other' }]])(
    'is not degraded by a rejected dead letter that onDeadLetterRefused handles',
    async (onDeadLetterRefused) => {
      const refused = new TransportError('TOPIC_TERMINATED', 'x', { retriable: false });
      const transport = embeddedWith((inner) => ({
        publisher: (name, options) =>
          name.endsWith('-DLQ') ? Promise.reject(refused) : inner.publisher(name, options),
      }));
      const runtime = await start(() => poison('x'), { onDeadLetterRefused }, { transport });
      await world.publish('orders', 1);
      await world.clock.advanceBy(seconds(1));
      expect(world.backlog('orders', 's')).toBe(0);
      expect(runtime.health()[0]).toMatchObject({ state: 'running', reason: undefined });
    },
  );
});

describe("the explain() summary of a handler's configuration", () => {
  const linesOf = (options: HandlerOptions): string => explain([define('o', () => success(), options)]).text;

  it('does not claim that the broker delays messages on Exclusive and Failover', () => {
    for (const type of ['exclusive', 'failover'] as const) {
      expect(linesOf({ type, delayedDelivery: 'broker' })).not.toContain(
        'the broker keeps a delayed message until it is due',
      );
    }
  });

  it('says that a worker on Shared with delayedDelivery: "client" stores only a delayed message\'s id and nacks it when due', () => {
    expect(linesOf({ delayedDelivery: 'client' })).toMatch(
      /deliverAt +the worker keeps the id of a delayed message and nacks it when it is due/,
    );
  });

  it('says that the subscription pauses when too many client-side delayed messages wait, even with a retry topic', () => {
    expect(linesOf({ delayedDelivery: 'client', retryTopic: true })).toMatch(/limit .*the subscription pauses/);
  });
});
