// What the commands that change workflows ask and say, and that they change nothing without consent.
import { PassThrough } from 'node:stream';
import { seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli, startCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { createRepairShop } from '../../support/workflow/repair-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** The order "open" is running, the order "done" has completed, and the video "v" has failed. */
async function shop() {
  const order = define('order', (flow, input) => (input === 'open' ? flow.signal('paid') : flow.step('pack', () => 1)));
  const definitions = [order, ...createRepairShop().definitions];
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(...definitions), { workers: 1, workflowStore });
  for (const id of ['open', 'done']) {
    await fleet.workflows.start(order, { id, input: id, attributes: { customer: id } });
  }
  await fleet.workflows.start('video', { id: 'v', input: 'render' });
  await fleet.advanceBy(seconds(1));
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions } } };
  const run = (line: string, more?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...more });
  return { fleet, run, setup };
}

it.each([
  ['cancel order open', 'Cancel workflow "order" "open"?'],
  ['delete order done', 'Delete the completed workflow "order" "done"?'],
  ['cancel order open --terminate --children', 'Terminate workflow "order" "open" and its attached children?'],
  ['cancel-all order', 'Cancel 1 workflow?'],
  ['delete-all --attribute customer=done', 'Delete 1 workflow?'],
])('`%s` asks "%s", and changes nothing after a no', async (line, question) => {
  const { fleet, run } = await shop();
  const before = await fleet.workflows.list({});

  const { code, stderr } = await run(line, { tty: true, stdin: 'n\n' });

  expect([code, stderr]).toEqual([1, expect.stringContaining(question)]);
  expect(await fleet.workflows.list({})).toEqual(before);
});

it.each([
  ['cancel-all order --id done', '', 'No workflows to cancel.\n'],
  ['fork-all order --from pack --id open', '', 'No workflows to fork.\n'],
  ['delete-all --attribute customer=nobody', 'Deleted 0 workflows.\n', ''],
])('`%s` selects nothing, and neither asks nor mentions that the type is paused', async (line, stdout, stderr) => {
  const { run } = await shop();
  expect((await run('pause order')).code).toBe(0);

  expect(await run(line)).toMatchObject({ code: 0, stdout, stderr });
});

it.each([
  ['open', true],
  ['done', false],
])('`delete-all` says that it keeps unfinished workflows only if one matches (%s)', async (customer, isMentioned) => {
  const { run } = await shop();

  const { stderr } = await run(`delete-all --attribute customer=${customer} --dry-run`);

  expect(stderr.includes('Only those that have ended are deleted.')).toBe(isMentioned);
});

it('`retry --dry-run` previews the fork of a completed workflow, but not its retry', async () => {
  const { run } = await shop();

  expect(await run('retry order done --fork copy --from pack --dry-run --json')).toMatchObject({
    code: 0,
    stdout: '{"name":"order","id":"done","repeats":"Finished work that may run again (1): step \\"pack\\"."}\n',
  });
  expect(await run('retry order done --dry-run')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('so fork it instead'),
  });
});

it.each(['', ' --dry-run'])('a repeated `retry --fork%s` names the fork, and advises no other id', async (flag) => {
  const { run } = await shop();
  const command = 'retry order done --fork copy --from pack';
  expect((await run(command)).code).toBe(0);

  const { code, stderr } = await run(command + flag);

  expect([code, stderr]).toEqual([
    1,
    expect.stringMatching(/"copy" already exists and is \w+, so nothing was started/),
  ]);
  expect(stderr).not.toContain('another id');
});

it('`show` mentions no further children of a workflow that has none', async () => {
  const { run } = await shop();

  expect((await run('show order done')).stdout).toMatch(/^(?!.*--json has all children).*pack/s);
});

it('`cancel-all --yes` reports how many workflows it has reached', async () => {
  const { run } = await shop();

  expect((await run('cancel-all order --yes')).stdout).toContain('Requested the cancellation of 1 workflow.');
});

it('`retry` stops if the workflow is replaced while the operator reads the warning', async () => {
  const { fleet, setup } = await shop();
  await fleet.workflows.fork('video', 'v', { id: 'copy', from: 'render' });
  const stdin = new PassThrough();
  const command = startCli(['workflows', 'retry', 'video', 'v', '--from', 'render'], { ...setup, tty: true, stdin });
  await expect.poll(() => command.output.stderr).toContain('Retry anyway?');
  await fleet.workflows.handle('video', 'v').delete();
  await fleet.workflows.start('video', { id: 'v', input: 'render' });
  await fleet.advanceBy(seconds(1));

  stdin.end('y\n');

  expect(await command.done).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('was replaced by a new workflow'),
  });
  expect(await fleet.workflows.describe('video', 'v')).toMatchObject({ status: 'failed', run: 1 });
});
