// Memory stores that a test creates without a clock, as the guides show, run on the virtual clock of every kit.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  defineHandler,
  effects,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  success,
  systemClock,
  topic,
} from '../../src/index.js';
import {
  FakeClock,
  checkSaga,
  memoryOutbox,
  testFleet,
  testRuntime,
  testWorkflow,
  workflowCrashes,
  type CrashScenario,
  type MemoryOutbox,
} from '../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore } from '../../src/workflow.js';

type Application = Pick<CrashScenario, 'definitions' | 'handlers'>;

const START_MS = new FakeClock().now();
const DURATION_MS = hours(3);
const orders = topic<string>('orders');
const receipts = topic<string>('receipts');

function configOf({ definitions, handlers = [] }: Application) {
  return { handlers, workflows: { store: memoryWorkflowStore(), definitions } };
}

function scenarioOf(application: Application): CrashScenario {
  return { ...application, events: [{ afterMs: 0, workflow: 'order', id: 'A-1', start: null }], lastsMs: DURATION_MS };
}

/** Each function runs the workflow `order` once, without a fault, and closes its kit. */
const KITS: Record<string, (application: Application) => Promise<unknown>> = {
  async testRuntime(application) {
    await using kit = await testRuntime(configOf(application));
    await kit.workflows.start('order', { id: 'A-1', input: null });
    await kit.advanceBy(DURATION_MS);
  },
  async testFleet(application) {
    await using fleet = await testFleet(configOf(application));
    await fleet.workflows.start('order', { id: 'A-1', input: null });
    await fleet.advanceBy(DURATION_MS);
  },
  async testWorkflow({ definitions, handlers }) {
    await using test = await testWorkflow(definitions, { handlers });
    await test.start('order', { id: 'A-1', input: null });
    await test.advanceBy(DURATION_MS);
  },
  workflowCrashes: (application) => Array.fromAsync(workflowCrashes(() => scenarioOf(application), { faults: [] })),
  checkSaga: (application) =>
    checkSaga(() => ({ ...scenarioOf(application), check: () => true }), { only: 'no fault' }),
};

/** Publishes the same order at once, after 59 minutes and after 61 minutes. */
const repeatingOrder = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  publishes: [orders],
  async run(flow) {
    await flow.step('quote', () => 4_000, { compensate: 'unnecessary' });
    await flow.publish(orders, 'A-1');
    await flow.sleep('within the hour', minutes(59));
    await flow.publish(orders, 'A-1');
    await flow.sleep('after the hour', minutes(2));
    await flow.publish(orders, 'A-1');
  },
});

/** As a test wraps a store to delay or fail its calls. */
function withAsyncCalls<S extends object>(store: S): S {
  return new Proxy(store, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'function' ? async (...args: unknown[]) => value.apply(target, args) as unknown : value;
    },
  });
}

const ONCE_AN_HOUR = { key: ({ payload }: { payload: string }) => payload, scope: 'orders', ttlMs: hours(1) };
const PROTECTIONS = {
  effects: () => ({ effects: effects(orders, { ...ONCE_AN_HOUR, store: memoryOutbox().effects() }) }),
  'effects behind a proxy': () => ({
    effects: effects(orders, { ...ONCE_AN_HOUR, store: withAsyncCalls(memoryOutbox().effects()) }),
  }),
  idempotent: () => ({ idempotent: idempotent(orders, { ...ONCE_AN_HOUR, store: memoryIdempotencyStore() }) }),
};

function addReceipt(outbox: MemoryOutbox, deliverAfterMs?: number): void {
  const tx = outbox.begin();
  outbox.add(tx, receipts.message('A-1', { deliverAfterMs }));
  tx.commit();
}

/** A workflow whose transactional step adds a receipt after an hour. */
function bookingInto(outbox: MemoryOutbox): Application {
  const store = outbox.effects();
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.sleep('wait', hours(1));
      await flow.step('book', ({ tx }) => outbox.add(tx, receipts.message('A-1')), {
        effects: store,
        compensate: 'unnecessary',
      });
    },
  });
  return { definitions: [order] };
}

describe.each(Object.entries(KITS))('%s', (_, play) => {
  it.each(Object.entries(PROTECTIONS))('a record of %s expires in virtual time', async (_name, protect) => {
    const handledAtMinutes: number[] = [];
    const billing = defineHandler({
      name: 'billing',
      source: orders,
      subscription: 'billing',
      ...protect(),
      handle: ({ publishTimeMs }) => {
        handledAtMinutes.push(Math.floor((publishTimeMs - START_MS) / minutes(1)));
        return success();
      },
    });

    await play({ definitions: [repeatingOrder], handlers: [billing] });

    expect(handledAtMinutes).toEqual([0, 61]);
  });

  it('the outbox of a transactional step dates its messages in virtual time', async () => {
    const outbox = memoryOutbox();

    await play(bookingInto(outbox));

    expect((await outbox.store.summary()).oldestMs).toBe(START_MS + hours(1));
  });

  it('an outbox returns to the system clock when the kit has closed', async () => {
    const outbox = memoryOutbox();
    await play(bookingInto(outbox));
    const { store } = outbox;
    const booked = store.claim({ limit: 1, maxBytes: Infinity, exceptTopics: [], nowMs: START_MS });
    store.delete(booked.map(({ id }) => id));
    const beforeMs = systemClock.now();

    addReceipt(outbox);

    expect((await store.summary()).oldestMs).toBeGreaterThanOrEqual(beforeMs);
  });

  it('an outbox keeps the clock that the test gave it', async () => {
    const outbox = memoryOutbox({ clock: new FakeClock(1_000) });

    await play(bookingInto(outbox));

    expect((await outbox.store.summary()).oldestMs).toBe(1_000);
  });
});

describe.each(Object.entries({ testRuntime, testFleet }))('the outbox of a config in %s', (_, startKit) => {
  const mailer = defineHandler({ name: 'mailer', source: receipts, subscription: 'mail', handle: () => success() });

  it('delays a message in virtual time, also in a second test', async () => {
    const outbox = memoryOutbox();
    for (const idleMs of [hours(5), 0]) {
      await using kit = await startKit({ handlers: [mailer], outbox });
      await kit.advanceBy(idleMs);

      addReceipt(outbox, hours(1));

      await kit.advanceBy(minutes(59));
      expect(kit.outcomes()).toHaveLength(0);
      await kit.advanceBy(minutes(2));
      expect(kit.outcomes()).toHaveLength(1);
    }
  });

  it('limits the wait for a locked key in virtual time', async () => {
    const outbox = memoryOutbox();
    const store = outbox.effects();
    await using kit = await startKit({ outbox });
    const times = { ttlMs: hours(1), waitMs: minutes(10) };
    await store.begin('A-1', times);
    const answers: string[] = [];

    void store.begin('A-1', times).then(({ kind }) => answers.push(kind));

    await kit.advanceBy(minutes(10) - seconds(1));
    expect(answers).toEqual([]);
    await kit.advanceBy(seconds(1));
    expect(answers).toEqual(['busy']);
  });
});
