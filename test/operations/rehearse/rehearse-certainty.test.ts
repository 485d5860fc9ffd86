// A rehearsal fails only on evidence of harm. These releases look harmful in a replay, and most of them are safe.
import { days, defineHandler, idempotent, memoryIdempotencyStore, seconds, success, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { fails, passes, startFleet, verdictOf } from './verdicts.js';

const Loan = z.object({ cents: z.number(), isTrusted: z.boolean().optional() });
const Decision = z.object({ answer: z.string() });

interface Facts {
  readonly loan: z.infer<typeof Loan>;
  readonly fee: number;
  readonly decision: z.infer<typeof Decision>;
}

/** The code after the wait. */
type Finish = (flow: ExtendedFlow, facts: Facts) => unknown;

const lending = (finish: Finish, current?: string[]) =>
  running(
    defineWorkflow({
      name: 'loan',
      version: 1,
      input: Loan,
      ...(current && { patches: { current } }),
      async run(flow: ExtendedFlow, loan) {
        const fee = await flow.step('fee', () => 30);
        return finish(flow, { loan, fee, decision: await flow.signal('decided', { payload: Decision }) });
      },
    }),
  );

/** One loan has completed, and one waits. */
async function busyBank(release: FleetRelease) {
  const fleet = await startFleet(release, 1);
  for (const id of ['done', 'open']) await fleet.workflows.start('loan', { id, input: { cents: 500 } });
  await fleet.workflows.signal('loan', 'done', 'decided', { answer: 'yes' });
  await fleet.advanceBy(seconds(2));
  return fleet;
}

const refuse = () => Promise.reject(new Error('refused'));
const centsOf = (fee: unknown) => (fee as { cents: number }).cents;
const paying =
  (status: string | undefined): Finish =>
  async (flow) =>
    (await flow.step('pay', () => status)) === status || refuse();
const screening =
  (status: string): Finish =>
  async (flow, { loan }) =>
    (await flow.step('screen', () => status)) === status || Boolean(loan.isTrusted) || refuse();
const expecting =
  (answer: string): Finish =>
  (_, { decision }) =>
    decision.answer === answer || refuse();

test.each<[string, Finish, Finish]>([
  ['checks the status of a later step that used to return nothing', paying(undefined), paying('paid')],
  ['renames the status of a later step, beside an optional input field', screening('ok'), screening('clear')],
  ['drops an answer that the senders no longer give', expecting('yes'), expecting('approved')],
  ['no longer returns a result', () => 'paid', () => undefined],
])('a release that %s only causes a warning', async (_, before, after) => {
  const fleet = await busyBank(lending(before));
  const verdict = await verdictOf(fleet, lending(after));
  await fleet.deploy(lending(after));
  await fleet.workflows.signal('loan', 'open', 'decided', { answer: 'approved' });
  await fleet.advanceBy(seconds(2));
  expect(await fleet.workflows.describe('loan', 'open')).toMatchObject({ status: 'completed' });
  expect(verdict).toMatchObject(passes(/may later/));
});

test('a new rule that rejects a run with flow.failure only causes a warning', async () => {
  const capped = lending((flow, { loan }) => loan.cents < 100 || Promise.reject(flow.failure('too much')));
  expect(await verdictOf(await busyBank(lending(() => true)), capped)).toMatchObject(passes(/later fail: too much/));
});

test('an unchanged release passes although its code needs what onStart loads', async () => {
  const release = () => {
    let rate: unknown;
    return { ...lending(() => centsOf(rate)), onStart: () => void (rate = { cents: 2 }) };
  };
  expect(await verdictOf(await busyBank(release), release)).toMatchObject(passes(/may later block/));
});

test('an unchanged release passes although it sends NaN in a message that the broker has not kept', async () => {
  const averages = topic('non-persistent://public/default/averages');
  const release = lending((flow) => flow.publish(averages, { mean: Number.NaN }));
  expect(await verdictOf(await busyBank(release), release)).toMatchObject(passes(/may later produce NaN/));
});

test('a patch that the waiting runs would take fails if it cannot read their stored values', async () => {
  const fleet = await busyBank(lending((_, { fee }) => fee));
  const patched = (read: (fee: number) => number) =>
    lending((flow, { fee }) => (flow.patched('double') ? 2 * read(fee) : fee), ['double']);
  expect(await verdictOf(fleet, patched(centsOf))).toMatchObject(fails(/NaN.*"cents".*step "fee"/));
  expect(await verdictOf(fleet, patched(Number))).toMatchObject(passes());
});

test('harm is found in code that clones the result of a later step', async () => {
  const cloning = (read: (fee: number) => number) =>
    lending(async (flow, { fee }) => structuredClone(await flow.step('tax', () => ({ rate: 2 }))).rate * read(fee));
  expect((await verdictOf(await busyBank(cloning(Number)), cloning(centsOf))).text).toMatch(/later produce NaN/);
});

test('a handler does not count as moved because a new one has the same prefix', async () => {
  const handler = (name: string, source: string) =>
    defineHandler({ name, source, subscription: 'bank', handle: () => success() });
  const kept = handler('audit', 'audits');
  const fleet = await startFleet({ handlers: [kept, handler('bank:remind', 'loans')] }, 1);
  await fleet.publish('loans', {});
  expect(await verdictOf(fleet, { handlers: [kept, handler('bank:greet', 'customers')] })).toMatchObject(
    passes(/no handler would consume/),
  );
});

test('an unchanged handler passes although it has skipped a message without an idempotency key', async () => {
  const source = topic<{ id?: string }>('views');
  const store = memoryIdempotencyStore();
  const count = defineHandler({
    ...{ name: 'count', source, subscription: 'count', deadLetter: 'skip', redelivery: { maxDeliveries: 1 } },
    idempotent: idempotent(source, {
      key: ({ payload }) => payload.id as string,
      scope: 'once',
      store,
      ttlMs: days(1),
    }),
    handle: () => success(),
  });
  const fleet = await startFleet({ handlers: [count] }, 1);
  await fleet.publish(source, {});
  await fleet.advanceBy(seconds(2));
  expect(await verdictOf(fleet, { handlers: [count] })).toMatchObject(passes(/warning: "count" would skip 1 recent/));
});
