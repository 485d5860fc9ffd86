// The CLI and the dashboard offer the same workflow actions, for one workflow and in bulk.
import { days, poison } from 'pulsework';
import { wire } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import type { BulkResult } from '../../../src/tools/operations/workflows/bulk-actions.js';
import type { WorkflowSelection } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { openShop, type Shop } from '../../support/workflow/dashboard-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';

async function failOrders({ workflows, reaches }: Shop, regions: Record<string, string>): Promise<void> {
  for (const [id, region] of Object.entries(regions)) {
    await workflows.start('order', { id, input: 'tea', attributes: { region } });
  }
  for (const id of Object.keys(regions)) await reaches('order', id, 'failed');
}

async function select({ board }: Shop, query: string): Promise<WorkflowSelection> {
  return (await callApi<WorkflowSelection>(board, `workflows/selection?${query}`)).body;
}

test('the dashboard starts, forks, exports and deletes a workflow, and deletes a schedule', async (context) => {
  const { board, workflows, reaches } = await openShop(context, { redact: [/secret/] });
  const post = async (path: string, body = {}) =>
    (await callApi(board, path, { name: 'parcel', id: 'a', ...body })).body;
  await workflows.schedules.set('parcel', 'a', { everyMs: days(10_000), input: 'tea' });

  expect(await post('workflows/start', { input: '"secret"', attributes: '{"region":"eu"}' })).toEqual({
    action: 'started',
  });
  await reaches('parcel', 'a', 'completed');
  expect(await post('workflows/start', { input: '"tea"' })).toEqual({
    error: expect.stringContaining('already exists'),
  });
  await post('workflows/fork', { forkId: 'b', from: '' });
  const exported = await callApi<string>(board, 'workflows/export?name=parcel&id=a&download=history');
  await post('workflows/delete');
  await post('schedules/delete');

  expect(JSON.parse(exported.body)).toMatchObject({ record: { input: '[redacted]', attributes: { region: 'eu' } } });
  expect(await workflows.handle('parcel', 'b').result()).toBe('secret');
  expect([await workflows.describe('parcel', 'a'), await workflows.schedules.list()]).toEqual([undefined, []]);
});

test('a bulk retry affects only the previewed workflows, skips one whose status has changed since, and logs the selected and skipped ids', async (context) => {
  const shop = await openShop(context);
  await failOrders(shop, { a: 'eu', b: 'eu', c: 'us' });
  const { workflows } = await select(shop, 'action=retry&attribute.region=eu');
  await failOrders(shop, { late: 'eu' });
  shop.faults.shipping = false;
  await shop.workflows.handle('order', 'b').retry();

  const { body } = await callApi<BulkResult>(shop.board, 'workflows/retry-all', { workflows });

  expect(body).toMatchObject({ completed: 1, skipped: [{ id: 'b', reason: expect.stringContaining('is now') }] });
  await shop.reaches('order', 'a', 'completed');
  expect((await shop.workflows.list({ status: 'failed' })).map(({ id }) => id)).toEqual(['c', 'late']);
  expect(shop.logs.join()).toMatch(/"workflows":\["order\/b","order\/a"\].*"skipped":\["order\/b"\]/);
});

test('a bulk retry selects at most 1,000 workflows, and neither cancelled ones nor children of selected ones', async (context) => {
  const shop = await openShop(context);
  const restore = (record: ReturnType<typeof storedRecord>) => shop.store.restore({ record, journal: [] });
  const parent = storedRecord('order', 0, { status: 'failed' });
  await restore(parent);
  await restore(storedRecord('order', 1, { status: 'cancelled' }));
  await restore(
    storedRecord('parcel', 2, { status: 'failed', parent: { name: 'order', id: parent.id, run: 1, at: 0 } }),
  );

  expect((await select(shop, 'action=retry')).workflows).toMatchObject([{ name: 'order', id: parent.id }]);
  expect((await select(shop, 'action=retry&status=cancelled')).workflows).toHaveLength(1);
  for (let n = 0; n < 1_001; n++) await restore(storedRecord('approval', n, { status: 'failed' }));
  const { workflows, hasMore } = await select(shop, 'action=retry&name=approval');
  expect([new Set(workflows.map(({ id }) => id)).size, hasMore]).toEqual([1_000, true]);
});

