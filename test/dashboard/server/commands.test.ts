// `pulsework dashboard`, and the dashboard of the worker that `pulsework dev` starts.
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { dashboard } from 'pulsework/dashboard';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { charge, startCommand } from '../server-kit.js';
import { expectPermissionsOnUnix } from '../../support/platform.js';

const config = { handlers: [charge] };

async function project() {
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-dashboard-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const { serviceUrl, broker } = closedAfterTest(await startDevBroker());
  return { cwd, broker, config, env: { PULSAR_URL: serviceUrl, PULSEWORK_LOG_LEVEL: 'info' } };
}

it('`pulsework dashboard` prints a link, opens no subscription and exits with 0 on a signal', async () => {
  const setup = await project();
  await runCli(['publish', 'orders', '-d', '1'], { env: setup.env });
  const command = await startCommand(['dashboard', '--port', '0', '--read-only'], setup);

  expect((await callApi(command, 'session')).body).toMatchObject({ standalone: true, readOnly: true });
  expect(JSON.stringify((await callApi(command, 'overview')).body)).toContain('"charge"');
  expect((await callApi(command, 'handler/pause', { handler: 'charge' })).status).toBe(403);
  expect(setup.broker.stats('orders').subscriptions.has('billing')).toBe(false);
  expect(await command.stop()).toBe(0);
});

it('`pulsework dashboard` uses the token from the environment and does not print it', async () => {
  const env = { ...(await project()).env, PULSEWORK_DASHBOARD_TOKEN: 'token-from-the-environment' };
  const command = await startCommand(['dashboard', '--port', '0'], { config, env });

  expect((await callApi(command, 'session')).status).toBe(401);
  expect(
    (await callApi({ signInUrl: `${command.signInUrl}#token=token-from-the-environment` }, 'session')).status,
  ).toBe(200);
});

it('`pulsework dashboard --no-token` serves requests without a token, and warns that anyone who can connect has access', async () => {
  const command = await startCommand(['dashboard', '--port', '0', '--no-token'], await project());

  expect((await fetch(`${command.signInUrl}api/session`)).status).toBe(200);
  expect(command.output.stderr).toContain('anyone who can connect');
});

it('`pulsework dashboard` reports an invalid flag as a usage error', async () => {
  expect(await runCli(['dashboard', '--trace-url', 'jaeger'], { config })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('{traceId}'),
  });
});

it('the worker of `pulsework dev` reuses its dashboard token after a restart, and keeps the configured dashboard options', async () => {
  const setup = { ...(await project()), config: { ...config, plugins: [dashboard({ readOnly: true })] } };
  const args = ['run', '--no-health', '--dev-dashboard=0'];
  const file = join(setup.cwd, '.pulsework/dashboard.json');
  const { port, hash } = new URL((await startCommand(args, setup)).signInUrl);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({ port: Number(port) });
  expectPermissionsOnUnix(file, 0o600);

  // The saved port is still in use, so this worker takes another.
  const second = await startCommand(args, setup);

  expect(new URL(second.signInUrl).hash).toBe(hash);
  expect((await callApi(second, 'session')).body).toMatchObject({ standalone: false, readOnly: true });
});

it('`pulsework dashboard` starts while the workflow store cannot be opened, and connects later', async () => {
  const setup = await project();
  const folder = join(setup.cwd, 'data');
  const ship = defineWorkflow({ name: 'ship', version: 1, input: z.unknown(), run: () => Promise.resolve() });
  const workflows = { store: sqliteWorkflowStore({ path: join(folder, 'flows.db') }), definitions: [ship] };
  const command = await startCommand(['dashboard', '--port', '0'], { ...setup, config: { workflows } });
  await expect.poll(() => command.output.stderr).toContain('cannot open the workflow store');

  mkdirSync(folder);

  await expect.poll(async () => (await callApi(command, 'workflows/names')).body).toEqual({ names: ['ship'] });
});
