// A signal for a run that has ended is rejected, or becomes a dead letter if its caller cannot be told.
import { minutes, poison, seconds, topic } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const events = topic('pulsework-workflow-order');
const order = define('order', async (flow) => {
  const payment = await flow.signal('paid');
  if (payment === 'declined') await flow.step('fail', () => poison('declined'));
  return payment;
});

async function afterEnd(payment: string) {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const fleet = await testFleet({ workflows: { store, definitions: [order] } }, { workers: 1, workflowStore: store });
  onTestFinished(() => fleet.close());
  const start = () => fleet.workflows.start(order, { id: 'A', input: null });
  const handle = await start();
  await handle.signal('paid', payment, { eventId: 'first' });
  await fleet.advanceBy(seconds(1));
  return { fleet, handle, start };
}

it.each(['card', 'declined'])('signal() rejects after the end of a run that was paid by %s', async (payment) => {
  const { fleet, handle } = await afterEnd(payment);
  const rejection = { code: 'ILLEGAL_STATE', message: expect.stringContaining('"requireRunning: false"') };

  await expect(fleet.workflows.signal(order, 'A', 'paid', 'again')).rejects.toMatchObject(rejection);
  await expect(handle.signal('paid', 'again')).rejects.toMatchObject(rejection);
});

it.each([{ eventId: 'first' }, { requireRunning: false }])(
  'signal() with %j resolves after the end',
  async (options) => {
    const { fleet } = await afterEnd('card');

    await expect(fleet.workflows.signal(order, 'A', 'paid', 'card', options)).resolves.toBeUndefined();
  },
);

describe('during a store outage', () => {
  async function signalDuringOutage(options: object) {
    const ended = await afterEnd('card');
    const reconnect = ended.fleet.isolateDatabase();
    await publishingClient(ended.fleet.broker).signal('order', 'A', 'paid', 'late', options);
    reconnect();
    return ended;
  }

  it.each([
    { options: {}, letters: 1 },
    { options: { eventId: 'first' }, letters: 0 },
    { options: { requireRunning: false }, letters: 0 },
  ])('a late signal with $options makes $letters dead letters', async ({ options, letters }) => {
    const { fleet } = await signalDuringOutage(options);
    await fleet.advanceBy(minutes(5));

    expect(fleet.deadLetters(events)).toHaveLength(letters);
  });

  it('a late answer to a callback is gone, and makes no dead letter', async () => {
    const asking = define('order', async (flow) => (await flow.callback('reply', { timeoutMs: minutes(1) })).token);
    const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
    const fleet = await testFleet(
      { workflows: { store, definitions: [asking] } },
      { workers: 1, workflowStore: store },
    );
    onTestFinished(() => fleet.close());
    const handle = await fleet.workflows.start(asking, { id: 'A', input: null });
    await fleet.advanceBy(seconds(1));
    const token = (await handle.result()) as string;

    const reconnect = fleet.isolateDatabase();
    const outcome = fleet.workflows.resolve(token, 'late');
    await fleet.advanceBy(seconds(1));
    reconnect();
    await fleet.advanceBy(minutes(5));

    expect(await outcome).toBe('gone');
    expect(fleet.deadLetters(events)).toEqual([]);
  });

  it('a late signal reaches the next run under its id only by a redrive', async () => {
    const { fleet, start } = await signalDuringOutage({});
    await fleet.advanceBy(minutes(1));
    await fleet.workflows.delete(order, 'A');
    const next = await start();
    await fleet.advanceBy(minutes(5));
    expect([(await next.describe())?.status, fleet.deadLetters(events).length]).toEqual(['running', 1]);

    await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
    await fleet.advanceBy(seconds(1));

    expect(await next.describe()).toMatchObject({ status: 'completed', result: 'late' });
  });
});

it('a late signal that another service has published becomes a dead letter', async () => {
  const { fleet } = await afterEnd('card');
  await fleet.publish(events, { v: 1, id: 'A', kind: 'signal', name: 'paid', eventId: 'second' }, { key: 'A' });
  await fleet.advanceBy(seconds(1));

  expect(fleet.deadLetters(events)).toMatchObject([{ reason: expect.stringContaining('has ended') }]);
});
