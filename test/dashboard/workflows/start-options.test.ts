// The CLI starts a delayed workflow, and the CLI and the dashboard show its delay.
import { Runtime, hours } from 'pulsework';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { callApi } from '../../support/dashboard-api.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';

const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.number(),
  idReuse: 'after-end',
  run: async (_, n) => n,
});

test('the CLI delays and replaces a workflow, and the dashboard shows the delay', async ({ onTestFinished }) => {
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  const { serviceUrl } = broker;
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [] });
  onTestFinished(async () => {
    await runtime.close();
  });
  const workflows = { store: storeWith(memoryWorkflowStore(), { name: 'shared' }), definitions: [job] };
  const worker = await Workflows.start({ runtime, ...workflows });
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { workflows } };
  const run = (line: string) => runCli(['workflows', ...line.split(' ')], setup);
  const time = '2999-01-01T00:00:00.000Z';

  expect((await run(`start job a 1 --start-at ${time} --run-timeout 1h`)).stdout).toContain(`starts at ${time}`);
  const { createdMs, timeoutMs } = (await worker.describe(job, 'a'))!;
  expect(timeoutMs).toBe(hours(1));
  for (const line of ['list', 'show job a']) {
    expect((await run(line)).stdout).toContain(`waits for its start at ${time}`);
  }
  const cli = startCli(['dashboard', '--port', '0'], setup);
  onTestFinished(async () => {
    cli.signal();
    await cli.done;
  });
  await expect.poll(() => cli.output.stdout).toContain('Dashboard at');
  const board = { signInUrl: /Dashboard at (\S+)/.exec(cli.output.stdout)?.[1] };
  await expect
    .poll(async () => (await callApi(board, 'workflows/timeline?name=job&id=a')).body)
    .toMatchObject({ runStartedMs: createdMs, spans: [{ name: 'delayed start', state: 'waiting' }] });

  expect(await run('start job a 2')).toMatchObject({ code: 1, stderr: expect.stringContaining('already exists') });
  expect(await run('start job a 2 --start-at soon')).toMatchObject({ code: 2 });
  expect(await run('start job a 2 --replace --start-at 50ms --wait')).toMatchObject({ code: 0, stdout: '2\n' });
});
