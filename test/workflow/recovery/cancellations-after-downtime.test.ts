// A cancellation that another service published while no worker ran goes before the work that became due meanwhile.
import { fixedBackoff, hours, minutes, seconds, topic, type Plugin } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type WorkflowClient } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { restartBehindBacklog } from '../../campaign/workflow-backlog/restart-behind-backlog.js';
import { ids, running, startFleet } from '../../stories/support/story.js';

interface Story {
  readonly wait?: (flow: ExtendedFlow) => Promise<unknown>;
  readonly whileDown?: (api: WorkflowClient, id: string) => Promise<unknown>;
}

const EVENTS = 'pulsework-workflow-order';
const ORDERS = ids('order', 12);
const CANCELLED = ORDERS.slice(0, 10);
const KEPT = ORDERS.slice(10);
const coolOff = (flow: ExtendedFlow) => flow.sleep('cool off', minutes(10));
const cancelOnTopic = (fleet: TestFleet, id: string) =>
  fleet.publish(topic(EVENTS), { v: 1, id, kind: 'cancel', eventId: 'c-1' }, { key: id });
const delayTopic = (fleet: TestFleet, ms: number) => fleet.broker.inject({ topics: [EVENTS], delay: { times: 1, ms } });

/** The workers have stopped when this returns. */
async function placeOrders({ wait = coolOff }: Story = {}) {
  const shipped: string[] = [];
  const ship = (flow: ExtendedFlow, id: string) => flow.step('ship', () => void shipped.push(id));
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    run: (flow: ExtendedFlow) => wait(flow).then((result) => result === 'shipped' || ship(flow, flow.id)),
  });
  const parcel = defineWorkflow({
    name: 'parcel',
    version: 1,
    input: z.string(),
    run: (flow: ExtendedFlow, id) => coolOff(flow).then(() => ship(flow, id).then(() => 'shipped')),
  });
  const release = { ...running(order, parcel), status: false };
  const fleet = await startFleet(release, { workers: 2 });
  const api = await fleet.connectClient([order]);
  for (const id of ORDERS) await api.start('order', { id, input: null });
  await fleet.advanceBy(seconds(10));
  await fleet.scale(0);
  return { fleet, release, api, shipped };
}

const check = (flow: ExtendedFlow) =>
  flow.step('check', ({ attempt }) => attempt > 1 || Promise.reject(new Error('down')), {
    redelivery: { backoff: fixedBackoff(minutes(10)) },
  });

it.each<[string, Story]>([
  ['a sleep', {}],
  ['the retry of a step', { wait: check }],
  ['the sleep of a child', { wait: (flow) => flow.child('parcel', flow.id) }],
  ['a signal', { wait: (flow) => flow.signal('paid'), whileDown: (api, id) => api.signal('order', id, 'paid') }],
])('a cancellation on the topic goes before %s', async (_, story) => {
  const { fleet, api, shipped } = await placeOrders(story);
  for (const id of CANCELLED) await cancelOnTopic(fleet, id);
  for (const id of ORDERS) await story.whileDown?.(api, id);
  await fleet.advanceBy(minutes(15));
  delayTopic(fleet, seconds(1));

  await fleet.scale(2);
  await fleet.advanceBy(seconds(5));

  expect(shipped.toSorted()).toEqual(KEPT);
  expect(await api.list({ name: 'order', status: 'cancelled' })).toHaveLength(CANCELLED.length);
});

it.each([0, minutes(5)])('a cancellation on the topic goes before a start with a delay of %i ms', async (delayMs) => {
  const { fleet, api, shipped } = await placeOrders({
    wait: async (flow) => {
      if (flow.id.startsWith('order')) await flow.signal('never');
    },
  });
  const late = ids('late', 10);
  const startAt = delayMs === 0 ? undefined : new Date(fleet.clock.now() + delayMs);
  for (const id of late) await api.start('order', { id, input: null, startAt });
  for (const id of late.slice(1)) await cancelOnTopic(fleet, id);
  await fleet.advanceBy(minutes(15));

  await fleet.scale(2);
  await fleet.advanceBy(seconds(5));

  expect(shipped).toEqual(late.slice(0, 1));
});

