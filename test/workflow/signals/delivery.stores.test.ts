// Events reach their workflow in time, and callers see their own writes, despite outages and lost messages.
import { AsyncLocalStorage } from 'node:async_hooks';
import { PulseworkError, defineHandler, poison, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore } from '../../support/workflow/every-store.js';
import { NO_SCANS, define, gate, publishEvent, withOutage } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const IDS = Array.from({ length: 8 }, (_, n) => `w${n}`);
const echo = define('echo', (flow) => flow.signal('go'));
const cart = define('cart', async (flow) => {
  const items: unknown[] = [];
  flow.query('items', () => items);
  for (;;) {
    items.push(await flow.signal('add'));
    await flow.publish('cart-sizes', items.length);
  }
});

onEveryStore('a query sees the start and the signals that preceded it, on any worker', async (fleet) => {
  const one = await fleet.worker([cart]);
  const other = await fleet.worker([cart]);
  for (const id of IDS) {
    const handle = await one.workflows.start(cart, { id, input: 0 });
    expect(await other.workflows.query(cart, id, 'items')).toEqual([]);
    await Promise.all([1, 2, 3].map((item) => handle.signal('add', item)));
    expect(await other.workflows.query(cart, id, 'items')).toEqual([1, 2, 3]);
  }
});

inVirtualTime('signals keep their order across a store outage', async (fleet) => {
  const outage = withOutage(fleet.newStore());
  const workflows = await fleet.worker([cart], { store: outage.store });
  outage.isDown = true;
  const handle = await workflows.start(cart, { id: 'a', input: 0 });
  const first = handle.signal('add', 1);
  await fleet.advanceBy(1_000);
  outage.isDown = false;
  const answer = Promise.all([first, handle.signal('add', 2)]).then(() => handle.query('items'));
  await fleet.advanceBy(5_000);

  expect(await answer).toEqual([1, 2]);
});

onEveryStore('result() sees another worker finish without a store scan, and survives a store outage', async (fleet) => {
  const work = gate();
  const slow = define('slow', (flow) => flow.step('work', () => work.opened.then(() => 7)));
  const outage = withOutage(fleet.newStore());
  const runner = await fleet.worker([slow], NO_SCANS);
  await fleet.waitsFor(await runner.workflows.start(slow, { id: 'a', input: 0 }), 'work');
  const caller = await fleet.worker([slow], { ...NO_SCANS, store: outage.store });
  const early = caller.workflows.handle(slow, 'a').result();
  outage.isDown = true;
  const during = caller.workflows.handle(slow, 'a').result();
  await eventually(() => outage.rejected.filter((call) => call === 'get').length).toBeGreaterThan(1);
  outage.isDown = false;
  work.open();

  expect(await Promise.all([early, during])).toEqual([7, 7]);
});

onEveryStore('terminate() reaches a step on another worker without a lease renewal', async (fleet) => {
  const slow = define('slow', (flow) =>
    flow.step(
      'work',
      ({ signal }) => new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve())),
    ),
  );
  const runner = await fleet.worker([slow], NO_SCANS);
  const caller = await fleet.worker([slow], NO_SCANS);
  const handle = await runner.workflows.start(slow, { id: 'a', input: 0 });
  await fleet.waitsFor(handle, 'work');
  await caller.workflows.terminate(slow, 'a');

  await expect(handle.result()).rejects.toMatchObject({ code: 'WORKFLOW_TERMINATED' });
});

onEveryStore("a step does not inherit its caller's async context", async (fleet) => {
  const request = new AsyncLocalStorage<string>();
  const job = define('job', (flow) => flow.step('read', () => request.getStore() ?? 'none'));
  const { workflows } = await fleet.worker([job]);
  const handle = await request.run('request', () => workflows.start(job, { id: 'a', input: 0 }));

  expect(await handle.result().finally(() => request.disable())).toBe('none');
});

