// The CLI and the standalone dashboard read and write encrypted workflows through the config.
import { Runtime, consoleLogger } from 'pulsework';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow, memoryWorkflowStore, workflowEvents } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { callApi } from '../../support/dashboard-api.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  signals: { packed: z.string() },
  run: async (flow, input) => `${input} ${await flow.signal('packed')}`,
});

test('the CLI and the dashboard encode and decode workflow payloads with the configured workflowCodec', async ({
  onTestFinished,
}) => {
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  const { serviceUrl } = broker;
  const store = storeWith(memoryWorkflowStore(), { name: 'shared' });
  const workflowCodec = testCodec();
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], logger, workflowCodec });
  onTestFinished(async () => {
    await runtime.close();
  });
  const workflows = { store, definitions: [order] };
  const worker = await Workflows.start({ runtime, ...workflows });
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { workflows, workflowCodec } };
  const output = async (line: string): Promise<string> => (await runCli(line.split(' '), setup)).stdout;
  const stored = async (): Promise<string> => JSON.stringify(await store.read({ name: 'order', id: 'a' }));

  await output('workflows start order a "SECRET-input"');
  await output('workflows signal order a packed "SECRET-signal"');
  expect(await worker.handle(order, 'a').result()).toBe('SECRET-input SECRET-signal');
  expect(await stored()).toContain('completed');
  expect(await stored()).not.toContain('SECRET');
  for (const command of ['show order a', 'export order a', 'list --json']) {
    expect(await output(`workflows ${command}`)).toContain('SECRET-input SECRET-signal');
  }
  const withoutCodec = await runCli(['workflows', 'show', 'order', 'a'], { ...setup, config: { workflows } });
  expect(withoutCodec).toMatchObject({ code: 1, stderr: expect.stringContaining('"workflowCodec"') as unknown });

  const invalid = { v: 1, id: 'a', kind: 'signal', name: 'undeclared', eventId: 'e', payload: 'SECRET-letter' };
  await runtime.publisher(workflowEvents(order)).publish(invalid as never);
  await expect
    .poll(() => output('dead-letters list --handler pulsework-workflow-order --json'))
    .toContain('SECRET-letter');

  const cli = startCli(['dashboard', '--port', '0'], setup);
  onTestFinished(async () => {
    cli.signal();
    await cli.done;
  });
  await expect.poll(() => cli.output.stdout).toContain('Dashboard at');
  const board = { signInUrl: /Dashboard at (\S+)/.exec(cli.output.stdout)?.[1] };
  await expect
    .poll(async () => JSON.stringify((await callApi(board, 'workflows/show?name=order&id=a')).body))
    .toContain('SECRET-input SECRET-signal');
});
