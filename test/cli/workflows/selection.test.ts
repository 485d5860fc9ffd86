// Which stored workflows the commands select, in which order, and what they say if there are too many.
import { memoryWorkflowStore, type WorkflowRecord } from 'pulsework/workflow';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { FIRST_MS, storedRecord } from '../../support/workflow/stored-workflows.js';

const definitions = [define('order', async () => undefined)];
const orders = (count: number) =>
  Array.from({ length: count }, (_, index) => storedRecord('order', index + 1, { attributes: { region: 'eu' } }));
const timeOf = (number: number) => new Date(FIRST_MS + number).toISOString();

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

async function withRecords(records: readonly WorkflowRecord[]) {
  const inner = memoryWorkflowStore();
  await inner.open();
  for (const record of records) await inner.restore({ record, journal: [] });
  const store = storeWith(inner, { name: 'shared', close: async () => undefined });
  return async (line: string) => {
    const result = await runCli(['workflows', ...line.split(' ')], {
      env: { PULSAR_URL: dev.serviceUrl },
      config: { workflows: { store, definitions } },
    });
    return { ...result, ids: result.stdout.match(/w-\d+/g) ?? [] };
  };
}

it.each([
  ['begins with the newest workflow', 'list', ['w-2', 'w-1'], ''],
  ['begins with the oldest workflow on request', 'list --oldest', ['w-1', 'w-2'], ''],
  ['adds no note if the limit leaves nothing out', 'list --limit 2', ['w-2', 'w-1'], ''],
  [
    'says that the limit has left something out',
    'list --limit 1',
    ['w-2'],
    'Showing the first 1; raise --limit to see more.\n',
  ],
])('`list` %s', async (_, line, ids, stderr) => {
  const run = await withRecords(orders(2));

  expect(await run(line)).toMatchObject({ code: 0, ids, stderr });
});

it.each([
  ['its attribute', '--attribute region=eu', true],
  ['another attribute', '--attribute region=us', false],
  ['its start as --since', `--since ${timeOf(1)}`, true],
  ['a later --since', `--since ${timeOf(2)}`, false],
  ['its start as --until', `--until ${timeOf(1)}`, false],
  ['a later --until', `--until ${timeOf(2)}`, true],
])('`list --id` also applies a filter with %s', async (_, filter, isListed) => {
  const run = await withRecords(orders(2));

  expect(await run(`list --id w-1 ${filter}`)).toMatchObject({ code: 0, ids: isListed ? ['w-1'] : [] });
});

it.each([
  ['delete-all order --attribute region=eu', 'completed', 'Deleted'],
  ['cancel-all order', 'running', 'Requested the cancellation of'],
  ['retry-all order', 'failed', 'Retried'],
] as const)('`%s` goes on past 1,000 workflows', async (line, status, past) => {
  const run = await withRecords(orders(1_001).map((record) => ({ ...record, status })));
  const { code, stdout } = await run(`${line} --yes`);

  expect([code, stdout.split('\n').at(-2)]).toEqual([0, `${past} 1,001 workflows.`]);
});

it.each([
  ['a workflow of another service', { name: 'other', id: 'p', run: 1 }, 0],
  ['a workflow that is gone', { name: 'order', id: 'gone', run: 1 }, 0],
  ['an earlier run of an unfinished workflow', { name: 'order', id: 'w-2', run: 1 }, 0],
  ['the current run of an unfinished workflow', { name: 'order', id: 'w-2', run: 2 }, 1],
])('`delete-all` on the child of %s deletes it unless that run may still need it', async (_, parent, code) => {
  const run = await withRecords([
    storedRecord('order', 1, { attributes: { region: 'eu' }, parent: { ...parent, at: 0 } }),
    storedRecord('order', 2, { status: 'running', endedMs: undefined, run: 2 }),
  ]);

  expect(await run('delete-all order --attribute region=eu --yes')).toMatchObject({ code });
  expect((await run('list --id w-1')).ids).toHaveLength(code);
});

it('`list` says so if nothing matches, and prints no table', async () => {
  const run = await withRecords(orders(1));

  expect(await run('list --status failed')).toMatchObject({ code: 0, stdout: '', stderr: 'No workflows found.\n' });
});
