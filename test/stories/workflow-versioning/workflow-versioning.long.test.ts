// docs/guides/workflows/workflow-versioning.md: each kind of change is rolled out, stopped halfway and rolled back.
import { hours, minutes, seconds, skip, topic } from 'pulsework';
import type { FleetRelease, TestFleet, TestFleetOptions } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  signalOn,
  startOn,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { createPatchEntry } from '../../../src/core/formats/workflow-journal.js';
import { ids, running, startFleet } from '../support/story.js';

const order = (run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>, options: Partial<WorkflowOptions> = {}) =>
  defineWorkflow({ name: 'order', version: 1, input: z.unknown(), ...options, run });
const records = (fleet: TestFleet) => fleet.workflows.list({ name: 'order', limit: 1_000 });
const results = async (fleet: TestFleet) => (await records(fleet)).map(({ result, status }) => result ?? status);
const stalls = (fleet: TestFleet) => fleet.logs.filter(({ message }) => message.includes('progress stalled'));
const workerFor = (fleet: TestFleet, index: number) => fleet.worker((index % 3) + 1).workflows;

interface Change {
  readonly before: FleetRelease;
  readonly after: FleetRelease;
  readonly start?: (fleet: TestFleet, id: string, index: number) => Promise<unknown>;
  readonly pay?: (fleet: TestFleet, id: string, index: number) => Promise<unknown>;
  /** Whether the runs of the new release wait after a rollback, until it returns. */
  readonly needsNewRelease?: boolean;
}

/** Quotes a price, waits for the payment, and reports whether it charges the same price. */
const billing = (priceOf: (flow: ExtendedFlow) => number, options?: Partial<WorkflowOptions>) =>
  order(async (flow) => {
    const price = priceOf(flow);
    const quoted = await flow.step('quote', () => price);
    await flow.signal('paid');
    return flow.step('charge', () => (price === quoted ? 'right' : `quoted ${quoted}, charged ${price}`));
  }, options);
const shipping = (checks: (flow: ExtendedFlow) => boolean, options?: Partial<WorkflowOptions>, label = 'plain') =>
  order(async (flow) => {
    if (checks(flow)) await flow.step('check', () => 'clean');
    await flow.step('pack', () => label);
    await flow.signal('paid');
    return 'right';
  }, options);
const patchedPrice = (flow: ExtendedFlow) => (flow.patched('price') ? 200 : 100);
const current = { patches: { current: ['price', 'check'] } };
const paidBy = (signal: string, options: Partial<WorkflowOptions>) =>
  order((flow) => flow.signal(signal).then(() => 'right'), options);

const events = topic('order-events', { payload: z.object({ type: z.string(), id: z.string() }) });
const placed = startOn(events, {
  id: ({ payload }) => (payload.type === 'placed' ? payload.id : skip('another type')),
});
const paidAs = (signal: string) =>
  signalOn(events, { signal, id: ({ payload }) => (payload.type === 'paid' ? payload.id : skip('another type')) });
const publish = (type: string) => (fleet: TestFleet, id: string) =>
  fleet.publish(events, { type, id }, { key: type + id });
const newVersion = (first: ReturnType<typeof order>, second: ReturnType<typeof order>) => ({
  before: running(first),
  after: running(first, second),
  needsNewRelease: true,
});
const byTopic = { start: publish('placed'), pay: publish('paid') };

