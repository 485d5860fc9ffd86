// Telemetry sees exactly one end for each run, however its delivery leaves the process.
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  defineHandler,
  minutes,
  poison,
  retry,
  seconds,
  success,
  topic,
  type AttemptStore,
  type Delivery,
  type Outcome,
} from '../../src/index.js';
import { embedded } from '../../src/embedded.js';
import { memoryAttemptStore } from '../../src/testing.js';
import { CutTransport } from '../support/fakes/cut-transport.js';
import { World } from '../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));

const orders = topic('orders', { payload: z.string() });
const receipts = topic('receipts');
const common = { name: 'billing', source: orders, subscription: 's' };

const told = (): string[] => world.telemetry.runs.map(({ start, end }) => `#${start.attempt} ${end}`);

describe('a finished handler call whose outgoing message is not yet published', () => {
  const confirming = defineHandler({ ...common, handle: () => success(receipts.message(1)) });

  async function unsettled() {
    const cut = new CutTransport(embedded({ broker: world.broker }));
    const runtime = await world.start({ transport: cut.transport, handlers: [confirming] });
    cut.publishFails = true;
    await world.publish('orders', 'a');
    await world.clock.advanceBy(0);
    expect(told()).toEqual(['#1 running']);
    return { cut, runtime };
  }

  it('is reported to telemetry as dropped when the shutdown deadline passes', async () => {
    const { runtime } = await unsettled();
    await world.drain(runtime, 0);
    expect(told()).toEqual(['#1 dropped']);
    expect(world.backlog('orders', 's')).toBe(1);
  });

  it('is reported to telemetry as dropped on a disconnect, and not reported again when its message is later acknowledged', async () => {
    const { cut, runtime } = await unsettled();
    await cut.links[0]?.cut();
    expect(told()).toEqual(['#1 dropped']);

    cut.publishFails = false;
    await cut.links[0]?.open();
    await world.clock.advanceBy(minutes(2));
    expect(world.backlog('orders', 's')).toBe(0);
    expect(await world.read('receipts')).toHaveLength(1);
    expect(told()).toEqual(['#1 dropped']);
    await world.drain(runtime);
  });
});

describe('a message for a batch handler', () => {
  it('is reported to telemetry as settled if a plugin rejects it or its payload is invalid before the batch runs', async () => {
    const gate = {
      name: 'gate',
      aroundHandler: (delivery: Delivery, next: () => Outcome | Promise<Outcome>) =>
        delivery.payload === 'refused' ? poison('not here') : next(),
    };
    const handler = defineHandler({ ...common, batch: { maxWaitMs: 10 }, handle: () => success() });
    const runtime = await world.start({ handlers: [handler], plugins: [gate] });
    for (const payload of ['a', 'refused', 5]) await world.publish('orders', payload);
    await world.clock.advanceBy(seconds(1));
    await world.drain(runtime);

    const ends = world.telemetry.runs.map(({ end, report }) => `${end} ${report?.outcome ?? ''}`);
    expect(ends.sort()).toEqual(['settled poison', 'settled poison', 'settled success']);
    expect(world.telemetry.batches).toEqual([1]);
  });

  it("does not trigger telemetry's startRun if startBatch returned undefined", async () => {
    const single: string[] = [];
    const handler = defineHandler({ ...common, batch: { maxWaitMs: 10 }, handle: () => success() });
    const telemetry = {
      startRun: ({ id }: { readonly id: unknown }) => void single.push(String(id)),
      startBatch: () => undefined,
    };
    const runtime = await world.start({ handlers: [handler], telemetry });
    await world.publish('orders', 'a');
    await world.clock.advanceBy(seconds(1));
    await world.drain(runtime);
    expect(single).toEqual([]);
    expect(world.backlog('orders', 's')).toBe(0);
  });
});

describe('the age of the oldest failed message (oldestFailureMs in health)', () => {
  const twoProcesses = async () => {
    const failing = new Set<string>();
    const runs: string[] = [];
    const of = (name: string) =>
      defineHandler({
        ...common,
        concurrency: 1,
        redelivery: { backoff: () => seconds(10) },
        handle: () => {
          runs.push(name);
          return failing.has(name) ? retry('no') : success();
        },
      });
    const first = await world.start({ handlers: [of('first')] });
    const second = await world.start({ handlers: [of('second')] });
    return { failing, runs, of: { first, second } };
  };

  it('becomes undefined once another worker has acknowledged the failed message', async () => {
    const { failing, runs, of } = await twoProcesses();
    failing.add('first').add('second');
    await world.publish('orders', 'a');
    await world.clock.advanceBy(seconds(5));
    const [name = ''] = runs;
    const here = of[name as 'first' | 'second'];
    expect(here.health()[0]?.oldestFailureMs).toBe(seconds(5));

    failing.clear();
    here.subscription('s', 'orders').pause(); // it goes to the other
    await world.clock.advanceBy(seconds(20));
    expect(world.backlog('orders', 's')).toBe(0);
    expect(runs).toHaveLength(2);
    expect(here.health()[0]?.oldestFailureMs).toBeUndefined();
    for (const runtime of Object.values(of)) await world.drain(runtime);
  });

  it('includes a message whose dead letter cannot be published', async () => {
    const cut = new CutTransport(embedded({ broker: world.broker }));
    const runtime = await world.start({
      transport: cut.transport,
      handlers: [defineHandler({ ...common, handle: () => poison('bad') })],
    });
    cut.publishFails = true;
    await world.publish('orders', 'a');
    await world.clock.advanceBy(seconds(30));
    expect(runtime.health()[0]?.oldestFailureMs).toBe(seconds(30));
    await world.drain(runtime, 0);
  });
});

describe('the age of the oldest message in progress (oldestRunMs in health)', () => {
  it('includes the time that a message waits for the attempt store', async () => {
    const inner = memoryAttemptStore();
    const slow: AttemptStore = {
      name: 'slow',
      forgotten: 0,
      open: () => inner.open(),
      find: async (key) => {
        await new Promise<void>((resolve) => world.clock.setTimer(seconds(8), resolve));
        return inner.find(key);
      },
      begin: (key, start) => inner.begin(key, start),
      end: (key, end) => inner.end(key, end),
      delete: (key) => inner.delete(key),
      close: () => inner.close(),
    };
    const runtime = await world.start({
      handlers: [defineHandler({ ...common, handle: () => success() })],
      attemptStore: slow,
    });
    await world.clock.advanceBy(seconds(100));
    await world.publish('orders', 'a');
    await world.clock.advanceBy(seconds(5));

    expect(runtime.health()[0]?.oldestRunMs).toBe(seconds(5));
    await world.drain(runtime);
  });

  it('is measured from the reconnect when a failed publish is retried on a new connection', async () => {
    const cut = new CutTransport(embedded({ broker: world.broker }));
    const handler = defineHandler({ ...common, handle: () => success(receipts.message(1)) });
    const runtime = await world.start({ transport: cut.transport, handlers: [handler] });
    await world.clock.advanceBy(minutes(10));
    cut.publishFails = true;
    await world.publish('orders', 'a');
    await world.clock.advanceBy(0);
    cut.publishHangs = true;
    await cut.links[0]?.cut();
    await cut.links[0]?.open();
    await world.clock.advanceBy(seconds(3));

    const { oldestRunMs } = runtime.health()[0] ?? {};
    expect(oldestRunMs).toBeGreaterThanOrEqual(0);
    expect(oldestRunMs).toBeLessThanOrEqual(seconds(3));
    await world.drain(runtime, 0);
  });
});