test('`workflows retry-all` asks for confirmation, and with --yes, `retry-all` and `cancel-all` change the matching workflows', async (context) => {
  const broker = await startDevBroker();
  context.onTestFinished(() => broker.close());
  const shop = await openShop(context, { transport: wire({ serviceUrl: broker.serviceUrl }) });
  await failOrders(shop, { a: 'eu', b: 'us' });
  await shop.workflows.start('approval', { id: 'waiting', input: 'go' });
  shop.faults.shipping = false;
  const definitions = ['order', 'approval'].map((name) =>
    defineWorkflow({ name, version: 1, input: z.string(), run: async () => 0 }),
  );
  const store = storeWith(shop.store, { name: 'shared', close: async () => undefined });
  const setup = {
    env: { PULSAR_URL: broker.serviceUrl },
    config: { workflows: { store, definitions } },
  };
  const run = (line: string) => runCli(['workflows', ...line.split(' ')], setup);

  expect(await run('retry-all order')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('Retry 2 workflows?'),
  });
  expect((await run('retry-all order --attribute region=eu --yes')).stdout).toMatch(
    /\na +failed +.*no courier tea\nRetried 1 workflow/,
  );
  expect(await run('retry-all order --attribute region=none --yes')).toMatchObject({
    code: 0,
    stdout: '',
    stderr: 'No workflows to retry.\n',
  });
  expect((await run('run-retries approval --yes')).stderr).toBe('No steps are waiting for a retry.\n');
  await run('cancel-all approval --yes');

  await shop.reaches('order', 'a', 'completed');
  await shop.reaches('approval', 'waiting', 'cancelled');
  await shop.reaches('order', 'b', 'failed');
});

test('a bulk retry selects a failed detached child, which the retry of its parent does not run again', async (context) => {
  const base = { version: 1, input: z.string() };
  const mail = defineWorkflow({ ...base, name: 'mail', run: (flow) => flow.step('send', () => poison('down')) });
  const signup = defineWorkflow({
    ...base,
    name: 'signup',
    async run(flow) {
      await flow.startChild(mail, 'welcome', { id: 'detached' });
      await flow.child(mail, 'confirm', { id: 'awaited' });
    },
  });
  const shop = await openShop(context, { definitions: [mail, signup] });
  const selectedIds = async () => (await select(shop, 'action=retry')).workflows.map(({ id }) => id).sort();
  const parent = await shop.workflows.start(signup, { id: 'parent', input: 'tea' });
  await shop.reaches('mail', 'detached', 'failed');
  await shop.reaches('signup', 'parent', 'failed');
  const first = await selectedIds();

  await parent.retry();
  await shop.reaches('signup', 'parent', 'failed');

  expect(await shop.workflows.describe('mail', 'detached')).toMatchObject({ run: 1 });
  expect(await shop.workflows.describe('mail', 'awaited')).toMatchObject({ run: 2 });
  expect(first).toEqual(['detached', 'parent']);
  expect(await selectedIds()).toEqual(first);
});

test('a bulk retry lists and leaves out the failed children of a run that continued as new', async (context) => {
  const base = { version: 1, input: z.string() };
  const mail = defineWorkflow({ ...base, name: 'mail', run: (flow) => flow.step('send', () => poison('down')) });
  const digest = defineWorkflow({
    ...base,
    name: 'digest',
    async run(flow, day): Promise<unknown> {
      if (day === 'tuesday') return flow.child(mail, day, { id: day });
      await flow.startChild(mail, day, { id: day });
      return flow.continueAsNew('tuesday');
    },
  });
  const shop = await openShop(context, { definitions: [mail, digest] });
  const selectedIds = async () => {
    const { workflows, leftOut = [] } = await select(shop, 'action=retry');
    return {
      selected: workflows.map(({ id }) => id),
      leftOut: leftOut.map(({ id, reason }) => `${reason} ${id}`).sort(),
    };
  };
  const parent = await shop.workflows.start(digest, { id: 'parent', input: 'monday' });
  await shop.reaches('mail', 'monday', 'failed');
  await shop.reaches('digest', 'parent', 'failed');
  const first = await selectedIds();

  await parent.retry();
  await shop.reaches('digest', 'parent', 'failed');

  expect(await shop.workflows.describe('mail', 'monday')).toMatchObject({ run: 1 });
  expect(await shop.workflows.describe('mail', 'tuesday')).toMatchObject({ run: 2 });
  // The parent's history no longer shows that "monday" was detached.
  expect(first).toEqual({ selected: ['parent'], leftOut: ['child monday', 'child tuesday'] });
  expect(await selectedIds()).toEqual(first);
});

test.for([
  ['a Buffer', Buffer.from('Bearer abc'), { base64: btoa('[redacted]') }],
  ['an ArrayBuffer', new TextEncoder().encode('Bearer abc').buffer, { base64: btoa('[redacted]') }],
  ['a Map', new Map([['pin', 4711]]), { pin: '[redacted]' }],
  ['a bigint', { pin: 4711n }, { pin: '[redacted]' }],
  ['a history without secrets', 4711n, { $pulsework: 'bigint', value: '4711' }],
] as const)('an export applies the redaction rules to %s', async ([, value, exported], context) => {
  const vault = defineWorkflow({ name: 'vault', version: 1, input: z.string(), run: async () => value });
  const shop = await openShop(context, { definitions: [vault], redact: [/Bearer \S+/g, /"pin":\d+/g] });
  await (await shop.workflows.start(vault, { id: 'a', input: 'tea' })).result();

  const { body } = await callApi<string>(shop.board, 'workflows/export?name=vault&id=a&download=history');

  expect(JSON.parse(body)).toMatchObject({ record: { result: exported } });
});