const CHANGES: Record<string, Change> = {
  'new code in a step': { before: running(shipping(() => false)), after: running(shipping(() => false, {}, 'gift')) },
  'a patch that adds a step': {
    before: running(shipping(() => false)),
    after: running(shipping((flow) => flow.patched('check'), current)),
    needsNewRelease: true,
  },
  'a patch that changes a value': {
    before: running(billing(() => 100)),
    after: running(billing(patchedPrice, current)),
    needsNewRelease: true,
  },
  'a retired patch': {
    before: running(billing(patchedPrice, current)),
    after: running(billing(() => 200, { patches: { retired: ['price'] } })),
  },
  'a retired patch that is no longer listed': {
    before: running(billing(() => 200, { patches: { retired: ['price'] } })),
    after: running(billing(() => 200, { patches: {} })),
  },
  'a new version': newVersion(
    billing(() => 100),
    billing(() => 200, { version: 2 }),
  ),
  'an input field with a default': {
    before: running(paidBy('paid', { input: z.object({}) })),
    after: running(
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.object({ verdict: z.string().default('right') }),
        run: (flow, input) => flow.signal('paid').then(() => input.verdict),
      }),
    ),
  },
  'a new signal payload': {
    ...newVersion(
      paidBy('paid', { signals: { paid: z.number() } }),
      paidBy('paid', { version: 2, signals: { paid: z.object({ cents: z.number() }) } }),
    ),
    async pay(fleet, id) {
      const contracts = [
        paidBy('paid', { signals: { paid: z.number() } }),
        paidBy('paid', { version: 2, signals: { paid: z.object({ cents: z.number() }) } }),
      ];
      const handle = (await fleet.connectClient(contracts)).handle('order', id);
      const [right, wrong] = (await handle.describe())?.version === 1 ? [5, { cents: 5 }] : [{ cents: 5 }, 5];
      await expect(handle.signal('paid', wrong)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
      await handle.signal('paid', right);
    },
  },
  'an added trigger': {
    ...byTopic,
    ...newVersion(
      order(async () => 'right', { signals: {}, triggers: [placed] }),
      paidBy('paid', { version: 2, triggers: [placed, paidAs('paid')] }),
    ),
  },
  'a renamed trigger': {
    ...byTopic,
    ...newVersion(
      paidBy('paid', { triggers: [placed, paidAs('paid')] }),
      paidBy('settled', { version: 2, triggers: [placed, paidAs('settled')] }),
    ),
  },
  'a removed trigger': {
    ...byTopic,
    ...newVersion(
      paidBy('paid', { triggers: [placed, paidAs('paid')] }),
      order(async () => 'right', { version: 2, triggers: [placed] }),
    ),
  },
};

const COURSES = ['rolled out', 'stopped halfway', 'rolled back'] as const;

async function deployWithOrders(change: Change, course: (typeof COURSES)[number], options?: TestFleetOptions) {
  const { before, after, needsNewRelease } = change;
  const { start = (fleet, id, index) => workerFor(fleet, index).start('order', { id, input: {} }) } = change;
  const { pay = (fleet, id, index) => workerFor(fleet, index + 1).signal('order', id, 'paid') } = change;
  const fleet = await startFleet(before, options);
  const orders = ids('order', 12);
  for (const [index, id] of orders.entries()) {
    if (index === 3) await fleet.deploy(after, { workers: 1 });
    await start(fleet, id, index);
    await fleet.settled();
  }
  if (course !== 'stopped halfway') await fleet.deploy(course === 'rolled out' ? after : before);
  for (const [index, id] of orders.entries()) await pay(fleet, id, index);
  await fleet.advanceBy(seconds(15));
  if (course === 'rolled back' && needsNewRelease === true) {
    await fleet.advanceBy(minutes(5));
    expect((await results(fleet)).slice(0, 3)).toEqual(['right', 'right', 'right']);
    await fleet.deploy(after, { workers: 1 });
  }
  expect(await results(fleet)).toEqual(orders.map(() => 'right'));
  expect(fleet.logs.filter(({ message }) => /blocked|dropped|dead-lettered|rejected/.test(message))).toEqual([]);
}

describe.each(Object.entries(CHANGES))('%s', (_name, change) => {
  test.each(COURSES)('gives every order its result when %s', (course) => deployWithOrders(change, course));
});

test.each(COURSES)('a schedule with a new input runs every tick when %s', async (course) => {
  const { before, after } = newVersion(
    order(async () => 'right', { input: z.string() }),
    order(async () => 'right', { version: 2, input: z.array(z.string()) }),
  );
  const fleet = await startFleet(before);
  const set = (input: unknown) =>
    fleet.worker(1).workflows.schedules.set('order', 'minutely', { cron: '* * * * *', input });
  const endMs = fleet.clock.now() + minutes(10.5);
  await set('eu');
  await fleet.deploy(after, { workers: 1, pauseMs: minutes(2) });
  await set(['eu']);
  await fleet.advanceBy(minutes(3.5));
  if (course === 'rolled out') await fleet.deploy(after);
  // The old release sets its schedule at startup, like the new one.
  if (course === 'rolled back') {
    await fleet
      .worker(1)
      .restart(before)
      .then(() => set('eu'));
  }
  await fleet.advanceBy(endMs - fleet.clock.now());
  expect(await results(fleet)).toEqual(Array.from({ length: 10 }, () => 'right'));
});

