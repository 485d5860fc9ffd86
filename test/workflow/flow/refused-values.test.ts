// A value that would change on its way stops a run without undoing it, and the run continues after a correction.
import { bytesCodec, defineHandler, minutes, textCodec, topic, type Delivery, type Outcome } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, stepFailure, stepResult, workflowEvents, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';
import { charges, deploy, play, resume, type Code, type TimedRun } from '../../support/workflow/timed-run.js';

const invoices = topic('invoices');
const record = (name: string) => ({ type: 'record', name, fields: [{ name: 'cents', type: 'int' }] });
const entries = topic('invoices', {
  codec: avroCodec({
    type: 'record',
    name: 'Entry',
    fields: [{ name: 'event', type: [record('Credited'), record('Debited')] }],
  }),
});

type Send = (flow: ExtendedFlow) => Promise<unknown>;

function afterCharge(send: Send): Code {
  return async (flow, { note }) => {
    await flow.step('charge', () => note('charge'), { compensate: () => note('refund') });
    await send(flow);
  };
}

it.each<[string, Send, Send]>([
  ['NaN', (flow) => flow.publish(invoices, { cents: NaN }), (flow) => flow.publish(invoices, { cents: 1 })],
  [
    'an error in a publish that is not awaited',
    async (flow) => void flow.publish(invoices, new Error('declined')),
    async (flow) => void flow.publish(invoices, 'declined'),
  ],
  [
    'an Avro record without its name',
    (flow) => flow.publish(entries, { event: { cents: 1 } }),
    (flow) => flow.publish(entries, { event: { $type: 'Debited', cents: 1 } }),
  ],
  [
    'NaN in the request of a remote step',
    (flow) => flow.step('bill', { topic: invoices, input: { cents: NaN } }),
    (flow) => flow.step('bill', { topic: invoices, input: { cents: 1 } }),
  ],
])('%s blocks the run until a deploy corrects it', async (_, mistaken, corrected) => {
  const run = await play(afterCharge(mistaken));
  expect(await run.describeAt(60)).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining('was not sent: message for topic "invoices"') },
  });

  await run.deploy(afterCharge(corrected));

  expect((await run.describeAt(62))?.status).toMatch(/completed|running/);
  expect(run.fleet.published(topic('invoices', { codec: bytesCodec })).length).toBeGreaterThan(0);
  expect(run.notes).toEqual(['charge']);
});

it('a blocked turn sends none of its messages, and sends each once after the correction', async () => {
  const sending = (cents: number): Code =>
    afterCharge((flow) => flow.all([flow.publish(invoices, 1), flow.publish(invoices, cents)]));
  const run = await play(sending(NaN), { 60: deploy(sending(2)) });

  expect(await run.endingAt(62)).toBe('completed in minute 60');
  expect(run.fleet.published(invoices).map(({ payload }) => payload)).toEqual([1, 2]);
});

it('a recorded publish replays although its value would now be rejected', async () => {
  const sending = (cents: number): Code =>
    afterCharge((flow) => flow.publish(invoices, cents).then(() => flow.sleep('wait', minutes(10))));
  const run = await play(sending(1), { 5: deploy(sending(NaN)) });

  expect(await run.endingAt(20)).toBe('completed in minute 10');
});

it('a step whose own publish is rejected holds the run after its last attempt', async () => {
  let cents = NaN;
  const publish = (): Promise<unknown> => run.fleet.worker(1).runtime.publisher(invoices).publish(cents);
  const run: TimedRun = await play(
    afterCharge((flow) =>
      flow.sleep('wait', minutes(1)).then(() =>
        flow.step('bill', async () => {
          await publish();
        }),
      ),
    ),
  );
  expect(await run.endingAt(600)).toBe('stuck');

  cents = 1;
  await resume(run);

  expect(await run.endingAt(601)).toBe('completed in minute 600');
  expect(run.notes).toEqual(['charge']);
});

type Bill = (delivery: Delivery, cents: number, publish: (cents: number) => Promise<unknown>) => Promise<Outcome>;

const reportingFailure =
  (retry: boolean): Bill =>
  (delivery, cents, publish) =>
    publish(cents).then(
      () => stepResult(delivery),
      (error: unknown) => stepFailure(delivery, error as Error, { retry }),
    );

