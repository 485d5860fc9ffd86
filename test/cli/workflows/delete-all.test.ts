// What `pulsework workflows delete-all` and `delete` select, print and exit with.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { sqliteEffects } from 'pulsework/sqlite';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';

const mail = defineWorkflow({ name: 'mail', version: 1, input: z.null(), run: async () => undefined });
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  run: (flow) => flow.child(mail, null, { id: `mail-${flow.id}` }),
});

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** Two orders have completed, each with a child. */
async function shop() {
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(order, mail), { workers: 1, workflowStore });
  for (const id of ['a', 'b']) {
    await (await fleet.workflows.start(order, { id, input: null, attributes: { customer: id } })).result();
  }
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined });
  async function deleteAll(flags: string, definitions = [order, mail]) {
    const result = await runCli(['workflows', 'delete-all', ...flags.split(' ')], {
      env: { PULSAR_URL: dev.serviceUrl },
      config: { workflows: { store, definitions } },
    });
    return { ...result, left: (await fleet.workflows.list({})).map(({ id }) => id).toSorted() };
  }
  return { fleet, deleteAll };
}

const ALL = ['a', 'b', 'mail-a', 'mail-b'];

it.each([
  ['--attribute customer=a --dry-run', /order +a +completed +-\nmail +mail-a +completed +.*order.*a/, ALL],
  ['--attribute customer=a --yes', /Deleted 2/, ['b', 'mail-b']],
  ['--attribute customer=c --yes', /^(?!NAME)/, ALL],
])('`delete-all %s` succeeds', async (flags, stdout, left) => {
  const { deleteAll } = await shop();

  expect(await deleteAll(flags)).toMatchObject({ code: 0, stdout: expect.stringMatching(stdout), left });
});

it.each([
  ['--dry-run', 0, ALL],
  ['--yes', 1, ['b', 'mail-a', 'mail-b']],
])('`delete-all %s` names a child of another service, and exits with %i', async (flag, code, left) => {
  const { deleteAll } = await shop();

  expect(await deleteAll(`--attribute customer=a ${flag}`, [order as never])).toMatchObject({
    code,
    stderr: expect.stringMatching(/The child .*mail-a.* belongs to another service/),
    left,
  });
});

it.each([false, true])(
  "`delete-all` passes over a deleted child, and another workflow with the child's id (%s)",
  async (isReused) => {
    const { fleet, deleteAll } = await shop();
    await fleet.workflows.handle(mail, 'mail-a').delete();
    if (isReused) await (await fleet.workflows.start(mail, { id: 'mail-a', input: null })).result();

    expect(await deleteAll('--attribute customer=a --yes')).toMatchObject({
      code: 0,
      left: isReused ? ['b', 'mail-a', 'mail-b'] : ['b', 'mail-b'],
    });
  },
);

const folder = mkdtempSync(join(tmpdir(), 'pulsework-delete-'));
afterAll(() => rmSync(folder, { recursive: true }));
const effects = sqliteEffects({ path: join(folder, 'app.db'), driver: Database });
await effects.open();
const plan = defineWorkflow({
  name: 'plan',
  version: 1,
  input: z.object({ month: z.number(), books: z.array(z.number()) }),
  async run(flow, { month, books }) {
    await flow.child(mail, null, { id: `mail-${flow.id}-${month}` });
    if (month === 1) await flow.child(mail, null, { id: `friend-${flow.id}`, attributes: { customer: 'friend' } });
    if (books.includes(month)) await flow.step('book', () => 'ann@example.com', { effects });
    if (month < 2) await flow.continueAsNew({ month: month + 1, books });
  },
});

/** Two plans have completed after two runs. `books` has the runs with a transactional step. */
async function plans({ books }: { readonly books: number[] }) {
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(plan, mail), { workers: 1, workflowStore });
  for (const id of ['a', 'b']) {
    await (
      await fleet.workflows.start(plan, { id, input: { month: 1, books }, attributes: { customer: id } })
    ).result();
  }
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined });
  return async (command: string) => {
    const result = await runCli(['workflows', ...command.split(' ')], {
      env: { PULSAR_URL: dev.serviceUrl },
      config: { workflows: { store, definitions: [plan, mail] } },
    });
    return { ...result, left: (await fleet.workflows.list({})).map(({ id }) => id).toSorted() };
  };
}

const OF_OTHER_CUSTOMERS = ['b', 'friend-a', 'friend-b', 'mail-b-1', 'mail-b-2'];

it("`delete-all` deletes the children of earlier runs, but not another customer's", async () => {
  const run = await plans({ books: [] });

  expect(await run('delete-all --attribute customer=a --yes')).toMatchObject({ left: OF_OTHER_CUSTOMERS });
  expect(await run('delete-all --attribute customer=a --yes')).toMatchObject({ code: 0, left: OF_OTHER_CUSTOMERS });
});

it('`delete-all --attribute` exits with 1 if only an earlier run had a transactional step', async () => {
  const run = await plans({ books: [1] });

  expect(await run('delete-all --attribute customer=a --yes')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('The earlier runs of "plan" have no history'),
    left: OF_OTHER_CUSTOMERS,
  });
});

it('`delete-all --until` exits with 0 for workflows that have earlier runs', async () => {
  const run = await plans({ books: [1] });

  expect(await run('delete-all plan --until 2999-01-01T00:00:00Z --yes')).toMatchObject({ code: 0, left: [] });
});

it.each([
  { filter: '--attribute customer=a', code: 1, left: OF_OTHER_CUSTOMERS },
  { filter: 'plan --until 2999-01-01T00:00:00Z', code: 0, left: [] },
])(
  '`delete-all $filter` names the results of transactional steps, and exits with $code',
  async ({ filter, code, left }) => {
    const run = await plans({ books: [1, 2] });

    expect(await run(`delete-all ${filter} --yes`)).toMatchObject({
      code,
      stderr: expect.stringContaining('The results of the transactional steps of "plan" stay in the idempotency table'),
      left,
    });
  },
);

it.each(['--yes', '--dry-run'])('`delete %s` names the children of every run, and keeps them', async (flag) => {
  const run = await plans({ books: [] });
  const children = ['friend-a', 'mail-a-1', 'mail-a-2'];

  const { code, stderr, left } = await run(`delete plan a ${flag}`);

  expect(code).toBe(0);
  expect(stderr.match(/(?<=The child "mail" ")[^"]+/g)?.toSorted()).toEqual(children);
  expect(left).toEqual(expect.arrayContaining(children));
  expect(left.includes('a')).toBe(flag === '--dry-run');
});