it('overdue work runs as soon as a worker starts, in a test that does not advance its clock', async () => {
  const { fleet, shipped } = await placeOrders();
  await fleet.advanceBy(minutes(15));

  await fleet.scale(1);
  await fleet.settled();

  expect(shipped.toSorted()).toEqual(ORDERS);
});

it('overdue work waits for a slow topic', async () => {
  const { fleet, shipped } = await placeOrders();
  for (const id of CANCELLED) await cancelOnTopic(fleet, id);
  await fleet.advanceBy(minutes(15));
  delayTopic(fleet, seconds(40));

  await fleet.scale(1);
  await fleet.advanceBy(seconds(45));

  expect(shipped.toSorted()).toEqual(KEPT);
});

it('overdue work behind an import leaves its slots to new runs, and still waits for its cancellations', async () => {
  const { violations, lastShippedAfterMs } = await restartBehindBacklog({
    overdue: 60,
    imported: 400,
    backlogMs: 40e3,
  });

  expect(violations).toEqual([]);
  expect(lastShippedAfterMs).toBeLessThanOrEqual(seconds(11));
});

it('overdue runs complete if a backlog ends just before their timeout', async () => {
  const backlogMs = seconds(50);
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    timeoutMs: hours(1) + backlogMs + seconds(3),
    run: (flow: ExtendedFlow) => coolOff(flow).then(() => flow.step('ship', () => flow.id)),
  });
  const store = memoryWorkflowStore();
  const start = store.start.bind(store);
  let freeMs = 0;
  store.start = async (key, ...rest) => {
    if (key.id.startsWith('imported')) {
      freeMs = Math.max(freeMs, fleet.clock.now()) + 200;
      await new Promise<void>((resolve) => fleet.clock.setTimer(freeMs - fleet.clock.now(), resolve));
    }
    return start(key, ...rest);
  };
  const fleet: TestFleet = await startFleet(
    { workflows: { store, definitions: [order], concurrency: 10 }, status: false },
    { workers: 1, workflowStore: store },
  );
  const api = await fleet.connectClient([order]);
  const overdue = ids('order', 60);
  for (const id of overdue) await api.start('order', { id, input: null });
  await fleet.advanceBy(minutes(1));
  await fleet.scale(0);
  for (const id of ids('imported', backlogMs / 200)) {
    await fleet.publish(topic(EVENTS), { v: 1, id, kind: 'start', input: null }, { key: id });
  }
  await fleet.advanceBy(minutes(59));

  await fleet.scale(1);
  await fleet.advanceBy(backlogMs + seconds(30));

  expect(await api.list({ name: 'order', status: 'completed' })).toHaveLength(overdue.length);
});

it('a cancellation on the topic goes before the step after one that a crash interrupted', async () => {
  let hangs = true;
  const { fleet, shipped } = await placeOrders({
    wait: (flow) => flow.sleep('queue', minutes(1)).then(() => flow.step('pack', () => hangs && new Promise(() => {}))),
  });
  await fleet.scale(1);
  await fleet.advanceBy(minutes(1));
  fleet.worker(1).crash();
  hangs = false;
  for (const id of CANCELLED) await cancelOnTopic(fleet, id);
  await fleet.advanceBy(minutes(15));
  delayTopic(fleet, seconds(1));

  await fleet.worker(1).restart();
  await fleet.advanceBy(seconds(5));

  expect(shipped.toSorted()).toEqual(KEPT);
});

describe('if the broker confirms nothing after the start of a worker', () => {
  const plugins: Plugin[] = [{ name: 'silence', aroundPublish: () => new Promise(() => {}) }];

  it('a timer that was not overdue is punctual', async () => {
    const { fleet, release, shipped } = await placeOrders({ wait: (flow) => flow.sleep('cool off', seconds(15)) });

    await fleet.scale(1, { ...release, plugins });
    await fleet.advanceBy(seconds(5));

    expect(shipped.toSorted()).toEqual(ORDERS);
  });

  it('overdue work waits for ten seconds at most', async () => {
    const { fleet, release, shipped } = await placeOrders();
    await fleet.advanceBy(minutes(15));

    await fleet.scale(1, { ...release, plugins });
    await fleet.advanceBy(seconds(10));

    expect(shipped.toSorted()).toEqual(ORDERS);
  });
});
