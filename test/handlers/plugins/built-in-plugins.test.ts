// The built-in plugins on a runtime, separately and together.
import { beforeEach, describe, expect, it } from 'vitest';
import {
  defineHandler,
  poison,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
  type Runtime,
} from '../../../src/index.js';
import {
  auditLog,
  healthEndpoint,
  rateLimit,
  drainOnSignals,
  slowHandlerWarning,
  type AuditRecord,
  type ProcessSignals,
} from '../../../src/plugins.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));

const after = (ms: number): Promise<Outcome> =>
  new Promise((resolve) => world.clock.setTimer(ms, () => resolve(success())));

function start(
  handle: (delivery: Delivery) => Outcome | Promise<Outcome>,
  plugins: readonly Plugin[],
  options: HandlerOptions = {},
): Promise<Runtime> {
  const handler = defineHandler({ name: 'h', source: topic('orders'), subscription: 's', ...options, handle });
  return world.start({ handlers: [handler], plugins });
}

async function publish(count: number): Promise<void> {
  for (let i = 0; i < count; i += 1) await world.publish('orders', i);
  await world.clock.advanceBy(0);
}

describe('the drainOnSignals plugin', () => {
  const listeners: (() => void)[] = [];
  const processSignals: ProcessSignals = {
    names: ['SIGTERM', 'SIGINT'],
    on: (_, run) => (listeners.push(run), () => void listeners.splice(listeners.indexOf(run), 1)),
  };

  it('shuts the runtime down gracefully on the first process signal', async () => {
    const runtime = await start(() => after(seconds(5)), [drainOnSignals({ processSignals })]);
    await publish(1);
    listeners[0]?.();
    expect(runtime.state).toBe('draining');
    await world.clock.advanceBy(seconds(6));
    expect([runtime.state, world.backlog('orders', 's'), listeners]).toEqual(['closed', 0, []]);
  });

  it('closes the runtime on the second process signal, returning running messages to the broker', async () => {
    world.endsEarly = true;
    const runtime = await start(() => after(seconds(20)), [drainOnSignals({ processSignals })]);
    await publish(1);
    listeners[0]?.();
    await world.clock.advanceBy(seconds(1));
    listeners[0]?.();
    await world.clock.advanceBy(seconds(2));
    expect([runtime.state, world.backlog('orders', 's')]).toEqual(['closed', 1]);
  });
});

describe('a plugin that hangs', () => {
  it('in onDrain does not keep the readiness probe from reporting the shutdown', async () => {
    const health = healthEndpoint({ port: 0 });
    const runtime = await start(
      () => after(seconds(5)),
      [{ name: 'a', onDrain: () => after(seconds(9)) as never }, health],
    );
    await publish(1);
    const { port = 0 } = health.address ?? {};
    const draining = runtime.drain();
    const answer = await fetch(`http://127.0.0.1:${port}/readyz`);
    expect([answer.status, await answer.json()]).toMatchObject([503, { reasons: ['the runtime is shutting down'] }]);
    await world.clock.advanceUntil(() => runtime.state === 'closed');
    expect(await draining).toMatchObject({ complete: true });
  });

  it('in onClose does not stop other plugins from flushing the audit log, closing the health port and removing signal listeners', async () => {
    const written: AuditRecord[] = [];
    const audit = auditLog({ write: (record) => after(10).then(() => void written.push(record)) });
    const health = healthEndpoint({ port: 0 });
    const listeners = new Set<() => void>();
    const processSignals: ProcessSignals = {
      names: ['SIGTERM', 'SIGINT'],
      on: (_, run) => (listeners.add(run), () => void listeners.delete(run)),
    };
    const hanging: Plugin = { name: 'hanging', onClose: () => new Promise(() => undefined) };
    const runtime = await start(() => success(), [drainOnSignals({ processSignals }), health, audit, hanging]);
    await publish(20);
    const draining = runtime.drain();
    await world.clock.advanceUntil(() => runtime.state === 'closed');
    await draining;
    expect([written.length, audit.counts.lost, health.address, listeners.size]).toEqual([20, 0, undefined, 0]);
  });
});

