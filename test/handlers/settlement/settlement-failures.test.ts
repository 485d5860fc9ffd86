// When the worker repeats a failed broker or store call, and what the failure costs the message.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import {
  PulseworkError,
  defineHandler,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  retry,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Runtime,
  type RuntimeOptions,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { AttemptMemory, memoryAttemptStore } from '../../../src/testing.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const out = topic('out');
const audit = topic('audit');
let world: World;
let attempts: number[];
beforeEach(() => void ([world, attempts] = [new World(), []]));
afterEach(() => world.end());

function start(
  outcomeOf: (delivery: Delivery) => Outcome | Promise<Outcome>,
  options: HandlerOptions = {},
  more: Partial<RuntimeOptions> = {},
): Promise<Runtime> {
  const handle = (delivery: Delivery) => (attempts.push(delivery.attempt), outcomeOf(delivery));
  return world.start({
    handlers: [defineHandler({ name: 'h', source: 'in', subscription: 's', ...options, handle })],
    ...more,
  });
}

const failPublishes = (name = 'out') => world.broker.inject({ topics: [name], failPublish: { stored: false } });

describe('a failed publish', () => {
  it('is retried after 1 s, backing off to 1 min, without running the handler or a confirmed publish again', async () => {
    await start(() => success(audit.message(1), out.message(2)));
    const fault = failPublishes();
    await world.publish('in', 1);
    const failuresAfter = (ms: number) => world.clock.advanceBy(ms).then(() => fault.counts.failPublish);
    expect([await failuresAfter(999), await failuresAfter(1), await failuresAfter(1_500)]).toEqual([1, 2, 2]);
    const before = await failuresAfter(minutes(10));
    expect((await failuresAfter(minutes(10))) - before).toBe(10);
    fault.end();
    await world.clock.advanceBy(minutes(1));

    expect([attempts, world.backlog('in', 's')]).toEqual([[1], 0]);
    expect([await world.read('audit'), await world.read('out')].map((all) => all.map(payloadOf))).toEqual([[1], [2]]);
  });

  it('is reported as a stall after 5 s, and a shutdown returns its input to the broker', async () => {
    const runtime = await start(() => success(out.message(1)));
    const fault = failPublishes();
    await world.publish('in', 1);
    await world.clock.advanceBy(4_999);
    expect(runtime.stalls()).toEqual([]);
    await world.clock.advanceBy(1);
    expect(runtime.stalls()).toMatchObject([{ kind: 'publish' }]);
    await world.drain(runtime);
    fault.end();
    await start(() => success());
    await world.clock.advanceBy(0);

    expect([attempts, world.backlog('in', 's')]).toEqual([[1, 1], 0]);
  });

  it.each<[string, boolean, HandlerOptions]>([
    ['returns retry(error)', true, {}],
    ['has an onError rule for it', false, { onError: [on(PulseworkError, retry)] }],
  ])('in runtime.publisher() counts as an attempt if the handler %s', async (_, catches, options) => {
    const runtime: Runtime = await start(
      () => {
        const published = runtime
          .publisher(out)
          .publish(1)
          .then(() => success());
        return catches ? published.catch((error: unknown) => retry(error as Error)) : published;
      },
      { ...options, redelivery: { maxDeliveries: 2 } },
    );
    failPublishes();
    await world.publish('in', 1);
    await world.clock.advanceBy(minutes(5));

    expect([attempts, (await world.deadLetters('in', 's')).length]).toEqual([[1, 2], 1]);
  });
});

