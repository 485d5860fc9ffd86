// An outcome counts only as the whole result of a step or a compensation. Anywhere else it must not pass for a success.
import { hours, minutes, poison, retry, skip, success, topic } from 'pulsework';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { Update, Workflow, defineWorkflow, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';

type Code = (flow: ExtendedFlow) => unknown;

const START = { id: 'A', input: null };
const RULE = 'but an outcome counts only as the whole result of a step or a compensation';

const order = (check: Code) =>
  defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    updates: { withdraw: { input: z.number() } },
    async run(flow: ExtendedFlow) {
      await check(flow);
      await flow.sleep('pack', minutes(30));
      await flow.step('ship', () => 1);
    },
  });

const inStep =
  (result: () => unknown): Code =>
  (flow) =>
    flow.step('reserve', result);
const inScope =
  (result: () => unknown): Code =>
  (flow) =>
    flow.scope('reserve', async () => result());
const inHandler =
  (result: () => unknown): Code =>
  (flow) =>
    flow.onSignal('stock', result);
const soldOut = () => poison('sold out');

it.each([
  { place: "a step's array", at: inStep, result: () => ['tent', soldOut()], says: `.1 is poison(), ${RULE}` },
  { place: "a step's object", at: inStep, result: () => ({ bike: [skip('none')] }), says: '.bike.0 is skip()' },
  { place: 'a scope', at: inScope, result: soldOut, says: `scope "reserve" returned poison(), ${RULE}` },
  { place: "a scope's map", at: inScope, result: () => new Map([['bike', retry()]]), says: 'returned retry()' },
  { place: 'a signal handler', at: inHandler, result: soldOut, says: 'signal "stock" returned poison()' },
  { place: "a signal handler's array", at: inHandler, result: async () => [soldOut()], says: 'returned poison()' },
])('a failure in $place blocks the run until its correction is deployed', async ({ at, result, says }) => {
  await using test = await testWorkflow(order(at(result)));
  await test.start('order', START);
  await test.signal('order', 'A', 'stock', 0);
  await test.advanceBy(hours(1));

  expect(await test.describe('order', 'A')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining(says) as string },
  });
  expect(test.steps).not.toContain('ship');

  await test.restart([order(at(() => 'reserved'))]);
  expect(await test.ended('order', 'A')).toMatchObject({ status: 'completed' });
});

it.each([
  { form: 'an array', of: (outcome: unknown) => [success(), outcome] },
  { form: 'the result of allSettled', of: (outcome: unknown) => Promise.allSettled([Promise.resolve(outcome)]) },
])('a failure in $form from a compensation blocks the rollback until it is corrected', async ({ of }) => {
  const rental = (outcome: unknown) =>
    order(async (flow) => {
      await flow.step('take deposits', () => 1, { compensate: () => of(outcome) });
      throw flow.failure('closed');
    });
  await using test = await testWorkflow(rental(retry('the bank is busy')));
  await test.start('order', START);

  expect(await test.describe('order', 'A')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining(`contains retry(), ${RULE}`) as string },
  });

  await test.restart([rental(success())]);
  expect(await test.ended('order', 'A')).toMatchObject({ status: 'failed', error: { message: 'closed' } });
});

it("a failure inside the workflow's result blocks the run, and skip() as the whole result does not", async () => {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.boolean(),
    run: async (_, isNested) => (isNested ? { items: [soldOut()] } : skip('nothing to do')),
  });
  await using test = await testWorkflow(job);
  await test.start(job, { id: 'nested', input: true });
  await test.start(job, { id: 'whole', input: false });

  expect(await test.describe(job, 'nested')).toMatchObject({ status: 'blocked' });
  expect(await test.describe(job, 'whole')).toMatchObject({ status: 'completed' });
});

