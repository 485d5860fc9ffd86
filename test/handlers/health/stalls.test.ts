// Whatever stops progress shows in the log, health and readiness within 10 s, and so does the recovery.
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import {
  brokerMessageKey,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  retryAfter,
  success,
  topic,
  type RuntimeOptions,
  type Subscription,
  type SubscriptionState,
  type Transport,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { healthEndpoint } from 'pulsework/plugins';
import { memoryAttemptStore, memoryOutbox } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { transportWith } from '../../support/fakes/transport-with.js';

const ORDERS = 'persistent://public/default/orders';
const BILLING = { name: 'billing', source: topic('orders'), subscription: 's', handle: () => success() };
const never = (): Promise<never> => new Promise(() => undefined);

async function start(world: World, options: Partial<RuntimeOptions>) {
  const endpoint = healthEndpoint({ port: 0 });
  const runtime = await world.start({ handlers: [defineHandler(BILLING)], plugins: [endpoint], ...options });
  onTestFinished(() => world.end());
  const probe = (path: string) =>
    fetch(`http://127.0.0.1:${endpoint.address?.port}${path}`, { headers: { connection: 'close' } });
  const lines = (text: string) => world.log.filter(({ message }) => message === text);
  return {
    runtime,
    lines,
    /** Also checks that the stall lasts without interruption. */
    async expectStall(kind: string, cause: string, ...otherKinds: string[]) {
      await world.clock.advanceBy(10_000);
      const reason: unknown = expect.stringContaining(cause);
      expect(runtime.stalls()).toMatchObject([{ kind, reason }, ...otherKinds.map((other) => ({ kind: other }))]);
      for (const health of runtime.health()) expect(health).toMatchObject({ state: 'degraded', reason });
      const ready = await probe('/readyz');
      expect([ready.status, (await probe('/livez')).status]).toEqual([503, 200]);
      expect(await ready.text()).toContain(cause);
      await world.clock.advanceBy(120_000);
      expect(lines('progress stalled')[0]).toMatchObject({
        level: 'warn',
        fields: { kind, error: { message: reason } },
      });
      expect(lines('stall ended')).toEqual([]);
    },
    async expectRecovery() {
      await world.clock.advanceBy(130_000);
      expect(runtime.stalls()).toEqual([]);
      expect((await probe('/readyz')).status).toBe(200);
      expect(lines('stall ended')).toHaveLength(lines('progress stalled').length);
    },
  };
}

/** A transport that reports nothing itself. */
function customTransport(world: World, change: (inner: Subscription) => Partial<Subscription>): Transport {
  const inner = embedded({ broker: world.broker });
  return transportWith(inner, {
    observe: () => undefined,
    subscribe: async (spec) => {
      const subscription = await inner.subscribe(spec);
      return overrideSubscription(subscription, change(subscription));
    },
  });
}

/** Makes one method of a store fail until the returned function is called. */
function fillDisk<S extends object>(store: S, method: keyof S): () => void {
  const original = store[method];
  Object.assign(store, { [method]: () => Promise.reject(new Error('no space left on device')) });
  return () => void Object.assign(store, { [method]: original });
}

describe('a worker on a custom transport', () => {
  async function withStates() {
    const world = new World();
    let report: (state: SubscriptionState) => void;
    const transport = customTransport(world, () => ({ onState: (listener) => void (report = listener) }));
    const setState = (state: SubscriptionState['state']) =>
      report({ topic: `${ORDERS}-partition-1`, connection: 1, state });
    return { world, setState, worker: await start(world, { transport }) };
  }

  it('reports a stall when one partition loses its connection', async () => {
    const { worker, setState } = await withStates();
    setState('lost');
    await worker.expectStall('connection', 'orders-partition-1 is disconnected');
    setState('connected');
    await worker.expectRecovery();
  });

  it('does not log "progress stalled" for short disconnects or while it is a standby consumer', async () => {
    const { world, worker, setState } = await withStates();
    for (const state of ['lost', 'connected', 'lost', 'standby', 'standby'] as const) {
      setState(state);
      await world.clock.advanceBy(4_000);
    }
    expect(worker.lines('progress stalled')).toEqual([]);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('reports a stall when acknowledgements hang', async () => {
    const world = new World();
    let hangs = true;
    const transport = customTransport(world, (inner) => ({
      acknowledge: (ids) => (hangs ? never() : inner.acknowledge(ids)),
    }));
    const worker = await start(world, { transport });
    await world.publish('orders', 1);
    await worker.expectStall('slow-call', 'acknowledging has not received a response');
    hangs = false;
    await worker.expectRecovery();
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('reports a stall when receive() fails, and clears it once receive() works, even if no message arrives', async () => {
    const world = new World();
    let fails = true;
    const transport = customTransport(world, (inner) => ({
      receive: (signal) => (fails ? Promise.reject(new Error('socket closed')) : inner.receive(signal)),
    }));
    const worker = await start(world, { transport });
    await worker.expectStall('connection', 'socket closed');
    fails = false;
    await worker.expectRecovery();
  });
});

describe('a failing store', () => {
  it('for attempt counts makes the worker report a storage stall until the store recovers', async () => {
    const world = new World();
    const attemptStore = memoryAttemptStore();
    const worker = await start(world, { attemptStore });
    const free = fillDisk(attemptStore, 'begin');
    await world.publish('orders', 1);
    await worker.expectStall('storage', 'no space left');
    free();
    await worker.expectRecovery();
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it.each(['claim', 'record'] as const)(
    "makes an idempotent handler report a storage stall while the store's %s() fails",
    async (method) => {
      const world = new World();
      const store = memoryIdempotencyStore();
      const once = idempotent({ scope: 'once', store, key: ({ originId }) => originId, ttlMs: 3_600_000 });
      const worker = await start(world, { handlers: [defineHandler({ ...BILLING, idempotent: once })] });
      const free = fillDisk(store, method);
      await world.publish('orders', 1);
      await worker.expectStall('storage', 'no space left', ...(method === 'claim' ? ['paused'] : []));
      free();
      await worker.expectRecovery();
      expect(world.backlog('orders', 's')).toBe(0);
    },
  );

  it('makes a handler with a transactional inbox (effects) report a stall until the store recovers', async () => {
    const world = new World();
    const store = memoryOutbox({ clock: world.clock }).effects();
    const worker = await start(world, {
      handlers: [
        defineHandler({
          ...BILLING,
          effects: effects({ key: brokerMessageKey, scope: 'inbox', store, ttlMs: 3_600_000 }),
        }),
      ],
    });
    const free = fillDisk(store, 'begin');
    await world.publish('orders', 1);
    await worker.expectStall('storage', 'no space left', 'paused');
    free();
    await worker.expectRecovery();
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('for the outbox makes a worker without handlers report a storage stall until the store recovers', async () => {
    const world = new World();
    const outbox = memoryOutbox({ clock: world.clock });
    const free = fillDisk(outbox.store, 'lead');
    const worker = await start(world, { handlers: [], outbox });
    await worker.expectStall('storage', 'no space left');
    free();
    await worker.expectRecovery();
  });

  it.each(['due', 'acquire', 'write'] as const)(
    "for workflows makes the worker report a storage stall while the store's %s() fails",
    async (method) => {
      const world = new World();
      const worker = await start(world, { handlers: [] });
      const store = memoryWorkflowStore();
      const free = fillDisk(store, method);
      const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: async () => 1 });
      const workflows = await Workflows.start({ runtime: worker.runtime, store, definitions: [job] });
      await workflows.start(job, { id: 'a', input: null });
      await worker.expectStall('storage', 'no space left');
      free();
      await worker.expectRecovery();
    },
  );
});

describe('a subscription pause', () => {
  it('caused by a dependency outage is reported as a stall until the dependency recovers', async () => {
    class BankDown extends Error {}
    const world = new World();
    let down = true;
    const handle = () => (down ? Promise.reject(new BankDown()) : success());
    const outage = [{ dependency: 'bank', errors: [BankDown], retryAfterMs: 1_000 }];
    const worker = await start(world, { handlers: [defineHandler({ ...BILLING, outage, handle })] });
    await world.publish('orders', 1);
    await worker.expectStall('paused', 'a dependency is down (bank)');
    down = false;
    await worker.expectRecovery();
  });

  it('caused by reaching maxHeld is reported as a stall until the waiting retry has run', async () => {
    const world = new World();
    const handler = defineHandler({
      ...BILLING,
      maxHeld: 1,
      handle: ({ attempt }) => (attempt === 1 ? retryAfter(150_000, 'busy') : success()),
    });
    const worker = await start(world, { handlers: [handler] });
    await world.publish('orders', 1);
    await worker.expectStall('paused', 'maxHeld');
    await worker.expectRecovery();
  });

  it('requested by an operator is not listed in runtime.stalls()', async () => {
    const world = new World();
    const { runtime } = await start(world, {});
    runtime.subscription('s', 'orders').pause();
    await world.clock.advanceBy(60_000);
    expect([runtime.stalls(), runtime.health()[0]?.state]).toEqual([[], 'paused']);
  });
});
