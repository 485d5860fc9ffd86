// Selecting, counting and deleting workflows from the command line.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';

const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.enum(['complete', 'fail', 'wait']),
  async run(flow, plan) {
    if (plan === 'fail') throw new Error('declined');
    if (plan === 'wait') await flow.signal('never');
  },
});

/** Three old workflows and two new ones, in a store that has no worker any more. */
async function open() {
  const clock = new FakeClock(Date.parse('2025-01-10'));
  const store = storeWith(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const runtime = await Runtime.start({ transport: embedded({ clock }), clock, handlers: [] });
  const workflows = await Workflows.start({ runtime, store, definitions: [job] });
  const start = async (id: string, input: 'complete' | 'fail' | 'wait') => {
    await workflows.start(job, { id, input, attributes: { customer: id.endsWith('done') ? '1' : '2' } });
    await clock.advanceBy(1_000);
  };
  await start('old-done', 'complete');
  await start('old-failed', 'fail');
  await start('old-waiting', 'wait');
  await clock.advanceBy(60_000);
  const between = new Date(clock.now()).toISOString();
  await start('new-done', 'complete');
  await start('new-failed', 'fail');
  await runtime.close();
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions: [job] } } };
  const run = (line: string) => runCli(['workflows', ...line.replace('BETWEEN', between).split(' ')], setup);
  const ids = async () => (await store.list({ name: 'job', limit: 9 })).map(({ id }) => id);
  return { run, ids, store };
}

it.each([
  ['deletes the ended workflows before a time', 'job --until BETWEEN', 0, ['old-done', 'old-failed']],
  ['selects by status', '--until BETWEEN --status completed', 0, ['old-done']],
  ['selects by id', '--until BETWEEN --id old-failed', 0, ['old-failed']],
  ['selects by attribute and time', '--attribute customer=1 --since BETWEEN', 0, ['new-done']],
  [
    'exits with 1 if the attribute also selects an unfinished workflow',
    '--attribute customer=2',
    1,
    ['old-failed', 'new-failed'],
  ],
  [
    'exits with 1 if the attribute and time also select an unfinished workflow',
    '--attribute customer=2 --until BETWEEN',
    1,
    ['old-failed'],
  ],
  ['deletes nothing in a dry run', 'job --until BETWEEN --dry-run', 0, []],
  ['rejects a selection by name alone', 'job', 2, []],
  ['rejects a selection without an end time or attribute', 'job --status completed --since 2020-01-01', 2, []],
  ['rejects an unfinished status', 'job --until BETWEEN --status running', 2, []],
  ['rejects two end times', 'job --until BETWEEN --until 1s', 2, []],
])('`delete-all` %s', async (_, line, code, deleted) => {
  const { run, ids } = await open();
  const before = await ids();

  expect(await run(`delete-all ${line} --yes`)).toMatchObject({ code });
  expect(await ids()).toEqual(before.filter((id) => !deleted.includes(id)));
});

it('`list` selects by id, and counts all matches whatever its limit', async () => {
  const { run, store } = await open();
  for (let index = 0; index < 400; index++) {
    await store.start({ name: 'other', id: `o-${index}` }, { version: 1, seed: 's', attributes: {} }, 0);
  }
  const output = async (line: string) => (await run(`list ${line}`)).stdout.trim();

  expect(await output('--count --limit 1')).toBe('405');
  expect(await output('other --count')).toBe('400');
  expect(await output('job --count --status completed --status failed --until BETWEEN --json')).toBe('{"count":1}');
  expect(await output('job --count --id old-done --status failed')).toBe('0');
  expect((await run('list --id old-done --json')).json()).toMatchObject([{ id: 'old-done' }]);
  expect(await run('list other --id o-7')).toMatchObject({ code: 1, stderr: expect.stringContaining('no definition') });
  expect(await run('list jbo --count')).toMatchObject({ code: 1, stdout: '' });
});

it('a dry run of `cancel` or `delete` checks the workflow and changes nothing', async () => {
  const { run, ids, store } = await open();
  const preview = async (line: string) => {
    const { code, stdout, stderr } = await run(`${line} --dry-run`);
    return `${code} ${stdout}${stderr}`;
  };

  expect(await preview('cancel job old-waiting')).toMatch(/^0 Would cancel the running workflow/);
  expect(await preview('cancel job old-waiting --terminate')).toMatch(/^0 Would terminate the running workflow/);
  expect(await preview('cancel job old-done')).toMatch(/^1 .*has already ended/);
  expect(await preview('delete job old-done')).toMatch(/^0 Would delete the completed workflow/);
  expect(await preview('delete job old-waiting')).toMatch(/^1 .*is running/);
  expect(await preview('delete job missing')).toMatch(/^1 .*missing/);
  expect(await ids()).toHaveLength(5);
  expect(await store.read({ name: 'job', id: 'old-waiting' })).toMatchObject({ inbox: [] });
});

it('`list` rejects a second --id, instead of ignoring the first', async () => {
  const { run } = await open();

  expect(await run('list job --id old-done --id new-done')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--id is given more than once'),
  });
});
