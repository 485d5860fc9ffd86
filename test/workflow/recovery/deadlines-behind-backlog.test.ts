// An overdue run that gives up its slot behind a backlog of events returns late. These runs must keep their slots.
import { minutes, seconds, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ids, startFleet } from '../../stories/support/story.js';

const ORDERS = ids('order', 20);
const RESTART_MS = minutes(2);
const MARGIN_MS = seconds(2);

interface Story {
  readonly run: (flow: ExtendedFlow) => Promise<unknown>;
  readonly workers: number;
  readonly concurrency: number;
  readonly backlogMs: number;
  /** How long an order still takes after the backlog. */
  readonly restMs?: number;
}

const ship = (flow: ExtendedFlow) => flow.sleep('cool off', minutes(1)).then(() => flow.step('ship', () => flow.id));

/** Counts the orders that have completed two seconds after the earliest possible time. */
async function countPunctualOrders({ run, workers, concurrency, backlogMs, restMs = 0 }: Story): Promise<number> {
  const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run });
  const store = memoryWorkflowStore();
  const append = store.append.bind(store);
  store.append = async (key, ...rest) => {
    if (key.id.startsWith('other')) await backlogEnd;
    return append(key, ...rest);
  };
  const release = { workflows: { store, definitions: [order], concurrency }, status: false };
  const fleet: TestFleet = await startFleet(release, { workers: 1, workflowStore: store });
  const backlogEnd = new Promise<void>((resolve) => fleet.clock.setTimer(RESTART_MS + backlogMs, resolve));
  const startMs = fleet.clock.now();
  const advanceTo = (ms: number) => fleet.advanceBy(startMs + ms - fleet.clock.now());
  for (const id of ORDERS) await fleet.workflows.start('order', { id, input: null });
  await advanceTo(seconds(10));
  await fleet.scale(0);
  for (const id of ids('other', 50 * workers)) {
    await fleet.publish(topic('pulsework-workflow-order'), { v: 1, id, kind: 'cancel', eventId: 'c-1' }, { key: id });
  }
  await advanceTo(RESTART_MS);
  await fleet.scale(workers);
  await advanceTo(RESTART_MS + backlogMs + restMs + MARGIN_MS);
  const completed = await fleet.workflows.list({ name: 'order', status: 'completed' });
  return completed.filter(({ id }) => ORDERS.includes(id)).length;
}

it('overdue runs on workers with free slots complete before the timeout of their scope', async () => {
  const backlogMs = seconds(5);
  const options = { timeoutMs: RESTART_MS + backlogMs + MARGIN_MS };
  const run: Story['run'] = (flow) => flow.scope('deliver', () => ship(flow), options);

  expect(await countPunctualOrders({ run, workers: 3, concurrency: 100, backlogMs })).toBe(ORDERS.length);
});

const FULL_WORKER = { workers: 1, concurrency: 2, backlogMs: seconds(21) };
const timeoutMs = RESTART_MS + FULL_WORKER.backlogMs + MARGIN_MS;

it.each<[string, Story['run']]>([
  ['the timeout of their scope', (flow) => flow.scope('deliver', () => ship(flow), { timeoutMs })],
  ['a sleep that they race', (flow) => flow.race({ shipped: ship(flow), late: flow.sleep('give up', timeoutMs) })],
  [
    'the timeout of a signal that they race',
    (flow) => flow.race({ shipped: ship(flow), stopped: flow.signal('stop', { timeoutMs }) }),
  ],
])('overdue runs that fill all slots complete before %s', async (_, run) => {
  expect(await countPunctualOrders({ run, ...FULL_WORKER })).toBe(ORDERS.length);
});

it.each([2, 55])('overdue runs with %i minutes of work left complete before a tight timeout', async (restMinutes) => {
  const restMs = minutes(restMinutes);
  const run: Story['run'] = (flow) =>
    flow.scope('deliver', () => ship(flow).then(() => flow.sleep('travel', restMs)), { timeoutMs: timeoutMs + restMs });

  expect(await countPunctualOrders({ run, restMs, ...FULL_WORKER })).toBe(ORDERS.length);
});

it("overdue children that fill all slots complete before the timeout of their parent's scope", async () => {
  const run: Story['run'] = (flow) =>
    ORDERS.includes(flow.id) ? flow.scope('deliver', () => flow.child('order', null), { timeoutMs }) : ship(flow);

  expect(await countPunctualOrders({ run, ...FULL_WORKER })).toBe(ORDERS.length);
});
