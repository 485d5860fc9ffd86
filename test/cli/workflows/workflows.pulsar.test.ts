// `pulsework workflows` against a worker on a real broker.
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Runtime, consoleLogger, poison } from 'pulsework';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { replayHistory } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

test('the CLI starts, inspects, answers, retries, cancels and deletes workflows', async ({
  pulsar,
  onTestFinished,
}) => {
  let isOpen = false;
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.number(),
    run: async (flow, cents) => [
      await flow.signal('packed'),
      await flow.step('ship', () => (isOpen ? cents : poison('closed'))),
    ],
  });
  const approval = defineWorkflow({
    name: 'approval',
    version: 1,
    input: z.null(),
    async run(flow) {
      const { token, result } = await flow.callback('decision', { payload: z.string(), timeoutMs: 600_000 });
      flow.query('token', () => token);
      return result;
    },
  });
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-cli-'));
  const options = () => ({
    store: sqliteWorkflowStore({ path: join(dir, 'workflows.db') }),
    definitions: [order, approval],
  });
  const { serviceUrl } = pulsar;
  const namespace = `public/cli-workflows-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), namespace, handlers: [], logger });
  onTestFinished(async () => {
    await runtime.close();
    await pulsar.admin.deleteNamespace(namespace);
    rmSync(dir, { recursive: true });
  });
  const workflows = await Workflows.start({ runtime, ...options() });
  const run = async (line: string, code = 0) => {
    const setup = { config: { namespace, workflows: options() }, env: { PULSAR_URL: serviceUrl }, stdin: '"ann"' };
    const result = await runCli(['workflows', ...line.split(' ')], setup);
    expect(result).toMatchObject({ code });
    return result;
  };

  await run('start order a {', 2);
  await run('start order a 5 --attribute shop=north');
  expect((await run('start order a 5', 1)).stderr).toContain('already exists');
  expect((await run('signal order typo packed', 1)).stderr).toContain('not found');
  await run('signal order a packed -');
  await expect(workflows.handle(order, 'a').result()).rejects.toThrow('closed');
  expect((await run('list --status failed --attribute shop=north')).stdout).toMatch(/order +a +failed.*closed/);
  expect((await run('start order a 5', 1)).stderr).toContain('is failed, so nothing was started');
  isOpen = true;
  expect((await run('retry order a --wait')).stdout).toBe('["ann",5]\n');
  expect((await run('start order a 5', 1)).stderr).toMatch(/is completed, so .*"pulsework workflows show order a"$/m);
  expect((await run('show order a')).stdout).toMatch(/signal "packed" +kept.*input: 5/s);
  await replayHistory(order, (await run('export order a')).json()[0]);
  await run('retry order a --from packed --fork b');
  await run('cancel order b', 2);
  await run('cancel order b --yes');
  await expect(workflows.handle(order, 'b').result()).rejects.toThrow('cancelled');
  await run('delete order a --yes');
  expect((await run('list --json')).json()).toMatchObject([{ id: 'b', status: 'cancelled' }]);

  await run('start approval a null');
  await expect.poll(async () => (await run('show approval a')).stdout, { timeout: 30_000 }).toContain('until');
  const token = String(await workflows.query(approval, 'a', 'token'));
  expect((await run(`resolve ${token} 5`, 2)).stderr).toContain('stays open');
  expect((await run(`resolve ${token}x -`, 1)).stderr).toContain('gone');
  expect((await run(`resolve ${token} -`)).stdout).toContain('accepted');
  expect((await run(`resolve ${token} "bob" --json`)).json()).toEqual([{ outcome: 'repeated' }]);
  expect(await workflows.handle(approval, 'a').result()).toBe('ann');
});