onEveryStore('a signal that is still on the topic wins against an expired timer', async (fleet) => {
  const order = define('order', async (flow) => {
    if (flow.id !== 'race') return (await flow.signal('go', { timeoutMs: 20 })) ?? 'refunded';
    return (await flow.race({ shipped: flow.signal('go'), refunded: flow.sleep('limit', 20) })).winner;
  });
  const backlog = gate();
  const inner = fleet.newStore();
  const store = storeWith(inner, { append: (...args) => backlog.opened.then(() => inner.append(...args)) });
  const { workflows } = await fleet.worker([order], { store });
  for (const id of ['timeout', 'race']) await publishEvent(fleet.broker, 'order', { id, payload: 'shipped' });
  const handles = await Promise.all(
    ['timeout', 'race', 'silent'].map((id) => workflows.start(order, { id, input: 0 })),
  );
  for (const handle of handles) await fleet.waitsFor(handle, 'go');
  // A plain sleep needs no marker. It ends well after the three timers expired.
  const nap = define('nap', (flow) => flow.sleep('nap', 200));
  await (await (await fleet.worker([nap])).workflows.start(nap, { id: 'a', input: 0 })).result();
  backlog.open();

  expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(['shipped', 'shipped', 'refunded']);
});

for (const deadLetter of [undefined, 'skip'] as const) {
  onEveryStore(`a dead-lettered request fails its remote step (deadLetter: ${deadLetter})`, async (fleet) => {
    const charges = topic('charges', { payload: z.any() });
    const handle = () => Promise.reject(new Error('card 4242 declined'));
    const policy = { redelivery: { maxDeliveries: 1 }, redact: [/4242/], deadLetter };
    const bank = defineHandler({ name: 'bank', source: charges, subscription: 'bank', ...policy, handle });
    let isReleased = false;
    const order = define('order', async (flow) => {
      await flow.step('reserve', () => 1, { compensate: () => void (isReleased = true) });
      await flow.step('charge', { topic: charges, input: {} });
    });
    const { workflows } = await fleet.worker([order], { handlers: [bank] });

    const run = await workflows.start(order, { id: 'a', input: 0 });
    await eventually(async () => (await run.describe())?.status).toBe('stuck');
    expect(isReleased).toBe(false);
    await workflows.markFailed(order, 'a', 'charge');

    await expect(run.result()).rejects.toThrow('card [redacted] declined');
    expect(isReleased).toBe(true);
  });
}

onEveryStore('a request that its handler poisons had no effect, so the rollback does not wait', async (fleet) => {
  const charges = topic('charges', { payload: z.any() });
  const bank = defineHandler({ name: 'bank', source: charges, subscription: 'bank', handle: () => poison('declined') });
  const undone: string[] = [];
  const order = define('order', async (flow) => {
    await flow.step('reserve', () => 1, { compensate: () => void undone.push('reserve') });
    await flow.step('charge', { topic: charges, input: {} }, { compensate: () => void undone.push('charge') });
  });
  const { workflows } = await fleet.worker([order], { handlers: [bank] });

  await expect((await workflows.start(order, { id: 'a', input: 0 })).result()).rejects.toThrow('declined');
  expect(undone).toEqual(['reserve']);
});

onEveryStore('starts and child results survive the loss of an in-memory broker', async (fleet) => {
  const work = gate();
  const leaf = define('leaf', (flow) => flow.step('work', () => work.opened.then(() => 1)));
  const root = define('root', (flow) => flow.child(leaf, 0, { id: 'child' }));
  const first = await fleet.worker([root, leaf], { transport: embedded(), concurrency: 2 });
  await first.workflows.start(root, { id: 'a', input: 0 });
  await fleet.waitsFor(first.workflows.handle(leaf, 'child'), 'work');
  await Promise.all(IDS.map((id) => first.workflows.start(leaf, { id, input: 0 })));
  const drained = first.runtime.drain();
  work.open();
  await drained;
  const { workflows, store } = await fleet.worker([root, leaf], { transport: embedded() });

  expect(await workflows.handle(root, 'a').result()).toBe(1);
  expect(await Promise.all(IDS.map((id) => workflows.handle(leaf, id).result()))).toEqual(IDS.map(() => 1));
  expect(fleet.logs.some((line) => line.includes('the broker is in memory'))).toBe(store.name !== 'memory');
});

