// docs/guides/workflows/workflow-versioning.md: a release adds a field, a query or an update, and its rollout stands halfway.
import { minutes, seconds, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  resolveOn,
  signalOn,
  startOn,
  workflowContract,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

const ORDERS = ids('order', 6);
const Payment = z.object({ cents: z.number() });
const WithFee = Payment.extend({ fee: z.number().default(0) });
const SENT = { cents: 100, fee: 30 };
const everyone = (value: unknown) => ORDERS.map(() => value);

const tokens = new Map<string, string>();
const byKey = ({ key }: { readonly key?: string | undefined }) => key!;
const payments = (payload: z.ZodType) => topic('payments', { payload });
const publish = (fleet: TestFleet, key: string) => fleet.publish(topic('payments'), SENT, { key });
const start = (fleet: TestFleet, id: string) => fleet.worker(1).workflows.start('job', { id, input: SENT });
const child = (result: z.ZodType, version: number) =>
  defineWorkflow({ name: 'child', version, input: z.null(), result, run: (flow) => flow.signal('paid') });

interface Route {
  readonly options?: (schema: z.ZodType) => Partial<WorkflowOptions>;
  /** Returns what the code has received. */
  readonly run: (flow: ExtendedFlow, input: unknown, schema: z.ZodType, version: number) => unknown;
  readonly calls: readonly ((fleet: TestFleet, id: string) => Promise<unknown>)[];
}

const signalTrigger = {
  options: (schema) => ({
    signals: { paid: schema },
    triggers: [signalOn(payments(schema), { signal: 'paid', id: byKey })],
  }),
  run: (flow) => flow.signal('paid'),
} satisfies Partial<Route>;
const callbackTrigger = {
  options: (schema) => ({ triggers: [resolveOn(payments(schema), { callback: 'paid', key: byKey })] }),
  run: async (flow, _, payload) => (await flow.callback('paid', { key: flow.id, payload })).result,
} satisfies Partial<Route>;

const ROUTES = {
  'an input': { options: (input) => ({ input }), run: (_, input) => input, calls: [start] },
  'the input of a trigger': {
    options: (input) => ({
      input,
      triggers: [startOn(payments(input), { id: byKey, input: ({ payload }) => payload })],
    }),
    run: (_, input) => input,
    calls: [publish],
  },
  'a signal': {
    options: (paid) => ({ signals: { paid } }),
    run: (flow) => flow.signal('paid'),
    calls: [start, (fleet, id) => fleet.worker(3).workflows.signal('job', id, 'paid', SENT)],
  },
  'the signal of a trigger': { ...signalTrigger, calls: [start, publish] },
  'the early signal of a trigger': { ...signalTrigger, calls: [publish, start] },
  'an update': {
    options: (input) => ({ updates: { pay: { input, result: z.unknown() } } }),
    async run(flow) {
      let paid: unknown;
      flow.onUpdate('pay', (payment) => (paid = payment));
      await flow.condition('paid', () => paid !== undefined);
      return paid;
    },
    calls: [start, (fleet, id) => fleet.worker(3).workflows.update('job', id, 'pay', SENT)],
  },
  'an answer by token': {
    async run(flow, _, payload) {
      const { token, result } = await flow.callback('paid', { payload });
      await flow.step('ask', () => void tokens.set(flow.id, token));
      return result;
    },
    calls: [start, (fleet, id) => fleet.worker(3).workflows.resolve(tokens.get(id)!, SENT)],
  },
  'an answer by key': { ...callbackTrigger, calls: [start, publish] },
  'an early answer by key': { ...callbackTrigger, calls: [publish, start] },
  "a child's result": {
    run: (flow, _, schema, version) => flow.child(child(schema, version), null, { id: flow.id }),
    calls: [start, (fleet, id) => fleet.worker(3).workflows.signal('child', id, 'paid', SENT)],
  },
} satisfies Record<string, Route>;

/** Version 1 has the first schema, and version 2 the second. */
const release = ({ options, run }: Route, ...schemas: z.ZodType[]) =>
  running(
    ...schemas.flatMap((schema, index) => [
      child(schema, index + 1),
      defineWorkflow({
        name: 'job',
        version: index + 1,
        input: z.unknown(),
        ...options?.(schema),
        run: async (flow, input) => run(flow as ExtendedFlow, input, schema, index + 1),
      }),
    ]),
  );

async function callAll(fleet: TestFleet, calls: Route['calls']) {
  for (const call of calls) {
    for (const id of ORDERS) await call(fleet, id);
    await fleet.advanceBy(seconds(15));
  }
}

async function halfway(route: Route, ...schemas: z.ZodType[]) {
  const fleet = await startFleet(release(route, Payment));
  await fleet.deploy(release(route, ...schemas), { workers: 1 });
  await callAll(fleet, route.calls);
  return fleet;
}

const results = async (fleet: TestFleet) =>
  (await fleet.workflows.list({ name: 'job' })).map(({ result, status }) => result ?? status);
const droppedFields = ({ logs }: TestFleet) =>
  logs.filter(({ message }) => message.includes('drops a field')).map(({ fields }) => fields['field']);

describe.each<[string, Route]>(Object.entries(ROUTES))('a fee that is added to %s', (name, route) => {
  test('arrives with a new version', async () => {
    const fleet = await halfway(route, Payment, WithFee);
    if (name === 'the input of a trigger') await finishRollout(fleet, release(route, Payment, WithFee));
    expect([await results(fleet), droppedFields(fleet)]).toEqual([everyone(SENT), []]);
  });

  if (name.includes('input')) {
    test('arrives without a new version', async () => {
      const fleet = await halfway(route, WithFee);
      await finishRollout(fleet, release(route, WithFee));
      expect([await results(fleet), droppedFields(fleet)]).toEqual([everyone(SENT), []]);
    });
  } else {
    test('is named once by an old worker without a new version', async () => {
      const fleet = await halfway(route, WithFee);
      expect(await results(fleet)).not.toEqual(everyone(SENT));
      expect([['fee'], ['fee', 'fee']]).toContainEqual(droppedFields(fleet));
    });
  }
});

async function finishRollout(fleet: TestFleet, next: ReturnType<typeof running>) {
  await fleet.deploy(next);
  await fleet.advanceBy(seconds(15));
}

test('an input field that is sent before its rollout is named', async () => {
  const fleet = await startFleet(release(ROUTES['an input'], Payment), { workers: 1 });
  await callAll(fleet, [start]);
  expect(droppedFields(fleet)).toEqual(['fee']);
});

test('the trigger messages that wait for a release are handled after its rollback', async () => {
  const route = ROUTES['the input of a trigger'];
  const fleet = await halfway(route, WithFee);
  expect((await results(fleet)).length).toBeLessThan(ORDERS.length);
  await fleet.deploy(release(route, Payment));
  await fleet.advanceBy(minutes(2));
  expect(await results(fleet)).toMatchObject(everyone({ cents: 100 }));
});

test('the callbacks of an old version keep a field that the new version has removed', async () => {
  const route = ROUTES['an answer by key'];
  const fleet = await startFleet(release(route, WithFee));
  await callAll(fleet, [start]);
  await fleet.deploy(release(route, WithFee, Payment), { workers: 2 });
  await callAll(fleet, [publish]);
  expect(await results(fleet)).toEqual(everyone(SENT));
});

describe('a release adds a query and an update', () => {
  const before = { name: 'job', version: 1, input: z.unknown() };
  const after = {
    ...before,
    queries: { size: z.number() },
    updates: { clear: { input: z.null(), result: z.number() } },
  };
  const cart = (options: typeof before) =>
    running(
      defineWorkflow({
        ...options,
        async run(flow) {
          const items = ['book'];
          if (options === after) {
            flow.query('size', () => items.length);
            flow.onUpdate('clear', () => items.splice(0).length);
          }
          await flow.signal('paid');
          await flow.sleep('packing', seconds(10));
          return items;
        },
      }),
    );

  async function carts() {
    const fleet = await startFleet(cart(before));
    await callAll(fleet, [start]);
    return { fleet, client: await fleet.connectClient([workflowContract(after)]) };
  }

  test('the one new worker answers them, and finishes the updated runs', async () => {
    const { fleet, client } = await carts();
    await fleet.deploy(cart(after), { workers: 1 });
    for (const id of ORDERS) {
      expect(await client.query('job', id, 'size')).toBe(1);
      expect(await client.update('job', id, 'clear', null)).toBe(1);
      expect(await client.query('job', id, 'size')).toBe(0);
      await fleet.worker(3).workflows.signal('job', id, 'paid');
    }
    await fleet.advanceBy(seconds(30));
    expect([await results(fleet), fleet.logs]).toEqual([everyone([]), []]);
    await expect(client.query('job', ORDERS[0]!, 'colour')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  });

  test('without a new worker, an update delays no run and is rejected after 30 minutes', async () => {
    const { fleet, client } = await carts();
    const [paid, open] = ORDERS as [string, string];
    const clear = (id: string) => client.update('job', id, 'clear', null, { updateId: 'once', timeoutMs: seconds(5) });
    for (const id of [paid, open]) await expect(clear(id)).rejects.toMatchObject({ code: 'CALL_TIMED_OUT' });
    await client.signal('job', paid, 'paid');
    await fleet.advanceBy(seconds(20));
    expect((await client.describe('job', paid))?.result).toEqual(['book']);
    await fleet.advanceBy(minutes(31));
    await expect(clear(open)).rejects.toThrow('does not declare it');
  });

  test('an updated run blocks after a rollback', async () => {
    const { fleet, client } = await carts();
    await fleet.deploy(cart(after));
    await client.update('job', ORDERS[0]!, 'clear', null);
    await fleet.deploy(cart(before));
    await client.signal('job', ORDERS[0]!, 'paid');
    await fleet.advanceBy(minutes(1));
    expect((await client.describe('job', ORDERS[0]!))?.status).toBe('blocked');
  });
});
