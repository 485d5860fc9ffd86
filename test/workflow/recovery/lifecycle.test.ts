// `Workflows.start` overlapping with other starts and with every kind of shutdown.
import { defineHandler, fatal, topic, type RuntimeOptions } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  type WorkflowStore,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { loadStepAnalysis } from '../../../src/workflow/define/step-mutations.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { storeWith } from '../../support/workflow/store-with.js';

// The first start of a process would load this in real time, which a virtual clock does not wait for.
beforeAll(loadStepAnalysis);

const define = (name: string) =>
  defineWorkflow({ name, version: 1, input: z.null(), run: (flow) => flow.step('work', () => 'done') });
const broken = () => Promise.reject(new Error('broken'));
const brokenStore = (change: Partial<WorkflowStore>) => storeWith(memoryWorkflowStore(), change);
const newResolver = () => ({ resolve: () => ({}), close: vi.fn(async () => undefined) });

/** Subscribing takes a second for the workflow `slow`, fails after a second for `denied`, and never ends for `hung`. */
async function setUp(options: Partial<RuntimeOptions> = {}) {
  const world = new World();
  const { clock } = world;
  const inner = embedded({ broker: world.broker });
  const closed: string[] = [];
  const transport = transportWith(inner, {
    subscribe: async (spec) => {
      const name = spec.topics.join().replace(/.*[-/]/, '');
      if (name === 'hung') await new Promise(() => undefined);
      if (name === 'slow' || name === 'denied') await new Promise<void>((resolve) => clock.setTimer(1_000, resolve));
      if (name === 'denied') throw new Error('access denied');
      const subscription = await inner.subscribe(spec);
      const close = subscription.close.bind(subscription);
      subscription.close = () => {
        closed.push(name);
        return close();
      };
      return subscription;
    },
  });
  const runtime = await world.start({ transport, handlers: [], ...options });
  onTestFinished(() => world.end());
  const start = (names: string[], more: Partial<WorkflowsOptions> = {}): Promise<Workflows> => {
    const starting = Workflows.start({
      runtime,
      store: memoryWorkflowStore(),
      definitions: names.map(define),
      ...more,
    });
    // Tests check the result after they have advanced the clock.
    starting.catch(() => undefined);
    return starting;
  };
  const run = async (workflows: Workflows, name: string): Promise<unknown> => {
    const handle = await workflows.start(name, { id: '1', input: null });
    const [result] = await Promise.all([handle.result({ timeoutMs: 1_000 }), clock.advanceBy(1_000)]);
    return result;
  };
  return { world, clock, runtime, closed, start, run };
}

describe('concurrent Workflows.start calls', () => {
  it('both register their handlers with the runtime and can run workflows', async () => {
    const { clock, runtime, start, run } = await setUp();
    const slow = start(['slow']);
    const orders = start(['orders']);
    await clock.advanceBy(1_000);

    expect([runtime.topology.length, runtime.health().length]).toEqual([2, 2]);
    expect([await run(await slow, 'slow'), await run(await orders, 'orders')]).toEqual(['done', 'done']);
  });

  it("are independent: a failed call closes only its own subscriptions, and the other call's workflows still run", async () => {
    const { clock, runtime, closed, start, run } = await setUp();
    const failing = start(['billing', 'denied']);
    const orders = start(['orders']);
    await clock.advanceBy(1_000);

    await expect(failing).rejects.toMatchObject({ code: 'START_FAILED' });
    expect(closed).toEqual(['billing']);
    expect([runtime.topology.length, runtime.health().length]).toEqual([1, 1]);
    expect(await run(await orders, 'orders')).toBe('done');
  });

  it('cannot register the same workflow twice', async () => {
    const { start, run } = await setUp();
    const store = memoryWorkflowStore();
    const first = start(['orders'], { store });
    const second = start(['orders'], { store });

    await expect(second).rejects.toThrow(/must be unique/);
    expect(await run(await first, 'orders')).toBe('done');
  });

  it('report the workflows of all successful starts in one onWorkflowCounts call', async () => {
    let names: string[] = [];
    const { clock, start } = await setUp({
      telemetry: { onWorkflowCounts: (counts) => void (names = counts.map(({ name }) => name)) },
    });
    await Promise.allSettled([start(['orders']), start(['billing']), start(['denied']), clock.advanceBy(1_000)]);

    expect(names.toSorted()).toEqual(['billing', 'orders']);
  });
});