it('data that looks like an outcome passes, and no getter of an unstored result is called', async () => {
  let reads = 0;
  const lookalike = { kind: 'poison', failure: { reason: 'bleach' } };
  const client = {
    self: {},
    get connection() {
      return (reads += 1);
    },
  };
  client.self = client;
  await using test = await testWorkflow(
    order((flow) => flow.all([inStep(() => [lookalike])(flow), inScope(() => client)(flow)])),
  );
  await test.start('order', START);

  expect(await test.ended('order', 'A')).toMatchObject({ status: 'completed' });
  expect(reads).toBe(0);
});

it.each([
  { when: 'at once', validate: (): unknown => soldOut() },
  { when: 'in a promise', validate: async (): Promise<unknown> => soldOut() },
  { when: 'after a step', validate: (flow: ExtendedFlow): unknown => flow.step('count', () => 0).then(soldOut) },
])('a validator that returns a failure $when rejects the update', async ({ validate }) => {
  const account = order((flow) =>
    flow.onUpdate('withdraw', () => flow.step('pay', () => 1), { validate: () => validate(flow) }),
  );
  await using test = await testWorkflow(account);
  await test.start(account, START);

  await expect(test.update(account, 'A', 'withdraw', 500)).rejects.toThrow(
    'its validator returned a failure: sold out',
  );
  expect(await test.ended(account, 'A')).toMatchObject({ status: 'completed' });
  expect(test.steps).not.toContain('pay');
});

it('an update whose handler returns a failure fails', async () => {
  const account = order((flow) => flow.onUpdate('withdraw', soldOut));
  await using test = await testWorkflow(account);
  await test.start(account, START);

  await expect(test.update(account, 'A', 'withdraw', 500)).rejects.toThrow(`poison(), ${RULE}`);
  await test.restart();
  expect(await test.ended(account, 'A')).toMatchObject({ status: 'completed' });
});

it('the compiler refuses a validator that returns a failure, and in JavaScript it rejects the update', async () => {
  const validate = (cents: unknown) => Number(cents) <= 100 || soldOut();
  @Workflow('account', { version: 1, input: z.null(), updates: { borrow: { input: z.number() } } })
  class Account {
    // @ts-expect-error -- an outcome counts only as the whole result of a step
    @Update({ input: z.number(), validate })
    withdraw(cents: number): number {
      return cents;
    }

    async run(flow: ExtendedFlow): Promise<void> {
      // @ts-expect-error -- an outcome counts only as the whole result of a step
      flow.onUpdate('borrow', () => 1, { validate });
      await flow.sleep('open', hours(1));
    }
  }
  await using test = await testWorkflow(Account);
  await test.start(Account, START);

  expect(await test.update('account', 'A', 'withdraw', 100)).toBe(100);
  await expect(test.update('account', 'A', 'withdraw', 500)).rejects.toThrow('sold out');
});

it("a message becomes a dead letter if its trigger's input or payload is a failure", async () => {
  const orders = topic<string>('orders');
  const notes = topic<string>('notes');
  const check = ({ payload }: { readonly payload: string }) =>
    ({ test: skip('a test order'), fraud: poison('a stolen card') })[payload] ?? payload;
  const received: unknown[] = [];
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.unknown(),
    triggers: [
      startOn(orders, { id: ({ payload }) => payload, input: check }),
      signalOn(notes, { signal: 'note', id: () => 'real', payload: check }),
    ],
    run: async (flow, input) => {
      const note = await flow.signal('note');
      await flow.step('ship', () => void received.push(input, note));
    },
  });
  await using kit = await testRuntime(running(job));
  for (const id of ['test', 'fraud', 'real']) await kit.publish(orders, id);
  for (const note of ['fraud', 'fragile']) await kit.publish(notes, note);
  await kit.advanceBy(hours(2));

  expect(received).toEqual(['real', 'fragile']);
  expect(kit.deadLetters(orders).map(({ payload }) => payload)).toEqual(['test', 'fraud']);
  expect(kit.deadLetters(notes).map(({ payload }) => payload)).toEqual(['fraud']);
});
