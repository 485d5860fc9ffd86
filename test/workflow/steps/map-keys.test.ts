// A deploy changes the objects of a running `flow.map`.
import { minutes, seconds } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import type { FleetRelease } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type MapOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { define } from '../../support/workflow/fleet-tools.js';

interface Payee {
  readonly id: string;
  readonly currency?: string;
}

interface Code {
  readonly prepare?: (payees: readonly Payee[]) => readonly Payee[];
  readonly key?: MapOptions<unknown, Payee>['key'];
  readonly payee?: z.ZodType<Payee>;
}

const PAYEE = z.object({ id: z.string() });
const WITH_DEFAULT = PAYEE.extend({ currency: z.string().default('EUR') });
const byId = ({ id }: Payee) => id;
const withoutCurrency = ({ currency: _currency, ...earlier }: Payee) => earlier;
const withCurrency = (payees: readonly Payee[]) => payees.map((each) => ({ ...each, currency: 'EUR' }));
const reversedWithCurrency = (payees: readonly Payee[]) => withCurrency(payees).toReversed();

/** Deploys `after` when two of four payees have been paid. */
async function deployHalfway(before: Code, after: Code) {
  const payouts = new Map<string, string>();
  const paying =
    ({ prepare = (payees) => payees, key, payee = PAYEE }: Code): FleetRelease =>
    (process) => {
      const job = defineWorkflow({
        name: 'job',
        version: 1,
        input: z.array(payee),
        run: (flow, payees) =>
          flow.map(
            'pay',
            prepare(payees),
            async ({ id, currency = '' }, { idempotencyKey, signal }) => {
              await process.sleep(minutes(1), signal);
              payouts.set(idempotencyKey, id + currency);
            },
            { concurrency: 1, key },
          ),
      });
      return running(job);
    };
  const fleet = await startFleet(paying(before), { workers: 1 });
  await fleet.workflows.start('job', { id: 'a', input: ['a', 'b', 'c', 'd'].map((id) => ({ id })) });
  await fleet.advanceBy(seconds(125));
  async function deploy(code: Code) {
    await fleet.deploy(paying(code));
    await fleet.advanceBy(minutes(15));
    const { status, error } = (await fleet.workflows.describe('job', 'a'))!;
    return { status, problem: error?.message, paid: [...payouts.values()].join(' ') };
  }
  const { ok } = await fleet.operate(rehearse, paying(after));
  return { isRehearsed: ok, ...(await deploy(after)), deploy };
}

it.each<[string, Code, Code, string]>([
  ['changes and reorders them', {}, { prepare: reversedWithCurrency }, 'no longer has'],
  ['changes them', {}, { prepare: withCurrency }, 'no longer has'],
  ['gives them a default', {}, { payee: WITH_DEFAULT }, 'no longer has'],
  ['changes them, and adds a key that no result has', {}, { prepare: withCurrency, key: byId }, 'no longer has'],
  ['reorders them in spite of their key', { key: byId }, { prepare: reversedWithCurrency, key: byId }, 'another item'],
])('a deploy that %s blocks the run until a rollback', async (_, before, after, problem) => {
  const outcome = await deployHalfway(before, after);

  expect(outcome).toMatchObject({
    isRehearsed: false,
    status: 'blocked',
    problem: expect.stringContaining(problem),
    paid: 'a b',
  });
  expect(await outcome.deploy(before)).toMatchObject({ status: 'completed', paid: 'a b c d' });
});

it.each<[string, Code, Code]>([
  ['the key that they had', { key: byId }, { prepare: withCurrency, key: byId }],
  ['the key that they had, and a default', { key: byId }, { payee: WITH_DEFAULT, key: byId }],
  ['a new key that returns the earlier object', {}, { prepare: withCurrency, key: withoutCurrency }],
  ['such a key, and a default', {}, { payee: WITH_DEFAULT, key: withoutCurrency }],
])('a deploy may change objects with %s', async (_, before, after) => {
  expect(await deployHalfway(before, after)).toMatchObject({ status: 'completed', paid: 'a b cEUR dEUR' });
});

it.each<[string, Code, Code]>([
  ['add', {}, { key: byId }],
  ['remove', { key: byId }, {}],
  ['remove, if it is an array,', { key: ({ id }) => [id, 1] }, {}],
])('a deploy may %s the key of unchanged objects', async (_, before, after) => {
  expect(await deployHalfway(before, after)).toMatchObject({ isRehearsed: true, status: 'completed', paid: 'a b c d' });
});