describe('a failed Workflows.start', () => {
  it('leaves a dependency resolver that it shares with the runtime open until the runtime closes', async () => {
    const resolve = newResolver();
    const { world, runtime, start } = await setUp({ resolve });
    await start(['orders'], { resolve });
    await expect(start(['orders'], { resolve })).rejects.toThrow(/must be unique/);
    expect(resolve.close).not.toHaveBeenCalled();

    await world.drain(runtime);
    expect(resolve.close).toHaveBeenCalledOnce();
  });

  it.each([
    ['open', /broken/],
    ['close', /must be unique/],
  ])(
    'rejects with the original error and closes its own dependency resolver when the store cannot %s',
    async (method, error) => {
      const resolve = newResolver();
      const { start } = await setUp();
      await start(['orders']);

      await expect(start(['orders'], { resolve, store: brokenStore({ [method]: broken }) })).rejects.toThrow(error);
      expect(resolve.close).toHaveBeenCalledOnce();
    },
  );
});

describe('a shutdown during Workflows.start', () => {
  it.each(['drain', 'close', 'fatal'] as const)(
    'triggered by %s rejects both the running and the queued Workflows.start call with ILLEGAL_STATE',
    async (how) => {
      const stopper = defineHandler({
        name: 'stop',
        source: topic('stop'),
        subscription: 's',
        handle: () => fatal(new Error('stop')),
      });
      const { world, clock, runtime, closed, start } = await setUp({ handlers: [stopper] });
      const store = memoryWorkflowStore();
      const starts = [start(['billing', 'hung'], { store }), start(['orders'], { store })];
      await clock.advanceBy(1);
      expect(runtime.health().map(({ handler }) => handler)).toEqual(['stop']);

      if (how === 'fatal') await world.publish('stop', 1);
      else void runtime[how]();
      await clock.advanceBy(1);

      expect(runtime.state).toBe(how === 'fatal' ? 'failed' : 'closed');
      for (const starting of starts) await expect(starting).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
      expect(closed.toSorted()).toEqual(['billing', 'stop']);
      await expect(store.get({ name: 'orders', id: '1' })).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
      expect(clock.pendingTimers).toEqual([]);
    },
  );

  it("finishes by its deadline even if the workflow store's close() hangs", async () => {
    const { clock, runtime, start } = await setUp();
    const starting = start(['hung'], { store: brokenStore({ close: () => new Promise(() => undefined) }) });
    await clock.advanceBy(1);
    void runtime.close();
    await clock.advanceBy(2_000);

    expect([runtime.state, clock.pendingTimers]).toEqual(['closed', []]);
    await expect(starting).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  });

  it('closes the workflow store and leaves no timers, at whichever point it interrupts the start', async () => {
    const results = new Set<unknown>();
    for (let ticks = 0; !results.has('started'); ticks++) {
      const { world, clock, runtime, closed, start } = await setUp();
      const store = memoryWorkflowStore();
      const starting = start(['orders', 'billing'], { store });
      for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
      void runtime.drain();
      await clock.advanceBy(1);
      results.add(
        await starting.then(
          () => 'started',
          (error: unknown) => (error as { code?: string }).code,
        ),
      );

      expect([runtime.state, clock.pendingTimers]).toEqual(['closed', []]);
      expect(closed).toEqual([...new Set(closed)]);
      expect(world.log.filter(({ level }) => level === 'warn' || level === 'error')).toEqual([]);
      await expect(store.get({ name: 'orders', id: '1' })).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
    }
    expect([...results]).toEqual(['ILLEGAL_STATE', 'started']);
  });
});
