// Handlers and steps keep the AsyncLocalStorage values of the worker's start, whoever wakes them.
import { AsyncLocalStorage, createHook } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  hours,
  poison,
  seconds,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Messages } from 'pulsework/operations';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { callApi } from '../../support/dashboard-api.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { World } from '../../support/fixtures/runtime-world.js';

const user = new AsyncLocalStorage<string>();
const asWorker = <T>(work: () => T): T => user.run('worker', work);
const asAdministrator = <T>(work: () => T): T => user.run('administrator', work);
afterAll(() => user.disable());

const orders = topic<string>('orders');
const logger = consoleLogger({ level: 'silent' });

describe('a handler runs as the worker', () => {
  async function billing() {
    const world = new World();
    const audit: string[] = [];
    const state = { isFixed: false };
    const handle = async ({ payload }: Delivery<string>): Promise<Outcome> => {
      if (payload === 'bad' && !state.isFixed) return poison('a bug');
      audit.push(`${payload} ${user.getStore()}`);
      return success();
    };
    const options = { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' } as const;
    const handlers = [defineHandler({ name: 'bill', source: orders, subscription: 'billing', ...options, handle })];
    const runtime = await asWorker(() => world.start({ handlers }));
    onTestFinished(() => world.end());
    const publish = async (...payloads: string[]): Promise<void> => {
      for (const payload of payloads) await world.publish('orders', payload, { key: 'k' });
      await world.clock.advanceBy(seconds(1));
    };
    return { audit, state, publish, subscription: runtime.subscription('billing', 'orders') };
  }

  it('after an administrator resumes it', async () => {
    const { audit, publish, subscription } = await billing();
    await publish('before');
    asAdministrator(() => subscription.pause());
    await publish('first', 'second');

    asAdministrator(() => subscription.resume());
    await publish('later');

    expect(audit).toEqual(['before worker', 'first worker', 'second worker', 'later worker']);
  });

  it.each([
    { action: 'release', expected: ['bad worker', 'next worker', 'later worker'] },
    { action: 'skip', expected: ['next worker', 'later worker'] },
  ] as const)('after an administrator calls $action on a blocked key', async ({ action, expected }) => {
    const { audit, state, publish, subscription } = await billing();
    await publish('bad', 'next');
    state.isFixed = true;

    expect(asAdministrator(() => subscription[action]('k'))).toBe(true);
    await publish('later');

    expect(audit).toEqual(expected);
  });

  it('when a drain starts its partial batch', async () => {
    const world = new World();
    const audit: unknown[] = [];
    const handle = (): Outcome => (audit.push(user.getStore()), success());
    const batch = { maxMessages: 10, maxWaitMs: hours(1) };
    const handlers = [defineHandler({ name: 'bill', source: orders, subscription: 'billing', batch, handle })];
    const runtime = await asWorker(() => world.start({ handlers }));
    await world.publish('orders', 'first');
    await world.clock.advanceBy(seconds(1));
    expect(audit).toEqual([]);

    await asAdministrator(() => world.drain(runtime));

    expect(audit).toEqual(['worker']);
  });

  it.each([
    { kind: 'unordered', options: {} },
    { kind: 'ordered', options: { type: 'key-shared', ordering: 'key' } },
  ] as const)("when a test advances the clock to the end of an $kind batch's wait", async ({ options }) => {
    const world = new World();
    const audit: unknown[] = [];
    const handle = (): Outcome => (audit.push(user.getStore()), success());
    const batch = { maxMessages: 10, maxWaitMs: seconds(5) };
    const source = { name: 'bill', source: orders, subscription: 'billing' };
    await asWorker(() => world.start({ handlers: [defineHandler({ ...source, ...options, batch, handle })] }));
    onTestFinished(() => world.end());
    await world.publish('orders', 'first', { key: 'k' });

    await asAdministrator(() => world.clock.advanceBy(seconds(10)));

    expect(audit).toEqual(['worker']);
  });

  it('when a test advances the clock to its retry', async () => {
    const world = new World();
    const audit: unknown[] = [];
    const handle = ({ attempt }: Delivery): Outcome => {
      audit.push(user.getStore());
      if (attempt === 1) throw new Error('declined');
      return success();
    };
    const options = { type: 'key-shared', ordering: 'key' } as const;
    const handlers = [defineHandler({ name: 'bill', source: orders, subscription: 'billing', ...options, handle })];
    await asWorker(() => world.start({ handlers }));
    onTestFinished(() => world.end());

    await asAdministrator(async () => {
      await world.publish('orders', 'first', { key: 'k' });
      await world.clock.advanceBy(seconds(30));
    });

    expect(audit).toEqual(['worker', 'worker']);
  });
});

describe('a redriven or replayed message', () => {
  async function withDeadLetter() {
    const { broker } = embedded();
    const world = new DeadLetterWorld(() => embedded({ broker }));
    await (await world.fail([world.handler()], 1)).close();
    const audit: unknown[] = [];
    world.outcome = () => (audit.push(user.getStore()), success());
    return { world, audit };
  }

  it('runs in the context of a script that calls redrive() or replay()', async () => {
    const { world, audit } = await withDeadLetter();
    const letters = world.letters();
    const messages = new Messages({ transport: world.transport(), handlers: [world.handler()], logger });

    await asWorker(() => letters.redrive());
    await asWorker(() => messages.replay({ handler: 'charge', since: new Date(1) }));

    expect(audit).toEqual(['worker', 'worker']);
  });

  it('runs as the worker when an instrumented request of the dashboard starts it', async () => {
    const { world, audit } = await withDeadLetter();
    const board = await asWorker(() => LetterDashboard.start(world, { logger }));
    const signIn = (): void => user.enterWith('administrator');
    subscribe('http.server.request.start', signIn);
    onTestFinished(() => void unsubscribe('http.server.request.start', signIn));
    await board.groups(1);

    await board.run({ action: 'redrive', handler: 'charge' });
    await callApi(board.plugin, 'replay', { handler: 'charge', sinceMs: 1 });

    await expect.poll(() => audit).toEqual(['worker', 'worker']);
  });
});

it('steps and publish plugins run as the worker after each call of the workflow client', async () => {
  const audit: string[] = [];
  const note = (what: string): void => void audit.push(`${what} ${user.getStore()}`);
  const shipped = topic<string>('shipped');
  let isFixed = false;
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.null(),
    signals: { paid: z.null() },
    async run(flow) {
      await flow.step('start', () => note('start'));
      await flow.signal('paid');
      await flow.step('signal', () => note('signal'));
      const retry = (): unknown => (isFixed ? note('retry') : Promise.reject(new Error('a bug')));
      await flow.step('retry', retry, { redelivery: { maxDeliveries: 1 } });
      await flow.publish(shipped, 'A-1');
    },
  });
  const runtime = await Runtime.start({
    transport: embedded(),
    handlers: [],
    logger,
    plugins: [
      {
        name: 'audit',
        aroundPublish: (request, next) => (request.topic.endsWith('/shipped') && note('publish'), next(request)),
      },
    ],
  });
  onTestFinished(async () => {
    await runtime.close();
  });
  const workflows = await asWorker(() =>
    Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [ship] }),
  );

  await asAdministrator(async () => {
    const handle = await workflows.start(ship, { id: 'A-1', input: null });
    await expect.poll(() => audit).toHaveLength(1);
    await workflows.pause(ship, 'A-1');
    await handle.signal('paid', null);
    await workflows.unpause(ship, 'A-1');
    await expect(handle.result()).rejects.toThrow('a bug');
    isFixed = true;
    await workflows.retry(ship, 'A-1');
    await handle.result();
    await runtime.drain();
  });

  expect(audit).toEqual(['start worker', 'signal worker', 'retry worker', 'publish worker']);
});