describe('a patch that a run took without a declaration', () => {
  /** Stores each patch as release 1.9.0 does for a definition without `patches`. */
  function storeWithoutDeclarations() {
    const store = memoryWorkflowStore();
    const write = store.write.bind(store);
    store.write = (key, change) => {
      const entries = change.entries.map((entry) =>
        'declared' in entry && entry.declared === 'current'
          ? createPatchEntry(entry.name, entry.turn!, entry.atMs)
          : entry,
      );
      return write(key, { ...change, entries });
    };
    return store;
  }

  test('stays with the live workers that know it', () =>
    deployWithOrders(
      { before: running(billing(() => 100)), after: running(billing(patchedPrice, current)) },
      'stopped halfway',
      { workflowStore: storeWithoutDeclarations() },
    ));

  test('can be removed once it is listed as retired', async () => {
    const fleet = await startFleet(running(billing(patchedPrice, current)), {
      workflowStore: storeWithoutDeclarations(),
    });
    await fleet.workflows.start('order', { id: 'a', input: {} });
    await fleet.deploy(running(billing(() => 200, { patches: { retired: ['price'] } })));
    await fleet.workflows.signal('order', 'a', 'paid');
    await fleet.advanceBy(seconds(75));
    expect(await results(fleet)).toEqual(['right']);
  });
});

test('a patch that no definition lists blocks a new run until a deploy lists it', async () => {
  const fleet = await startFleet(running(billing(patchedPrice)));
  await fleet.workflows.start('order', { id: 'a', input: {} });
  await fleet.workflows.signal('order', 'a', 'paid');
  await fleet.advanceBy(seconds(15));
  expect(await results(fleet)).toEqual(['blocked']);
  await fleet.deploy(running(billing(patchedPrice, current)));
  await fleet.advanceBy(seconds(15));
  expect(await results(fleet)).toEqual(['right']);
});

test('a run that no worker can execute is reported, and can be terminated', async () => {
  const fleet = await startFleet(running(billing(patchedPrice, current)));
  await fleet.workflows.start('order', { id: 'a', input: {} });
  await fleet.deploy(running(billing(() => 100)));
  await fleet.workflows.signal('order', 'a', 'paid');
  await fleet.advanceBy(minutes(3));
  expect(await fleet.workflows.handle('order', 'a').timeline()).toContain(
    'waits for a worker that knows patch "price"',
  );
  expect(JSON.stringify(stalls(fleet))).toContain('missing-release');
  await fleet.workflows.terminate('order', 'a');
  await fleet.advanceBy(seconds(5));
  expect(await results(fleet)).toEqual(['terminated']);
});

test('an old worker passes a query to a worker that knows the patch', async () => {
  const quoting = (priceOf: (flow: ExtendedFlow) => number, options?: Partial<WorkflowOptions>) =>
    running(
      order((flow) => {
        const price = priceOf(flow);
        flow.query('price', () => price);
        return flow.signal('paid');
      }, options),
    );
  const fleet = await startFleet(quoting(() => 100));
  await fleet.deploy(quoting(patchedPrice, current), { workers: 1 });
  await fleet.worker(1).workflows.start('order', { id: 'a', input: {} });
  await fleet.settled();
  expect(await fleet.worker(2).workflows.query('order', 'a', 'price')).toBe(200);
});

test('adding a forgotten patch finishes the runs of both releases without repeating a step', async () => {
  const steps: string[] = [];
  const release = (checks: (flow: ExtendedFlow) => boolean, options?: Partial<WorkflowOptions>) =>
    running(
      order(async (flow) => {
        for (const name of checks(flow) ? ['check', 'pack'] : ['pack']) {
          await flow.step(name, () => steps.push(`${name} ${flow.id}`));
        }
        await flow.sleep('review', hours(1));
        return 'right';
      }, options),
    );
  const fleet = await startFleet(release(() => false));
  await fleet.workflows.start('order', { id: 'earlier', input: {} });
  await fleet.settled();
  await fleet.deploy(release(() => true));
  await fleet.advanceBy(hours(1));
  await fleet.workflows.start('order', { id: 'later', input: {} });
  await fleet.settled();
  expect(await results(fleet)).toEqual(['blocked', 'running']);
  await fleet.deploy(release((flow) => flow.patched('check'), current));
  await fleet.advanceBy(hours(1));
  expect(await results(fleet)).toEqual(['right', 'right']);
  expect(steps).toEqual(['pack earlier', 'check later', 'pack later']);
});

test('old workers forward the messages of a new trigger even if the first scan of the new worker is slow', async () => {
  const { before, after } = CHANGES['an added trigger']!;
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(before, { workflowStore });
  const due = workflowStore.due.bind(workflowStore);
  workflowStore.due = async (question) => {
    if (question.versions?.some(({ name, version }) => name === 'order' && version === 2) === true) {
      await new Promise<void>((resolve) => fleet.clock.setTimer(seconds(5), resolve));
    }
    return due(question);
  };
  await fleet.deploy(after, { workers: 1, pauseMs: 0 });
  const orders = ids('order', 12);
  for (const type of ['placed', 'paid']) for (const id of orders) await publish(type)(fleet, id);
  await fleet.advanceBy(seconds(30));
  expect(await results(fleet)).toEqual(orders.map(() => 'right'));
});
