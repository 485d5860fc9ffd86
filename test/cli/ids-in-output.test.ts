// An id is text that a user chose. It adds no line to any output, and no log line has a command with it.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { consoleLogger } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { formatCommand } from '../../src/core/base/command-line.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { startDevBroker } from '../support/servers/dev-broker.js';

const signUp = defineWorkflow({
  name: 'sign-up',
  version: 1,
  input: z.null(),
  run: (flow) =>
    flow.step('charge', () => Promise.reject(new Error('503')), {
      redelivery: { maxDeliveries: 1 },
      compensate: () => Promise.resolve(),
    }),
});

async function stuckRun(id: string) {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-ids-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const config = () => ({
    workflows: { store: sqliteWorkflowStore({ path: join(folder, 'db') }), definitions: [signUp] },
  });
  const log: string[] = [];
  const logger = consoleLogger({ level: 'debug', write: (line) => void log.push(line) });
  const { runtime, workflows } = await startApplication({ ...config(), logger }, embedded());
  await workflows!.start(signUp, { id, input: null });
  await expect.poll(async () => (await workflows!.describe(signUp, id))?.status).toBe('stuck');
  await runtime.drain();
  return { config, log };
}

it('the log of a stuck run names `workflows show`, and has the id only in its own field', async () => {
  const { log } = await stuckRun("o'$(touch marker)'brien");

  const lines = log.map((line) =>
    JSON.stringify({ ...(JSON.parse(line) as object), id: undefined, idempotencyKey: undefined }),
  );
  expect(lines.find((line) => line.includes('workflow is stuck'))).toContain('pulsework workflows show');
  expect(lines.filter((line) => line.includes('touch marker'))).toEqual([]);
});

it('an id with a line break adds no line to the output of a command', async () => {
  const id = 'A-1\nFORGED';
  const { config } = await stuckRun(id);
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const run = ['sign-up', id];
  const commands = [
    ['list'],
    ['show', ...run],
    ['show', 'sign-up', `missing ${id}`],
    ['start', ...run, 'null'],
    ['pause', ...run],
    ['unpause', ...run],
    ['delete', ...run],
    ['mark-done', ...run, '0'],
    ['mark-failed', ...run, '0'],
    ['mark-failed-all', 'sign-up', '--all-steps', '--dry-run'],
    ['retry', ...run],
    ['cancel', ...run],
    ['cancel-all', 'sign-up', '--dry-run'],
    ['purge', ...run],
  ];

  for (const args of commands) {
    const { stdout, stderr } = await runCli(['workflows', ...args], { config: config(), env });
    expect(stdout + stderr, args[0]).not.toMatch(/^\s*FORGED/m);
    expect(stdout + stderr, args[0]).toContain('FORGED');
  }
});

it('a printed command has a placeholder for an id that no shell can read from one line', () => {
  expect(formatCommand('workflows show', ['sign-up', 'A\n1'])).toBe(
    'pulsework workflows show sign-up <id with control characters>',
  );
});
