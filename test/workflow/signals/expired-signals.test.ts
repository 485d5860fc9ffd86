// A signal or cancellation whose workflow does not start within 24 hours becomes a dead letter.
import { days, hours, minutes, topic, type WorkflowCodec } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore, signalOn, defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const events = topic('pulsework-workflow-order');
const payments = topic<{ orderId: string; cents: number }>('payments');
const KEY = { name: 'order', id: 'A' };

const orderAwaiting = (signal: string) =>
  defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    triggers: [signalOn(payments, { signal, id: ({ payload }) => payload.orderId })],
    run: async (flow) => [
      await flow.signal(signal),
      (await flow.signal(signal, { timeoutMs: minutes(1) })) ?? 'no other',
    ],
  });

async function startShop(signal = 'paid', workflowCodec?: WorkflowCodec) {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const release = { workflowCodec, workflows: { store, definitions: [orderAwaiting(signal)] } };
  const fleet = await testFleet(release, { workers: 3, workflowStore: store });
  onTestFinished(() => fleet.close());
  return {
    fleet,
    store,
    release,
    start: () => fleet.workflows.start('order', { id: 'A', input: null }),
    redrive: async () => {
      await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
      await fleet.advanceBy(minutes(5));
    },
  };
}

it.each([
  { name: 'a signal', signal: 'paid', codec: undefined },
  { name: 'a signal whose name has a slash', signal: 'card/paid', codec: undefined },
  { name: 'an encrypted signal', signal: 'paid', codec: testCodec() },
])('$name expires into one dead letter, whose redrive counts as the same event', async ({ signal, codec }) => {
  const { fleet, start, redrive } = await startShop(signal, codec);
  const pay = () => fleet.workflows.signal('order', 'A', signal, 'card 4242', { eventId: 'p/1' });
  await pay();
  await fleet.advanceBy(hours(23));
  expect(fleet.deadLetters(events)).toEqual([]);
  await fleet.advanceBy(hours(3));

  const letters = fleet.deadLetters(events);
  expect(letters).toMatchObject([{ reason: expect.stringContaining('did not start within 24 hours of this signal') }]);
  expect(JSON.stringify(letters).includes('card 4242')).toBe(codec === undefined);
  const handle = await start();
  await redrive();
  await pay();
  await fleet.advanceBy(minutes(5));
  expect(await handle.describe()).toMatchObject({ status: 'completed', result: ['card 4242', 'no other'] });
});

it('a signal whose key was removed becomes a dead letter, which a redrive delivers once the key is back', async () => {
  const { fleet, release, start, redrive } = await startShop('paid', testCodec('k1'));
  await fleet.workflows.signal('order', 'A', 'paid', 'card 4242');
  await fleet.deploy({
    workflowCodec: testCodec('k2'),
    workflows: { ...release.workflows, retentionMs: hours(25) },
  });
  await fleet.advanceBy(hours(27));
  expect(fleet.deadLetters(events)).toMatchObject([{ reason: expect.stringContaining('did not start within') }]);
  const handle = await start();

  await redrive();

  const letters = fleet.deadLetters(events);
  expect(letters.at(-1)?.reason).toMatch(/"workflowCodec" cannot decode.*k1/);
  expect(JSON.stringify(letters)).not.toContain('card 4242');
  expect((await handle.describe())?.status).toBe('running');

  await fleet.deploy({ ...release, workflowCodec: testCodec('k2', 'k1') });
  await redrive();

  expect((await fleet.workflows.describe('order', 'A'))?.result).toEqual(['card 4242', 'no other']);
});

it('a signal that a trigger has sent reaches a run that starts days later only by a redrive', async () => {
  const { fleet, start, redrive } = await startShop();
  await fleet.publish(payments, { orderId: 'A', cents: 500 });
  await fleet.advanceBy(days(2));
  const handle = await start();
  await fleet.advanceBy(hours(1));
  expect((await handle.describe())?.status).toBe('running');

  await redrive();

  expect((await handle.describe())?.result).toEqual([{ orderId: 'A', cents: 500 }, 'no other']);
});

it('the redrive of an expired cancellation cancels the run', async () => {
  const { fleet, start, redrive } = await startShop();
  await fleet.workflows.cancel('order', 'A');
  await fleet.advanceBy(hours(26));
  const handle = await start();

  await redrive();

  expect((await handle.describe())?.status).toBe('cancelled');
});

it('a signal that its run has received becomes no dead letter', async () => {
  const { fleet, start } = await startShop();
  await fleet.workflows.signal('order', 'A', 'paid', 1);
  await start();
  await fleet.advanceBy(hours(26));

  expect(fleet.deadLetters(events)).toEqual([]);
});

it('a service that shares the store leaves an expired signal to the workers of its type', async () => {
  const { fleet, store, release } = await startShop();
  await fleet.workflows.signal('order', 'A', 'paid', 1);
  await fleet.deploy({ workflows: { store, definitions: [define('other', async () => 1)] } }, { workers: 3 });
  await fleet.advanceBy(hours(26));
  const request = { nowMs: fleet.clock.now(), afterSeq: 0, limit: 9 };
  expect(await store.listExpiredSignals(request)).toMatchObject([{ key: KEY }]);

  await fleet.deploy(release);
  await fleet.advanceBy(minutes(5));

  expect(fleet.deadLetters(events)).toHaveLength(1);
  expect(await store.listExpiredSignals(request)).toEqual([]);
});

it('a signal that expires while the broker is down is kept until it is a dead letter', async () => {
  const { fleet } = await startShop();
  await fleet.workflows.signal('order', 'A', 'paid', 1);
  await fleet.advanceBy(hours(24) - minutes(1));
  const reconnect = fleet.isolateBroker();
  await fleet.advanceBy(minutes(70));
  await fleet.scale(0);
  reconnect();
  await fleet.scale(1);
  await fleet.advanceBy(minutes(5));

  expect(fleet.deadLetters(events)).toHaveLength(1);
});