it.each([
  ['is no function', 'id', '"key" must be a function'],
  ['returns nothing', () => undefined, 'index 0: a key must be a string, a number, an array or a plain object'],
  ['returns a function', () => byId, 'for the item at index 0'],
])('a key that %s blocks the run before its first item', async (_, key, problem) => {
  const paid: unknown[] = [];
  const job = define('job', (flow) => flow.map('pay', [{}], (item) => paid.push(item), { key: key as never }));
  const fleet = await startFleet(running(job), { workers: 1 });
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));

  expect((await fleet.workflows.describe('job', 'a'))?.error?.message).toContain(problem);
  expect(paid).toEqual([]);
});

it.each([
  ['different items blocks the run before its first item', [{ n: 1 }, { n: 2 }], 'blocked', 0],
  ['equal items is allowed', [{ n: 1 }, { n: 1 }], 'completed', 2],
])('one key for %s', async (_, items, status, paidCount) => {
  const paid: unknown[] = [];
  const job = define('job', (flow) => flow.map('pay', items, (item) => paid.push(item), { key: () => 'same' }));
  const fleet = await startFleet(running(job), { workers: 1 });
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));

  expect([(await fleet.workflows.describe('job', 'a'))?.status, paid.length]).toEqual([status, paidCount]);
});

it('an object that finished on release 2.0 may change, as it could then', async () => {
  const store = memoryWorkflowStore();
  const write = store.write.bind(store);
  store.write = (key, { entries, ...rest }) =>
    write(key, { ...rest, entries: entries.map((entry) => ({ ...entry, isItemFixed: undefined })) });
  const withToken = (token: string) =>
    running(define('job', (flow) => flow.map('pay', [{ id: 'a', token }], () => 1).then(() => flow.signal('go'))));
  const fleet = await startFleet(withToken('old'), { workers: 1, workflowStore: store });
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  await fleet.deploy(withToken('new'));
  await fleet.workflows.signal('job', 'a', 'go');
  await fleet.advanceBy(seconds(1));

  expect(await fleet.workflows.describe('job', 'a')).toMatchObject({ status: 'completed' });
});

it.each([
  ['objects', undefined],
  ['keys', ({ file }: { file: string }) => file],
])('a fork keeps the results of %s that contain the id of the workflow', async (_, key) => {
  const job = define('job', async (flow) => {
    const pages = [1, 2].map((page) => ({ file: `${flow.id}/${page}.pdf`, page }));
    const files = await flow.map('render', pages, ({ file }) => file, { key });
    return flow.step('send', () => files);
  });
  const { workflows } = await startFleet(running(job));
  const files = await (await workflows.start('job', { id: '1', input: null })).result();
  for (const [original, id] of [
    ['1', '2'],
    ['2', '2-fork'],
  ] as const) {
    const fork = await workflows.fork('job', original, { id, from: 'send' });
    expect(await fork.result({ timeoutMs: minutes(1) })).toEqual(files);
  }
});

it.each<{ name: string; itemOf: (id: string) => unknown; key?: (item: unknown) => string }>([
  { name: 'an array', itemOf: (id) => [`${id}.pdf`, 1] },
  { name: 'an object', itemOf: (id) => ({ file: `${id}.pdf`, pages: [1, null] }) },
  { name: 'a text twice', itemOf: (id) => `${id}/${id}.pdf` },
  { name: 'its key', itemOf: (id) => ({ file: `${id}.pdf`, open: () => id }), key: (item) => JSON.stringify(item) },
])('a fork keeps the result of an item that has the id of the workflow in $name', async ({ itemOf, key }) => {
  const job = define('job', async (flow) => {
    const renderers = await flow.map('render', [itemOf(flow.id)], () => flow.id, { key });
    return flow.step('send', () => renderers);
  });
  const { workflows } = await startFleet(running(job), { workers: 1 });
  await (await workflows.start('job', { id: 'original', input: null })).result();

  const fork = await workflows.fork('job', 'original', { id: 'copy', from: 'send' });

  expect(await fork.result({ timeoutMs: minutes(1) })).toEqual(['original']);
});
