// `pulsework schedules` on a store without a running worker.
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';

const report = defineWorkflow({ name: 'report', version: 1, input: z.string().nullable(), run: async () => undefined });

function newCli() {
  // The commands reject a store named "memory", which another process could not reach.
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const config = { workflows: { store, definitions: [report] } };
  return (line: string) => runCli(['schedules', ...line.split(' ')], { config });
}

it('the `schedules` command can set, list, pause, trigger, resume and delete a schedule', async () => {
  const run = newCli();
  const set = await run('set report nightly --cron @daily --time-zone Asia/Tokyo --input null --overlap skip --json');
  expect(set.json()).toMatchObject([{ id: 'nightly', input: null, overlap: 'skip', catchUp: 'latest' }]);
  expect((await run('list')).stdout).toMatch(/report +nightly +@daily \(Asia\/Tokyo\) +\S+T15:00:00/);
  expect((await run('pause report nightly')).stdout).toContain('paused');
  const lastWorkflowId = (await run('trigger report nightly')).stdout.trim();
  expect((await run('resume report nightly --json')).json()).toMatchObject([{ paused: false, lastWorkflowId }]);
  expect((await run('delete report nightly')).stderr).toContain('--yes');
  expect((await run('delete report nightly --yes')).code).toBe(0);
  expect((await run('list --json')).json()).toEqual([]);
});

it.each([
  ['show report missing', 'has no schedule "missing"'],
  ['trigger report missing', 'was not found'],
  ['set other s --every 1h', 'registered workflows: report'],
  ['set report s --every 1h --input eu', 'Use JSON'],
  ['set report s --every 1h --input 5', 'does not match the schema'],
])('"schedules %s" is rejected', async (line, message) => {
  const { code, stderr } = await newCli()(line);
  expect(stderr).toContain(message);
  expect(code).not.toBe(0);
});

it('`schedules set` exits with 2 if the input does not match the schema', async () => {
  expect((await newCli()('set report s --every 1h --input 5')).code).toBe(2);
});
