// A message that waits uses no attempt, repeats no finished work and stops no other message.
import { beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { embedded } from '../../../src/embedded.js';
import {
  days,
  defineHandler,
  dependencyDown,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  success,
  type HandlerDefinition,
  type HandlerFunction,
  type HandlerOptions,
  type IdempotencyStore,
  type Outcome,
} from '../../../src/index.js';
import { AttemptMemory, memoryAttemptStore } from '../../../src/testing.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => {
  world = new World();
  world.endsEarly = true;
});

const hang = () => new Promise<Outcome>(() => undefined);
const handler = (name: string, handle: HandlerFunction<unknown>, options: HandlerOptions = {}) =>
  defineHandler({ name, source: name, subscription: 's', ...options, handle });

async function publish(topic: string, count: number) {
  for (let n = 0; n < count; n++) await world.publish(topic, n, { key: `key-${n}` });
}

describe('after a crash', () => {
  /** Returns the attempt store of the next process. */
  async function crashWhileRunning(handlers: HandlerDefinition[]) {
    const memory = new AttemptMemory();
    const transport = embedded({ broker: world.broker });
    await world.start({ handlers, transport, attemptStore: memoryAttemptStore({ memory }) });
    await world.clock.advanceBy(1_000);
    memory.processDied();
    await transport.close();
    return memoryAttemptStore({ memory });
  }

  const longJob = () => sleep(world.clock, minutes(10)).then(() => success());

  it('long reruns stop neither new messages nor the reruns of another handler', async () => {
    await publish('exports', 4);
    await publish('mails', 50);
    const attemptStore = await crashWhileRunning([handler('exports', hang), handler('mails', hang)]);
    const started: unknown[] = [];
    const exports = handler('exports', ({ payload }) => (started.push(payload), longJob()));
    const runtime = await world.start({ handlers: [exports, handler('mails', () => success())], attemptStore });
    await world.publish('exports', 'new');
    await world.clock.advanceBy(minutes(1));

    expect([world.backlog('mails', 's'), started]).toEqual([0, [0, 'new']]);
    expect(runtime.stalls()).toMatchObject([{ handler: 'exports' }]);
    await world.clock.advanceBy(minutes(41));
    expect([world.backlog('exports', 's'), runtime.stalls()]).toEqual([0, []]);
  });

  it('a last attempt runs alone to its end, and the waiting handler reports why', async () => {
    await publish('exports', 1);
    const attemptStore = await crashWhileRunning([handler('exports', hang)]);
    const exports = handler('exports', longJob, { redelivery: { maxDeliveries: 1 } });
    const runtime = await world.start({ handlers: [exports, handler('mails', () => success())], attemptStore });
    await world.clock.advanceBy(1_000);
    await publish('mails', 5);
    await world.clock.advanceBy(minutes(9));

    expect(world.backlog('mails', 's')).toBe(5);
    expect(runtime.health()[1]?.reason).toContain('in flight at a crash');
  });

  it('a rerun does not wait for its batch to fill', async () => {
    const batch = { name: 'h', source: 'in', subscription: 's', batch: { maxMessages: 50, maxWaitMs: 500 } };
    await publish('in', 100);
    const attemptStore = await crashWhileRunning([defineHandler({ ...batch, handle: hang })]);
    await world.start({ handlers: [defineHandler({ ...batch, handle: () => success() })], attemptStore });
    await world.clock.advanceBy(1_000);

    expect(world.backlog('in', 's')).toBe(0);
  });
});

it('an outage ends when its probe fails only for its own key', async () => {
  let scope: 'subscription' | 'key' = 'subscription';
  const send = handler('in', ({ key }) => (key === 'gone' ? dependencyDown('webhook', { scope }) : success()), {
    type: 'key-shared',
    ordering: 'key',
  });
  await world.start({ handlers: [send] });
  await world.publish('in', 0, { key: 'gone' });
  await world.clock.advanceBy(500);
  scope = 'key';
  await publish('in', 20);
  await world.clock.advanceBy(minutes(1));

  expect(world.backlog('in', 's')).toBe(1);
});

describe('runs that exceed ackTimeoutMs', () => {
  it('pause the subscription until the abandoned runs end', async () => {
    let runs = 0;
    const recovery = sleep(world.clock, minutes(10)).then(() => success());
    const slow = handler('in', () => (runs++, recovery), { concurrency: 4, ackTimeoutMs: 2_000 });
    const runtime = await world.start({ handlers: [slow] });
    await publish('in', 50);
    await world.clock.advanceBy(minutes(9));

    expect([runs, runtime.health()[0]?.pausedBy]).toEqual([8, ['abandoned-runs']]);
    await world.clock.advanceBy(minutes(2));
    expect(world.backlog('in', 's')).toBe(0);
  });

  it('count each timeout while they occupy the only slot', async () => {
    await world.start({ handlers: [handler('in', hang, { concurrency: 1, ackTimeoutMs: minutes(1) })] });
    await publish('in', 1);
    await world.clock.advanceBy(minutes(11));

    expect(await world.deadLetters('in', 's')).toHaveLength(1);
  });
});

describe('an outcome that the idempotency store cannot record', () => {
  async function start(failing: Set<string>, options: HandlerOptions) {
    const real = memoryIdempotencyStore();
    const refuse = () => Promise.reject(new Error('connection refused'));
    const store: IdempotencyStore = {
      name: 'flaky',
      claim: (...args) => real.claim(...args),
      release: (...args) => real.release(...args),
      renew: (...args) => (failing.has('renew') ? refuse() : real.renew(...args)),
      record: (...args) => (failing.has('record') ? refuse() : real.record(...args)),
    };
    const charges: unknown[] = [];
    const once = idempotent({ key: ({ originId }) => originId, scope: 'once', store, ttlMs: days(1) });
    const charge = handler('in', ({ payload }) => (charges.push(payload), success()), { idempotent: once, ...options });
    const runtime = await world.start({ handlers: [charge] });
    await publish('in', 3);
    await world.clock.advanceBy(minutes(5));
    return { runtime, charges };
  }

  it.each([{}, { timeoutMs: 1_000 }, { ackTimeoutMs: 1_000 }])(
    'is written after the outage, with %j',
    async (options) => {
      const failing = new Set(['record', 'renew']);
      const { runtime, charges } = await start(failing, options);
      expect(runtime.stalls()).toMatchObject([{ kind: 'storage' }]);
      failing.clear();
      await world.clock.advanceBy(10_000);

      expect([charges, world.backlog('in', 's'), runtime.stalls()]).toEqual([[0, 1, 2], 0, []]);
    },
  );

  it('leaves its message in the backlog at the shutdown deadline', async () => {
    const { runtime } = await start(new Set(['record', 'renew']), { redelivery: { maxDeliveries: 1 } });

    expect(await world.drain(runtime, 1_000)).toEqual({ complete: false, stillRunning: [] });
    expect([world.backlog('in', 's'), world.clock.pendingTimers]).toEqual([3, []]);
  });

  it('fails its attempt if the store accepts other writes', async () => {
    await start(new Set(['record']), { redelivery: { maxDeliveries: 1 } });

    expect(await world.deadLetters('in', 's')).toHaveLength(3);
  });
});