it.each(['close', 'drain'] as const)("a step's abort listener runs as the worker after %s()", async (stop) => {
  const world = new World();
  world.endsEarly = true;
  const audit: unknown[] = [];
  const waitForAbort = ({ signal }: { signal: AbortSignal }): Promise<void> =>
    new Promise((resolve) =>
      signal.addEventListener('abort', () => {
        audit.push(user.getStore());
        resolve();
      }),
    );
  const wait = defineWorkflow({
    name: 'wait',
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('wait', waitForAbort),
  });
  const runtime = await world.start({ handlers: [] });
  const workflows = await asWorker(() =>
    Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [wait] }),
  );
  await Promise.all([workflows.start(wait, { id: 'A-1', input: null }), world.clock.advanceBy(seconds(1))]);

  await asAdministrator(() => Promise.all([runtime[stop](), world.clock.advanceBy(seconds(60))]));

  expect(audit).toEqual(['worker']);
});

it("the worker's context is no open handle for a detector such as Jest's", async () => {
  const contexts: { hasRef?(): boolean }[] = [];
  const hook = createHook({
    init: (_id, type, _trigger, resource) => {
      if (type === 'PulseworkContext') contexts.push(resource);
    },
  }).enable();
  onTestFinished(() => void hook.disable());
  const world = new World();
  const handler = defineHandler({ name: 'bill', source: orders, subscription: 'billing', handle: () => success() });

  await world.drain(await world.start({ handlers: [handler] }));

  // A detector reports every resource that is still reachable, unless its `hasRef` returns false.
  expect(contexts.map((context) => context.hasRef?.())).toEqual([false, false]);
});
