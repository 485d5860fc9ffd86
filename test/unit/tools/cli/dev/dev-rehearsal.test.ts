// What `pulsework dev` says about the local workflow runs before it starts a worker.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { rehearseLocalRuns } from '../../../../../src/tools/cli/dev/dev-rehearsal.js';
import { sqliteWorkflowStore } from '../../../../../src/sqlite.js';
import { runCli } from '../../../../support/fixtures/run-cli.js';
import { define } from '../../../../support/workflow/fleet-tools.js';

async function printedWithStoredRun(name: string | undefined): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-dev-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const store = sqliteWorkflowStore({ path: join(folder, 'workflows.db') });
  if (name !== undefined) {
    await store.open();
    await store.start({ name, id: 'a' }, { version: 1, seed: 's', attributes: {} }, 0);
    await store.close();
  }
  const config = { workflows: { store, definitions: [define('order', (flow) => flow.signal('paid'))] } };
  const { stdout, stderr } = await runCli(['check'], {
    commands: [(program, cli) => void program.command('check').action(() => rehearseLocalRuns(cli, config))],
  });
  return stdout + stderr;
}

it('says nothing about a store that no worker has created yet', async () => {
  expect(await printedWithStoredRun(undefined)).toBe('');
});

it('reports the runs of a removed workflow, without supposing that another application runs them', async () => {
  expect(await printedWithStoredRun('refund')).toMatch(/^(?!.*another application).*"refund"/s);
});