onEveryStore('an event that is too deep or cannot be stored affects no other workflow', async (fleet) => {
  const inner = fleet.newStore();
  const store = storeWith(inner, {
    append: (key, ...rest) =>
      key.id === 'unstorable'
        ? Promise.reject(new PulseworkError('STORE_FAILED', 'bad row'))
        : inner.append(key, ...rest),
  });
  const reasons: unknown[] = [];
  const letters = defineHandler({
    name: 'letters',
    source: topic('pulsework-workflow-echo-pulsework-workflows-DLQ'),
    subscription: 'letters',
    handle: ({ properties }) => (reasons.push(properties['pulsework-reason']), success()),
  });
  const { workflows } = await fleet.worker([echo], { store, handlers: [letters] });
  const deep = `{"v":1,"id":"deep","kind":"start","input":${'['.repeat(20_000)}${']'.repeat(20_000)}}`;
  await publishEvent(fleet.broker, 'echo', { id: 'unstorable' });
  await fleet.broker.publish('pulsework-workflow-echo', { payload: Buffer.from(deep), key: 'deep', properties: {} });
  await eventually(() => reasons).toContainEqual(expect.stringContaining('nested more than 512 levels'));
  await publishEvent(fleet.broker, 'echo', { id: 'good', payload: 1 });

  expect(await (await workflows.start(echo, { id: 'good', input: 0 })).result()).toBe(1);
  await expect(workflows.start(echo, { id: 'big', input: 'x'.repeat(17 * 2 ** 20) })).rejects.toMatchObject({
    code: 'WORKFLOW_VALUE_INVALID',
  });
});

onEveryStore(
  'a worker stores events for a workflow version that it lacks, and never claims the workflow',
  async (fleet) => {
    const next = defineWorkflow({ name: 'echo', version: 2, input: z.any(), run: (flow) => flow.signal('go') });
    const old = await fleet.worker([echo], { scanIntervalMs: 20 });
    for (const id of ['a', 'b']) await publishEvent(fleet.broker, 'echo', { id, kind: 'start', version: 2 });
    await publishEvent(fleet.broker, 'echo', { id: 'a', payload: 1 });
    await eventually(() => old.store.inbox({ name: 'echo', id: 'a' }, 0)).toHaveLength(1);
    await old.workflows.terminate(echo, 'b');
    await expect(old.workflows.handle(echo, 'b').result()).rejects.toMatchObject({ code: 'WORKFLOW_TERMINATED' });
    const question = { names: ['echo'], beforeMs: Date.now() + 1_000, limit: 10 };
    expect(await old.store.due({ ...question, versions: [{ name: 'echo', version: 1 }] })).toEqual([]);
    const { workflows } = await fleet.worker([echo, next]);

    expect(await workflows.handle(next, 'a').result()).toBe(1);
    expect(fleet.logs.filter((line) => line.includes('postponed'))).toEqual([]);
  },
);

onEveryStore('slow steps in every slot block neither other workflow types nor terminate()', async (fleet) => {
  const work = gate();
  let running = 0;
  const report = define('report', (flow) => flow.step('slow', () => (running++, work.opened)));
  const { workflows } = await fleet.worker([report, echo], { concurrency: IDS.length });
  for (const id of IDS) await workflows.start(report, { id, input: 0 });
  await eventually(() => running).toBe(IDS.length);
  await workflows.start(report, { id: 'queued', input: 0 });
  const quick = await workflows.start(echo, { id: 'a', input: 0 });
  await quick.signal('go', 1);
  await workflows.terminate(report, 'queued');

  expect(await quick.result()).toBe(1);
  await expect(workflows.handle(report, 'queued').result()).rejects.toMatchObject({ code: 'WORKFLOW_TERMINATED' });
  expect(running).toBe(IDS.length);
  work.open();
});

onEveryStore('a drain that waits for one step does not poll for a step that it will not start', async (fleet) => {
  const long = gate();
  const short = gate();
  const inner = fleet.newStore();
  const calls = { inbox: 0, renew: 0 };
  const store = storeWith(inner, {
    inbox: (...args) => (calls.inbox++, inner.inbox(...args)),
    renew: (...args) => (calls.renew++, inner.renew(...args)),
  });
  const running = new Set<string>();
  const both = define('both', (flow) =>
    flow.all([
      flow.step('long', () => (running.add('long'), long.opened)),
      flow.step('short', () => (running.add('short'), short.opened)).then(() => flow.step('next', () => 1)),
    ]),
  );
  const { runtime, workflows } = await fleet.worker([both], { store, scanIntervalMs: 20 });
  const handle = await workflows.start(both, { id: 'a', input: 0 });
  // The store shows a step before it starts, and a drain starts no step.
  await eventually(() => running.size).toBe(2);
  const drained = runtime.drain();
  short.open();
  await fleet.waitsFor(handle, 'next');
  Object.assign(calls, { inbox: 0, renew: 0 });
  await eventually(() => calls.renew).toBeGreaterThan(5);
  long.open();
  await drained;

  expect(calls.inbox).toBeLessThan(5);
});
