// The timeout of a workflow loses to a signal that was published before it, and to no other.
import { minutes, retryAfter, seconds, topic } from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, resolveOn, signalOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';

const payments = topic('payments', { payload: z.string() });

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  timeoutMs: minutes(30),
  triggers: [signalOn(payments, { signal: 'paid', id: ({ payload }) => payload })],
  async run(flow) {
    await flow.signal('paid');
    await flow.step('ship', () => 'shipped');
  },
});

const OUTAGES: [string, (fleet: TestFleet) => Promise<() => unknown>][] = [
  ['the workers are down', async (fleet) => (await fleet.scale(0), () => fleet.scale(1))],
  ['the store is down', async (fleet) => fleet.isolateDatabase()],
  ['the broker is out of reach', async (fleet) => fleet.isolateBroker()],
];
const ROUTES: [string, (fleet: TestFleet) => Promise<unknown>][] = [
  ['a trigger', (fleet) => fleet.publish(payments, 'a', { key: 'a' })],
  [
    'the event topic',
    (fleet) =>
      fleet.publish(
        'pulsework-workflow-order',
        { v: 1, id: 'a', kind: 'signal', name: 'paid', eventId: 'e' },
        { key: 'a' },
      ),
  ],
];

const startFleet = () => testFleet(running(order), { workers: 1 });
const statusOf = async (fleet: TestFleet) => (await fleet.workflows.describe(order, 'a'))?.status;

describe.each(ROUTES)('a signal through %s', (_, pay) => {
  describe.each(OUTAGES)('while %s', (_outage, begin) => {
    it.each([
      ['before the deadline wins', 10, 'completed'],
      ['after the deadline loses', 40, 'cancelled'],
    ])('%s', async (_when, minute, status) => {
      await using fleet = await startFleet();
      await fleet.workflows.start(order, { id: 'a', input: null });
      await fleet.settled();
      const end = await begin(fleet);
      await fleet.advanceBy(minutes(minute));
      await pay(fleet);
      await fleet.advanceBy(minutes(60 - minute));
      await end();
      await fleet.advanceBy(minutes(10));

      expect(await statusOf(fleet)).toBe(status);
      expect(fleet.deadLetters('pulsework-workflow-order').length + fleet.deadLetters(payments).length).toBe(
        status === 'cancelled' ? 1 : 0,
      );
    });
  });

  it('wins although no worker has run the code before the deadline', async () => {
    await using fleet = await startFleet();
    const client = await fleet.connectClient([order]);
    await fleet.scale(0);
    await client.start(order, { id: 'a', input: null });
    await fleet.advanceBy(minutes(10));
    await pay(fleet);
    await fleet.advanceBy(minutes(50));
    await fleet.scale(1);
    await fleet.advanceBy(minutes(10));

    expect(await statusOf(fleet)).toBe('completed');
  });
});

it('without an outage, the timeout is punctual', async () => {
  await using fleet = await startFleet();
  await fleet.workflows.start(order, { id: 'a', input: null });
  await fleet.advanceBy(minutes(30));

  expect(await statusOf(fleet)).toBe('cancelled');
});

it('the end of the grace period does not wait for the broker', async () => {
  const bounded = defineWorkflow({
    ...{ name: 'order', version: 1, input: z.null(), timeoutMs: minutes(30), graceMs: minutes(1) },
    run: (flow) => flow.signal('paid'),
  });
  await using fleet = await testFleet(running(bounded), { workers: 1 });
  await fleet.workflows.start(bounded, { id: 'a', input: null });
  fleet.isolateBroker();

  await fleet.advanceBy(minutes(31) - seconds(1));
  expect(await statusOf(fleet)).toBe('running');
  await fleet.advanceBy(seconds(1));
  expect(await statusOf(fleet)).toBe('cancelled');
});

async function duringBrokerOutage(run: (flow: ExtendedFlow) => Promise<unknown>, minute: number) {
  const triggers = [resolveOn(payments, { callback: 'paid', key: ({ payload }) => payload })];
  const workflow = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    timeoutMs: minutes(30),
    triggers,
    run,
  });
  await using fleet = await testFleet(running(workflow), { workers: 1 });
  await fleet.workflows.start(workflow, { id: 'a', input: null });
  await fleet.advanceBy(minutes(5));
  const end = fleet.isolateBroker();
  await fleet.advanceBy(minutes(minute - 5));
  await fleet.publish(payments, 'a', { key: 'a' });
  await fleet.advanceBy(minutes(60 - minute));
  end();
  await fleet.advanceBy(minutes(10));
  return await statusOf(fleet);
}

it('a wait for a signal does not let the steps beside it go on after the deadline', async () => {
  let attempts = 0;
  const charge = () => (++attempts === 1 ? retryAfter(minutes(40)) : 'charged');
  const run = (flow: ExtendedFlow) => flow.race({ aborted: flow.signal('abort'), done: flow.step('charge', charge) });

  expect([await duringBrokerOutage(run, 10), attempts]).toEqual(['cancelled', 1]);
});

it.each([
  [10, 'completed'],
  [40, 'cancelled'],
])('a run whose callback is answered in minute %i of a broker outage is %s', async (minute, status) => {
  const run = async (flow: ExtendedFlow) => (await flow.callback('paid', { key: flow.id })).result;

  expect(await duringBrokerOutage(run, minute)).toBe(status);
});