/** Runs a saga whose second step is remote. Its service publishes NaN until `correct` is called. */
async function billRemotely(bill: Bill) {
  const notes: string[] = [];
  let cents = NaN;
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    run: async (flow) => {
      await flow.step('charge', () => void notes.push('charge'), { compensate: () => void notes.push('refund') });
      await flow.step('bill', { topic: charges, input: 'A-1' });
    },
  });
  const billing = defineHandler({
    name: 'bill',
    source: charges,
    subscription: 'billing',
    publishes: [invoices, workflowEvents('order')],
    handle: (delivery): Promise<Outcome> =>
      bill(delivery, cents, (value) => test.runtime.publisher(invoices).publish(value)),
  });
  const test = await testWorkflow(order, { handlers: [billing], logger: problemLog().logger });
  await test.start(order, { id: 'a', input: null });
  const statusLater = async (): Promise<string | undefined> => {
    await test.advanceBy(minutes(600));
    return (await test.describe(order, 'a'))?.status;
  };
  const correct = (): Promise<unknown> => {
    cents = 1;
    return test.workflows.resume(order, 'a');
  };
  return { notes, statusLater, correct, [Symbol.asyncDispose]: () => test[Symbol.asyncDispose]() };
}

it.each<[string, Bill]>([
  ['reports the rejection with stepFailure', reportingFailure(true)],
  ['dead-letters the request', async (delivery, cents) => stepResult(delivery, null, invoices.message(cents))],
])('a remote step holds the run if its service has a rejected publish and %s', async (_, bill) => {
  await using saga = await billRemotely(bill);
  expect(await saga.statusLater()).toBe('stuck');

  await saga.correct();

  expect(await saga.statusLater()).toBe('completed');
  expect(saga.notes).toEqual(['charge']);
});

it('a remote step fails if its service answers a rejected publish with "retry: false"', async () => {
  await using saga = await billRemotely(reportingFailure(false));

  expect(await saga.statusLater()).toBe('failed');
  expect(saga.notes).toEqual(['charge', 'refund']);
});

it('flow.publish keeps the value that a reused instance had at the call', async () => {
  const run = await play((flow) => {
    const link = new URL('https://example.com/');
    return flow.all(
      ['a', 'b'].map((path) => {
        link.pathname = path;
        return flow.publish(invoices, link);
      }),
    );
  });
  await run.at(1);

  expect(run.fleet.published(invoices).map(({ payload }) => payload)).toEqual([
    'https://example.com/a',
    'https://example.com/b',
  ]);
});

it('flow.publish keeps a value of JSON.rawJSON', async () => {
  const run = await play((flow) => flow.publish(invoices, { total: JSON.rawJSON('1.10') }));
  await run.at(1);

  expect(run.fleet.published(topic('invoices', { codec: textCodec }))).toMatchObject([{ payload: '{"total":1.10}' }]);
});

/** Answers the last request on `charges` with a 64-bit id, as a service in another language would. */
async function replyWithId({ fleet, requests }: TimedRun, id: string): Promise<void> {
  const { run, at, attempt } = requests().at(-1)!;
  const payload = { run, at, attempt, value: { id: 'ID', isPaid: true } };
  const event = JSON.stringify({ v: 1, id: 'a', kind: 'step-done', eventId: `reply/${String(attempt)}`, payload });
  await fleet.publish(topic('pulsework-workflow-main', { codec: textCodec }), event.replace('"ID"', id), { key: 'a' });
}

it.each([
  ['no schema', undefined],
  ['a schema with that field', z.object({ id: z.number() })],
])('a remote step with %s holds the run if its reply has a rounded integer', async (_, result) => {
  const run = await play(
    afterCharge((flow) =>
      flow.step(
        'bill',
        { topic: charges, input: 'A-1', result: result as never },
        { redelivery: { maxDeliveries: 1 } },
      ),
    ),
    { 1: (started) => replyWithId(started, '1234567890123456789') },
  );
  expect(await run.describeAt(2)).toMatchObject({
    status: 'stuck',
    error: { message: expect.stringContaining('payload.id is an integer above 2^53') },
  });

  await resume(run);
  await run.at(3);
  await replyWithId(run, '7');

  expect(await run.endingAt(4)).toBe('completed in minute 3');
  expect(run.notes).toEqual(['charge']);
});

it('a remote step accepts a reply whose rounded integer its schema ignores', async () => {
  const result = z.object({ isPaid: z.boolean() });
  const run = await play((flow) => flow.step('bill', { topic: charges, input: 'A-1', result }), {
    1: (started) => replyWithId(started, '1234567890123456789'),
  });

  expect(await run.describeAt(2)).toMatchObject({ status: 'completed', result: { isPaid: true } });
});