describe('the rateLimit plugin', () => {
  it('starts handler calls at the configured rate, and messages that wait for it occupy concurrency slots', async () => {
    const at: number[] = [];
    const begunMs = world.clock.now();
    const limit = rateLimit({ perSecond: 2, burst: 1 });
    const runtime = await start(() => (at.push(world.clock.now() - begunMs), success()), [limit], { concurrency: 3 });
    await publish(5);
    expect(runtime.health()[0]?.running).toBe(3);
    await world.clock.advanceBy(seconds(10));
    expect(at).toEqual([0, 500, 1_000, 1_500, 2_000]);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('hands waiting messages back to the broker at the shutdown deadline without counting an attempt', async () => {
    const runtime = await start(() => success(), [rateLimit({ perSecond: 0.01 })], {
      redelivery: { maxDeliveries: 1 },
    });
    await publish(3);
    expect(await world.drain(runtime, seconds(1))).toEqual({ complete: false, stillRunning: [] });
    expect(world.backlog('orders', 's')).toBe(2);
    expect(await world.deadLetters('orders', 's')).toEqual([]);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it.each(['timeoutMs', 'ackTimeoutMs'])('does not count the wait towards %s', async (option) => {
    const options = { [option]: seconds(2), redelivery: { maxDeliveries: 1 } };
    await start(() => after(seconds(1)), [rateLimit({ perSecond: 0.1 })], options);
    await publish(3);
    await world.clock.advanceBy(seconds(30));
    expect(world.reports.map(({ outcome }) => outcome)).toEqual(['success', 'success', 'success']);
  });

  it('applies timeoutMs to the handler after the wait', async () => {
    const options = { timeoutMs: seconds(2), redelivery: { maxDeliveries: 1 } };
    await start(() => after(seconds(3)), [rateLimit({ perSecond: 0.1 })], options);
    await publish(2);
    await world.clock.advanceBy(seconds(30));
    const timedOut = { code: 'HANDLER_TIMED_OUT' };
    expect(world.reports.map(({ failure }) => failure?.error)).toMatchObject([timedOut, timedOut]);
  });
});

it('slowHandlerWarning names a slow handler while it is still running', async () => {
  await start(() => after(seconds(60)), [slowHandlerWarning({ afterMs: seconds(10) })]);
  await publish(1);
  await world.clock.advanceBy(seconds(10));
  expect(world.log.filter(({ level }) => level === 'warn')).toMatchObject([
    { message: 'handler is slow and still running', fields: { handler: 'h', attempt: 1, elapsedMs: seconds(10) } },
  ]);
});

it('auditLog records each settlement, and flushes a slow writer at shutdown', async () => {
  const records: AuditRecord[] = [];
  const write = (record: AuditRecord): Promise<void> =>
    new Promise((resolve) =>
      world.clock.setTimer(100, () => {
        records.push(record);
        resolve();
      }),
    );
  const runtime = await start(({ payload }) => (payload === 1 ? poison('broken') : success()), [auditLog({ write })]);
  await publish(3);
  await world.drain(runtime);
  const told = records.map(({ outcome, settlement, cause, reason }) => [outcome, settlement, cause, reason]);
  expect(told.toSorted()).toEqual([
    ['poison', 'dead-letter', 'poison', 'broken'],
    ['success', 'acknowledge', undefined, undefined],
    ['success', 'acknowledge', undefined, undefined],
  ]);
});

it('healthEndpoint reports ready, then shutting down, and then closes its port', async () => {
  const endpoint = healthEndpoint({ port: 0 });
  const runtime = await start(() => after(seconds(5)), [endpoint]);
  await publish(1);
  const url = `http://127.0.0.1:${endpoint.address?.port ?? 0}/readyz`;
  const statusAndReasons = async (): Promise<unknown> => {
    const response = await fetch(url);
    return [response.status, ((await response.json()) as { readonly reasons: unknown }).reasons];
  };
  expect(await statusAndReasons()).toEqual([200, []]);
  const draining = runtime.drain();
  expect(await statusAndReasons()).toEqual([503, ['the runtime is shutting down']]);
  await world.clock.advanceBy(seconds(6));
  await draining;
  await expect(fetch(url)).rejects.toThrow();
});

it('the built-in plugins work together and can be reused by the next runtime', async () => {
  const records: AuditRecord[] = [];
  const endpoint = healthEndpoint({ port: 0 });
  const plugins = [
    drainOnSignals(),
    endpoint,
    auditLog({ write: (record) => void records.push(record) }),
    rateLimit({ perSecond: 100 }),
    slowHandlerWarning({ afterMs: seconds(1) }),
  ];
  const listening = process.listenerCount('SIGTERM');
  for (const listed of [plugins, plugins.toReversed()]) {
    const runtime = await start(() => after(10), listed);
    await publish(50);
    await world.clock.advanceBy(seconds(5));
    expect((await fetch(`http://127.0.0.1:${endpoint.address?.port ?? 0}/readyz`)).status).toBe(200);
    const draining = runtime.drain();
    await world.clock.advanceBy(seconds(1));
    await draining;
  }
  expect(records).toHaveLength(100);
  expect(process.listenerCount('SIGTERM')).toBe(listening);
});