describe('an attempt store', () => {
  it('a call that fails before the handler runs is repeated after 5 s', async () => {
    const attemptStore = memoryAttemptStore();
    const begin = attemptStore.begin.bind(attemptStore);
    let calls = 0;
    attemptStore.begin = (...args) => (++calls === 1 ? Promise.reject(new Error('disk full')) : begin(...args));
    await start(() => success(), {}, { attemptStore });
    await world.publish('in', 1);
    await world.clock.advanceBy(4_999);
    expect(attempts).toEqual([]);
    await world.clock.advanceBy(1);

    expect(attempts).toEqual([1]);
  });

  it.each(['the receipts of their outgoing messages', 'a store that cannot record their end'])(
    'retries messages one at a time after a crash if they were waiting for %s',
    async (waitingFor) => {
      const memory = new AttemptMemory();
      const transport = embedded({ broker: world.broker });
      const attemptStore = memoryAttemptStore({ memory });
      const failsEnd = waitingFor.includes('store');
      if (failsEnd) attemptStore.end = () => Promise.reject(new Error('disk full'));
      const hanging = { name: 'hanging', aroundPublish: () => new Promise<never>(() => undefined) };
      await start(
        () => (failsEnd ? retry() : success(out.message(1))),
        {},
        { transport, attemptStore, plugins: [hanging] },
      );
      for (const value of [1, 2]) await world.publish('in', value);
      await world.clock.advanceBy(10);
      world.endsEarly = true;
      memory.processDied();
      await transport.close();
      await start(
        () => sleep(world.clock, 100).then(() => success()),
        {},
        { attemptStore: memoryAttemptStore({ memory }) },
      );
      const runsAfter = (ms: number) => world.clock.advanceBy(ms).then(() => attempts.length);

      expect([await runsAfter(99), await runsAfter(1), await runsAfter(100)]).toEqual([3, 4, 4]);
      expect(world.backlog('in', 's')).toBe(0);
    },
  );
});

describe('an idempotent handler', () => {
  function withStore(options: HandlerOptions = {}) {
    const store = memoryIdempotencyStore();
    const key = ({ payload }: Delivery): string => String(payload);
    return { store, options: { ...options, idempotent: idempotent({ key, scope: 'once', store, ttlMs: hours(1) }) } };
  }

  it('applies an onError rule to a store error instead of pausing', async () => {
    const { store, options } = withStore({ onError: [on(PulseworkError, poison)] });
    store.claim = () => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));
    const runtime = await start(() => success(), options);
    await world.publish('in', 1);
    await world.clock.advanceBy(0);

    expect([attempts, (await world.deadLetters('in', 's')).length, runtime.health()[0]?.pausedBy]).toEqual([[], 1, []]);
  });

  it('has its whole timeoutMs after a slow claim', async () => {
    const { store, options } = withStore({ timeoutMs: seconds(1) });
    const claim = store.claim.bind(store);
    store.claim = (...args) => sleep(world.clock, seconds(3)).then(() => claim(...args));
    await start(() => sleep(world.clock, 900).then(() => success()), options);
    await world.publish('in', 1);
    await world.clock.advanceBy(seconds(4));

    expect([attempts, world.backlog('in', 's')]).toEqual([[1], 0]);
  });

  it('records a redacted reason, and an unchanged payload', async () => {
    const { store, options } = withStore({ redact: [/4242/] });
    const record = store.record.bind(store);
    const recorded: string[] = [];
    store.record = (...args) => (recorded.push(JSON.stringify(args[2])), record(...args));
    await start(
      ({ payload }) => (payload === 'bad' ? poison('card 4242') : success(out.message('card 4242'))),
      options,
    );
    for (const value of ['bad', 'good', 'good']) await world.publish('in', value);
    await world.clock.advanceBy(minutes(1));

    expect(recorded).toEqual([expect.stringContaining('card [redacted]'), expect.any(String)]);
    expect((await world.read('out')).map(payloadOf)).toEqual(['card 4242', 'card 4242']);
  });

  it('blocks a released key again with its recorded poison outcome, without running', async () => {
    const { options } = withStore({ type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' });
    const subscription = (await start(() => poison('invalid'), options)).subscription('s', 'in');
    await world.publish('in', 1, { key: 'a' });
    await world.clock.advanceBy(seconds(1));
    expect(subscription.release('a')).toBe(true);
    await world.clock.advanceBy(seconds(1));

    expect([attempts, subscription.blockedKeys().length]).toEqual([[1], 1]);
  });
});
