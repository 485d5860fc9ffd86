import { Container } from 'inversify';
import { RuntimeRef, days, defineHandler, minutes, poison, seconds, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import { DeadLetters } from 'pulsework/operations';
import { healthEndpoint } from 'pulsework/plugins';
import { memoryOutbox, testFleet, testRuntime, type FleetProcess } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { systemEnvironment } from '../../../../src/system/environment.js';
import { ids, running, startFleet } from '../../../stories/support/story.js';

const orders = topic<string>('orders');
const billing = { name: 'billing', subscription: 'billing', source: orders };
const nap = defineWorkflow({
  name: 'nap',
  version: 1,
  input: z.number(),
  async run(flow, ms) {
    flow.query('length', () => ms);
    await flow.sleep('nap', ms);
    return flow.now();
  },
});

describe('testFleet', () => {
  it('runs workflows on a frozen store', async () => {
    const workflowStore = Object.freeze(memoryWorkflowStore());
    const release = { workflows: { store: workflowStore, definitions: [nap] } };
    await using fleet = await testFleet(release, { workers: 1, workflowStore });

    const handle = await fleet.workflows.start(nap, { id: 'A', input: seconds(1) });
    await handle.result();

    expect(await workflowStore.get({ name: 'nap', id: 'A' })).toMatchObject({ status: 'completed' });
  });

  it('replaces one worker at a time, and rolls back only the replaced workers', async () => {
    const events: string[] = [];
    const release = (version: string) => (process: FleetProcess) => ({
      handlers: [],
      onStart: () => events.push(`+${version} ${process.name}`),
      onStop: () => events.push(`-${version} ${process.name}`),
    });
    const a = release('a');
    const fleet = await startFleet(a);
    expect(events.splice(0)).toEqual(['+a worker-1', '+a worker-2', '+a worker-3']);
    await fleet.deploy(release('b'), { workers: 2 });
    expect(events.splice(0)).toEqual(['-a worker-1', '+b worker-1', '-a worker-2', '+b worker-2']);
    await fleet.deploy(a);
    expect(events.splice(0)).toEqual(['-b worker-1', '+a worker-1', '-b worker-2', '+a worker-2']);
    fleet.worker(3).crash();
    await fleet.scale(1);
    expect(events).toEqual(['-a worker-2']);
  });

  it('gives each key to the same worker, whatever the host and process id', async () => {
    const original = { ...systemEnvironment };
    onTestFinished(() => void Object.assign(systemEnvironment, original));
    const assignKeys = async (host: string, processId: number) => {
      Object.assign(systemEnvironment, { host, processId });
      const workerByKey = new Map<string, string>();
      const fleet = await startFleet(({ name }) => ({
        handlers: [
          defineHandler({
            ...billing,
            type: 'key-shared',
            ordering: 'none',
            handle: ({ payload }) => (workerByKey.set(payload, name), success()),
          }),
        ],
      }));
      for (const key of ids('order', 30)) await fleet.publish(orders, key, { key });
      return workerByKey;
    };
    const first = await assignKeys('laptop', 100);

    expect(new Set(first.values()).size).toBe(3);
    expect(await assignKeys('laptop', 200)).toEqual(first);
    expect(await assignKeys('server', 100)).toEqual(first);
  });

  it('stops a rollout at the first worker that cannot start', async () => {
    const fleet = await startFleet({ handlers: [] });
    const broken = { handlers: [], onStart: () => Promise.reject(new Error('no secret')) };
    await expect(fleet.deploy(broken)).rejects.toThrow('no secret');
    expect(fleet.workers.map(({ isRunning }) => isRunning)).toEqual([false, true, true]);
  });

  it('continues a rollout when a worker crashes during its shutdown', async () => {
    const fleet = await startFleet(({ sleep, crash }) => ({
      handlers: [defineHandler({ ...billing, handle: () => sleep(seconds(5)).then(crash) })],
    }));
    await fleet.publish(orders, 'a');
    await fleet.deploy({ handlers: [defineHandler({ ...billing, handle: () => success() })] });
    expect(fleet.outcomes().map(({ outcome }) => outcome)).toEqual(['success']);
  });

  it('fails the calls and the start of a crashed worker at once', async () => {
    const fleet = await startFleet(running(nap));
    const startMs = fleet.clock.now();
    const handle = await fleet.workflows.start(nap, { id: 'a', input: minutes(1) });
    fleet.worker(1).crash();
    await expect(handle.result()).rejects.toThrow('worker-1 has crashed');
    await expect(fleet.deploy(({ crash }) => ({ handlers: [], onStart: crash }))).rejects.toThrow('has crashed');
    expect(fleet.clock.now()).toBe(startMs);
  });

  it('restarts workers that crash on their first message', async () => {
    const fleet = await startFleet(({ crash }) => ({
      ...running(nap),
      handlers: [defineHandler({ ...billing, handle: crash })],
    }));
    await fleet.publish(orders, 'a');
    await fleet.restart();
    expect(fleet.workers.map(({ isRunning }) => isRunning)).toEqual([false, false, false]);
  });

  it('adds the partitions of a new release, and keeps them after a rollback', async () => {
    const first = { handlers: [defineHandler({ ...billing, handle: () => success() })], partitions: { orders: 2 } };
    const fleet = await startFleet(first);
    await fleet.deploy({ ...first, partitions: { orders: 4 } });
    await fleet.deploy(first);
    expect(fleet.broker.partitionCount('orders')).toBe(4);
  });

  it('moves the step of a crashed worker to another worker when its lease expires', async () => {
    const fleet = await startFleet(({ name, sleep }) =>
      running(
        defineWorkflow({
          name: 'copy',
          version: 1,
          input: z.null(),
          run: (flow) => flow.step('copy', () => sleep(seconds(5)).then(() => name)),
        }),
      ),
    );
    const startMs = fleet.clock.now();
    await fleet.workflows.start('copy', { id: 'a', input: null });
    fleet.worker(1).crash();
    expect(await fleet.workflows.handle('copy', 'a').result()).toMatch(/worker-[23]/);
    expect(fleet.clock.now() - startMs).toBeGreaterThanOrEqual(seconds(35));
    expect(fleet.clock.now() - startMs).toBeLessThan(seconds(45));
  });

  it('skips the polls of idle days, and still wakes a workflow on time', async () => {
    const fleet = await startFleet({ ...running(nap), outbox: memoryOutbox() });
    const timers = vi.spyOn(fleet.clock, 'setTimer');
    const dueMs = fleet.clock.now() + days(3) + 1_234;
    const handle = await fleet.workflows.start(nap, { id: 'a', input: days(3) + 1_234 });
    await fleet.advanceBy(days(4));
    expect(await handle.result()).toBe(dueMs);
    expect(timers.mock.calls.length).toBeLessThan(15_000);
  });

  it('serves a client whose handle outlives all workers, and runs the clock only for awaited calls', async () => {
    const fleet = await startFleet(running(nap));
    const client = await fleet.connectClient([nap]);
    const startMs = fleet.clock.now();
    await fleet.scale(0);
    const handle = await client.start(nap, { id: 'a', input: minutes(10) });
    const result = handle.result();
    await fleet.scale(2);
    expect(await handle.query('length')).toBe(minutes(10));
    expect(fleet.clock.now() - startMs).toBeLessThan(minutes(1));
    expect(await result).toBe(startMs + minutes(10));
  });

  it('runs an operation with the config of the latest deploy', async () => {
    const fleet = await startFleet({ handlers: [defineHandler({ ...billing, handle: () => poison('bug') })] });
    await fleet.publish(orders, 'a');
    await fleet.deploy({ handlers: [defineHandler({ ...billing, handle: () => success() })] });
    expect(fleet.logs.map(({ message }) => message)).toEqual(['delivery dead-lettered']);
    await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
    expect(fleet.outcomes().map(({ outcome }) => outcome)).toEqual(['poison', 'success']);
  });

  it('delivers nothing during a broker outage', async () => {
    const fleet = await startFleet({ handlers: [defineHandler({ ...billing, handle: () => success() })] });
    const endOutage = fleet.isolateBroker();
    await fleet.publish(orders, 'a');
    await expect(fleet.run(fleet.worker(1).runtime.publisher(orders).publish('b'))).rejects.toThrow('broker outage');
    await fleet.advanceBy(minutes(1));
    expect(fleet.outcomes()).toEqual([]);
    endOutage();
    await fleet.advanceBy(seconds(2));
    expect(fleet.outcomes().map(({ payload }) => payload)).toEqual(['a']);
  });

  it('points a shared reference at a worker that has not crashed', async () => {
    const reference = new RuntimeRef();
    const fleet = await startFleet({ handlers: [], references: [reference] });
    fleet.worker(3).crash();
    expect(await reference.get()).toBe(fleet.worker(2).runtime);
  });

  it('keeps a shared Inversify resolver working after one of its workers has stopped', async () => {
    @Handler({ subscription: 'billing' })
    class Billing {
      @Subscribe(orders)
      charge() {
        return success();
      }
    }
    const fleet = await startFleet({ handlers: [Billing], resolve: inversifyResolver(new Container()) });
    await fleet.restart();
    await fleet.scale(2);
    for (const id of ['a', 'b']) await fleet.publish(orders, id);
    await fleet.settled();
    expect(fleet.outcomes().map(({ outcome }) => outcome)).toEqual(['success', 'success']);
  });

  it('leaves out the plugins that listen on a fixed port', async () => {
    const board = dashboard({ readOnly: true });
    const probes = healthEndpoint({ port: 8080 });
    const fleet = await startFleet({ handlers: [], plugins: [board, probes] });
    await fleet.restart();
    expect([board.url, probes.address]).toEqual([undefined, undefined]);
  });

  it('reads a topic by its full name although the config renames topics', async () => {
    const handlers = [defineHandler({ ...billing, handle: () => poison('a bug') })];
    const fleet = await startFleet({ handlers, topics: (name) => `${name}-staging` });
    await fleet.publish(orders, 'a');
    await fleet.settled();
    expect(fleet.published('persistent://public/default/orders-staging-billing-DLQ')).toMatchObject([{ payload: 'a' }]);
  });

  it('fails a call that never ends, and rejects invalid arguments', async () => {
    const fleet = await startFleet({ handlers: [] });
    await expect(fleet.run(new Promise(() => undefined))).rejects.toThrow('did not end within a day');
    await expect(fleet.scale(-1)).rejects.toThrow('"workers"');
    await expect(testFleet({ handlers: [] }, { workers: 0 })).rejects.toThrow('"workers"');
    expect(() => fleet.worker(0)).toThrow('it has worker-1, worker-2, worker-3');
  });
});

describe('testRuntime', () => {
  it('skips the polls of an idle outbox, and still relays a later message at once', async () => {
    const outbox = memoryOutbox();
    await using kit = await testRuntime({ outbox });
    const timers = vi.spyOn(kit.clock, 'setTimer');
    await kit.advanceBy(days(3) + minutes(7));
    expect(timers.mock.calls.length).toBeLessThan(1_000);
    const tx = outbox.begin();
    outbox.add(tx, orders.message('a'));
    tx.commit();
    await kit.settled();
    expect(kit.published(orders)).toHaveLength(1);
    await kit.advanceBy(seconds(1));
    expect(kit.runtime.outboxHealth()).toMatchObject({ waiting: 0, relayed: 1 });
  });
});
