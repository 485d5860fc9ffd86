// docs/guides/workflows/workflow-versioning.md, "Add an input field": the release is rolled back while its senders have the field.
import { hours, minutes, seconds, topic } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  startOn,
  workflowContract,
  type WorkflowClient,
  type WorkflowOptions,
} from 'pulsework/workflow';
import * as v from 'valibot';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { running, startFleet } from '../support/story.js';

type Schema = WorkflowOptions['input'];
type Send = (client: WorkflowClient, fleet: TestFleet) => Promise<unknown>;

const Amount = z.object({ amount: z.number() });
const WithCurrency = Amount.extend({ currency: z.string().default('EUR') });
const YEN = { amount: 5_000, currency: 'JPY' };
const contractOf = (input: Schema) => workflowContract({ name: 'order', version: 1, input, idReuse: 'after-end' });

async function afterRollback(older: Schema = Amount, newer: Schema = WithCurrency) {
  const charges: unknown[] = [];
  const releaseOf = (input: Schema) =>
    running(
      defineWorkflow({
        name: 'order',
        version: 1,
        input,
        idReuse: 'after-end',
        triggers: [startOn(topic('orders'), { id: () => 'a' })],
        async run(flow, order) {
          await flow.sleep('review', seconds(10));
          await flow.step('charge', () => void charges.push(order));
        },
      }),
      define('basket', (flow) => flow.child(contractOf(newer), YEN, { id: 'a' })),
    );
  const fleet = await startFleet(releaseOf(newer), { workers: 1 });
  const client = await fleet.connectClient([contractOf(newer)]);
  await fleet.deploy(releaseOf(older));
  await fleet.advanceBy(minutes(10));
  async function deployAgain() {
    await fleet.deploy(releaseOf(newer));
    await fleet.advanceBy(minutes(10));
  }
  return { fleet, client, charges, deployAgain, releaseOf };
}

const start = (client: WorkflowClient, input: unknown = YEN) => client.start('order', { id: 'a', input });

test.each<[string, Send]>([
  ['start()', (client) => start(client)],
  ['signalWithStart()', (client) => client.signalWithStart('order', { id: 'a', input: YEN, signal: 'go' })],
  ['a parent', (_, fleet) => fleet.workflows.start('basket', { id: 'b', input: null })],
  [
    'a schedule',
    async (client) => {
      await client.schedules.set('order', 'monthly', { everyMs: hours(720), input: YEN });
      await client.schedules.trigger('order', 'monthly');
    },
  ],
  [
    'a start that replaces a run',
    async (client) => {
      await start(client, { amount: 1 });
      await client.start('order', { id: 'a', input: YEN, ifRunning: 'replace' });
    },
  ],
  [
    'a retry',
    async (client, fleet) => {
      await start(client);
      await client.terminate('order', 'a');
      await fleet.advanceBy(minutes(1));
      await client.retry('order', 'a');
    },
  ],
])('yen from %s wait for the release that knows the currency', async (_, send) => {
  const { fleet, client, charges, deployAgain } = await afterRollback();
  await send(client, fleet);
  await fleet.advanceBy(hours(1));

  expect(charges).toEqual([]);
  expect(await client.list({ name: 'order' })).toMatchObject([
    { status: 'running', waits: [{ name: 'a worker that knows input field "currency"' }] },
  ]);

  await deployAgain();
  expect(charges).toEqual([YEN]);
});

test.each<[string, Schema, Schema, unknown]>([
  ['a strict schema', z.strictObject(Amount.shape), WithCurrency, YEN],
  ['Valibot', v.object({ amount: v.number() }), v.object({ amount: v.number(), currency: v.string() }), YEN],
  ['a list', z.object({ lines: z.array(Amount) }), z.object({ lines: z.array(WithCurrency) }), { lines: [YEN] }],
])('yen also wait with %s', async (_, older, newer, input) => {
  const { fleet, client, charges, deployAgain } = await afterRollback(older, newer);
  await start(client, input);
  await fleet.advanceBy(hours(1));
  expect(charges).toEqual([]);

  await deployAgain();
  expect(charges).toEqual([input]);
});

test('a rehearsal names the field of a run that has not begun', async () => {
  const { fleet, client, releaseOf } = await afterRollback();
  await start(client);
  await fleet.advanceBy(minutes(1));

  expect(JSON.stringify(await fleet.operate(rehearse, releaseOf(Amount)))).toContain('currency');
});

test.each<[string, Send]>([
  ['leaves the currency to its default', (client) => start(client, { amount: 5_000 })],
  ['adds a field that its contract lacks', (client) => start(client, { amount: 5_000, note: 'gift' })],
  ['is a trigger', (_, fleet) => fleet.publish(topic('orders'), YEN)],
])('a run does not wait if its sender %s', async (_, send) => {
  const { fleet, client, charges } = await afterRollback();
  await send(client, fleet);
  await fleet.advanceBy(minutes(1));

  expect(charges).toEqual([{ amount: 5_000 }]);
});

test('a run does not wait for a schema that keeps unknown fields', async () => {
  const { fleet, client, charges } = await afterRollback(z.looseObject(Amount.shape));
  await start(client);
  await fleet.advanceBy(minutes(1));

  expect(charges).toEqual([YEN]);
});

test('a later version may drop a field of the version that the sender had', async () => {
  const run = (_: unknown, input: unknown) => Promise.resolve(input);
  const first = defineWorkflow({ name: 'order', version: 1, input: WithCurrency, run: (flow) => flow.signal('go') });
  const second = defineWorkflow({ name: 'order', version: 2, input: Amount, run });
  const fleet = await startFleet(running(first, second), { workers: 1 });
  const client = await fleet.connectClient([contractOf(WithCurrency)]);
  await start(client);
  await client.terminate('order', 'a');
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.retry('order', 'a', { version: 2 });
  await fleet.advanceBy(minutes(1));

  expect(await client.describe('order', 'a')).toMatchObject({ status: 'completed', result: { amount: 5_000 } });
});

const toCents = (given: unknown) => ({ cents: (given as { amount: number }).amount });

test.each<[string, Schema]>([
  ['a preprocess', z.preprocess(toCents, z.object({ cents: z.number() }))],
  ['a transform of a loose object', z.looseObject({}).transform(toCents)],
])('a run does not wait if %s reads the declared field under another name', async (_, older) => {
  const { fleet, client, charges } = await afterRollback(older, Amount);
  await start(client, { amount: 5 });
  await fleet.advanceBy(minutes(1));

  expect(charges).toEqual([{ cents: 5 }]);
});

test('a run waits although the schema has a random default', async () => {
  let count = 0;
  const { fleet, client, charges } = await afterRollback(Amount.extend({ note: z.number().default(() => ++count) }));
  await start(client);
  await fleet.advanceBy(minutes(1));

  expect(charges).toEqual([]);
});

test('a rehearsal finds a schedule whose runs would wait', async () => {
  const { fleet, client, deployAgain, releaseOf } = await afterRollback();
  await deployAgain();
  await client.schedules.set('order', 'monthly', { everyMs: hours(720), input: YEN });
  await fleet.advanceBy(seconds(10));

  const rehearsal = await fleet.operate(rehearse, releaseOf(Amount));

  expect(rehearsal.ok).toBe(false);
  expect(JSON.stringify(rehearsal.findings)).toContain('drops its input field');
});
