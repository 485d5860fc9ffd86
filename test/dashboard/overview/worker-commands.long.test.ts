// The commands and routes for all workers, on the broker of `pulsework dev`.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerDefinition,
} from 'pulsework';
import { provisionCommands, startApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { Session } from '../../../src/tools/dashboard/routes/session.js';
import type { Overview, WorkerList } from '../../../src/tools/operations/monitor/types.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { charge, startCommand } from '../server-kit.js';
import { switchableBroker } from '../switchable-broker.js';

const WAIT = { timeout: 60_000 };
const logger = consoleLogger({ level: 'silent' });

async function application(handler: HandlerDefinition) {
  const broker = await switchableBroker();
  await broker.start();
  const { serviceUrl } = broker;
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { handlers: [handler], status: true, logger } };
  return {
    broker,
    setup,
    run: (...args: string[]) => runCli(args, setup),
    worker: async (version = '1.0.0') =>
      closedAfterTest(await Runtime.start({ ...setup.config, transport: wire({ serviceUrl }), status: { version } })),
  };
}

it('`pulsework pause` and `resume` name the workers that confirmed, and `status` shows the pause', async () => {
  const { setup, run, worker } = await application(charge);
  const workers = [await worker('1.0.0'), await worker('1.1.0')];
  await expect.poll(async () => (await run('status')).stdout, WAIT).toMatch(/charge +running +2/);

  const paused = await run('pause', 'charge', '--reason', 'gateway incident');
  expect(paused).toMatchObject({ code: 0, stderr: expect.stringMatching(/consumers were not checked.*ADMIN_URL/) });
  expect(paused.stdout).toMatch(/^Paused charge\. 2 of 2 workers confirmed\.\n( +confirmed +\S+\n){2}$/);
  expect(workers.map((each) => each.health()[0]?.state)).toEqual(['paused', 'paused']);
  const withoutConfig = await runCli(['status', '--strict'], { env: setup.env });
  expect(withoutConfig.code).toBe(1);
  expect(withoutConfig.stdout).toMatch(/running +1\.1\.0[^]*paused at \d{4}-\S+Z: gateway incident/);

  expect((await run('resume', 'charge', '--json')).json()).toMatchObject([{ confirmed: { length: 2 } }]);
  expect((await run('status', '--strict')).code).toBe(0);
  expect((await run('resume', 'charge')).stderr).toContain('charge was not paused');
});

it('`pulsework pause` acts on the deployment of its config, and refuses to guess without one', async () => {
  const { setup, run, worker } = await application(charge);
  const handlers = [
    defineHandler({ name: 'charge', source: 'live', subscription: 'billing', handle: () => success() }),
  ];
  const transport = wire({ serviceUrl: setup.env.PULSAR_URL });
  const runtimes = [await worker(), closedAfterTest(await Runtime.start({ ...setup.config, handlers, transport }))];
  await expect
    .poll(async () => (await run('status')).stdout, WAIT)
    .toMatch(/charge \(\S+orders\) +running +1[^]*charge \(\S+live\) +running +1/);

  expect(await runCli(['pause', 'charge'], { env: setup.env })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('several deployments'),
  });
  expect(await run('pause', 'charge')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/does not apply to the charge that reads \S+live/),
  });
  expect(runtimes.map((each) => each.health()[0]?.state)).toEqual(['paused', 'running']);
});

const renamedCharge = defineHandler({
  name: 'charge',
  source: 'orders',
  subscription: 'renamed',
  handle: () => success(),
});

it('`pulsework pause` and `resume` pass over the pause of a subscription that a deploy has renamed', async () => {
  const { setup, run, worker } = await application(renamedCharge);
  const formerSetup = { ...setup, config: { ...setup.config, handlers: [charge] } };
  expect((await runCli(['pause', 'charge'], formerSetup)).code).toBe(0);
  const runtime = await worker();
  await expect.poll(async () => (await run('status')).stdout, WAIT).toMatch(/charge.* running +1/);

  expect(await run('pause', 'charge')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('does not apply to the charge with the subscription "billing"'),
  });
  expect(runtime.health()[0]?.state).toBe('paused');
  expect((await run('resume', 'charge')).code).toBe(0);
  expect(runtime.health()[0]?.state).toBe('running');
});

it("`pulsework pause` needs --subscription while a worker runs the handler under another name than the config's", async () => {
  const { setup, run, worker } = await application(renamedCharge);
  const formerSetup = { ...setup, config: { ...setup.config, handlers: [charge] } };
  const runtime = await worker();
  await expect.poll(async () => (await run('status')).stdout, WAIT).toMatch(/charge +running +1/);

  expect(await runCli(['pause', 'charge'], formerSetup)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('pass --subscription with one of'),
  });
  expect((await runCli(['pause', 'charge', '--subscription', 'renamed'], formerSetup)).code).toBe(0);
  expect(runtime.health()[0]?.state).toBe('paused');
});

it('`pulsework release` and `skip` unblock a key, and fail if no such key is blocked', async () => {
  const handled: unknown[] = [];
  let isBroken = true;
  const { run, worker } = await application(
    defineHandler({
      ...{ name: 'charge', source: 'orders', subscription: 'billing' },
      ...{ type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' },
      handle: ({ payload }) => (isBroken ? poison('declined') : (handled.push(payload), success())),
    }),
  );
  const runtime = await worker();
  for (const id of ['ann-1', 'bob-1', 'bob-2']) {
    await runtime.publisher(topic('orders')).publish(id, { key: id.slice(0, 3) });
  }
  await expect.poll(() => runtime.health()[0]?.blocked, WAIT).toBe(2);
  isBroken = false;

  await run('pause', 'charge');
  expect(await run('release', 'charge', 'ann')).toMatchObject({
    stdout: expect.stringContaining('Released 1 key of charge.'),
    stderr: expect.stringContaining('continues only after "pulsework resume charge"'),
  });
  expect((await run('resume', 'charge')).stderr).toBe('');
  expect((await run('status')).stdout).toMatch(/key bob is blocked by message \S+ on \S+: declined/);
  expect(await run('skip', 'charge', 'bob')).toMatchObject({ code: 2, stdout: '' });
  const byKey = await run('skip', 'charge', 'bob', '--yes');
  expect(byKey).toMatchObject({ code: 2, stdout: '' });
  const [, messageId] = /that key is blocked by (\S+)/.exec(byKey.stderr)!;
  expect((await run('skip', 'charge', messageId!, '--yes')).stdout).toContain('Skipped 1 message of charge.');
  expect((await run('release', 'charge', 'bob')).code).toBe(1);
  await expect.poll(() => handled, WAIT).toEqual(['ann-1', 'bob-2']);
});

it('`pause`, `release` and `status` exit with 2 for an unknown handler, a missing key or a config without "status"', async () => {
  const { setup, run } = await application(charge);
  const results = [
    await run('pause', 'chrage'),
    await run('release', 'charge'),
    await run('pause', 'charge', '--reason', 'x'.repeat(501)),
    await runCli(['status'], { ...setup, config: { handlers: [charge] } }),
  ];

  expect(results.map(({ code, stderr }) => `${code} ${stderr}`)).toEqual([
    expect.stringMatching(/^2 .*charge \(billing\)/),
    expect.stringMatching(/^2 .*either a key or --all/),
    expect.stringMatching(/^2 [^]*at most 500 characters/),
    expect.stringMatching(/^2 .*add "status: true"/),
  ]);
});

it('the worker of `pulsework dev` logs a short start line, and reports the version of package.json', async () => {
  const { setup, run } = await application(charge);
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-status-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'package.json'), '{ "version": "2.3.4" }');
  const worker = startCli(['run', '--pretty', '--no-health'], { ...setup, cwd });
  closedAfterTest({ close: () => (worker.signal(), worker.done) });

  await expect.poll(async () => (await run('status')).stdout, WAIT).toMatch(/running +2\.3\.4/);
  expect(worker.output.stdout).toMatch(/handler started handler=charge subscription=billing topics=\["orders"]\n/);
});

it('`explain` and `provision` list the topics of the "status" option', async () => {
  const config = { handlers: [charge], status: true };
  const commands = (await provisionCommands(config, { role: 'billing', partitions: 4 })).join('\n');

  expect((await runCli(['explain'], { config })).stdout).toContain(
    'commands on persistent://public/default/pulsework-control',
  );
  expect(commands).toMatch(/create-subscription.*pulsework-control.*pulsework-control/);
  for (const name of ['status', 'control']) {
    expect(commands).toContain(`topics create persistent://public/default/pulsework-${name}`);
    expect(commands).toContain(`--actions produce,consume persistent://public/default/pulsework-${name}`);
  }
});

it('a standalone dashboard pauses a handler in a separate worker, and shows when the broker becomes unreachable', async () => {
  const { broker, setup, worker } = await application(charge);
  const runtime = await worker();
  const address = await startCommand(['dashboard', '--port', '0'], setup);
  const brokerState = async () => (await callApi<Session>(address, 'session')).body.broker;
  await expect.poll(async () => (await callApi<WorkerList>(address, 'workers')).body.workers, WAIT).toHaveLength(1);

  const { body } = await callApi(address, 'handler/pause', { handler: 'charge', reason: 'incident' });
  expect([body, runtime.health()[0]?.state]).toMatchObject([{ confirmed: { length: 1 } }, 'paused']);
  expect((await callApi<Overview>(address, 'overview')).body.attention).toMatchObject([
    { title: 'charge: paused', cause: 'An operator paused the handler. Reason: incident', scope: 'workers' },
  ]);
  await expect.poll(brokerState, WAIT).toBe('connected');

  await runtime.drain();
  await broker.close();
  await expect.poll(brokerState, WAIT).toBe('unreachable');
  expect((await callApi<Overview>(address, 'overview')).body.attention[0]?.title).toBe('The broker is unreachable');
});

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  onStepExhausted: 'hold',
  run: (flow) => flow.step('ship', () => retryAfter(1), { redelivery: { maxDeliveries: 1 } }),
});

async function withHeldOrder() {
  const { setup } = await application(charge);
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const config = { ...setup.config, workflows: { store, definitions: [order], scanIntervalMs: 200 } };
  const { runtime, workflows } = await startApplication(config, wire({ serviceUrl: setup.env.PULSAR_URL }));
  closedAfterTest(runtime);
  await workflows!.start('order', { id: 'a', input: null });
  await expect.poll(() => workflows!.describe('order', 'a')).toMatchObject({ status: 'stuck' });
  return (line: string) => runCli(line.split(' '), { ...setup, config });
}

it('`workflows` commands and `status` say that a type is paused', async () => {
  const run = await withHeldOrder();
  await run('workflows pause order');

  for (const line of ['resume-all order --dry-run', 'resume order a', 'cancel-all order --yes']) {
    expect((await run(`workflows ${line}`)).stderr).toContain('The type order is paused');
  }
  // An idle worker reads the pause only at an activation, and "a" may have been cancelled before the pause applied.
  let started = 0;
  await expect
    .poll(() => run(`workflows start order b${started++} null`).then(() => run('status --strict')))
    .toMatchObject({ code: 1, stdout: expect.stringContaining('"order" is paused') });

  await run('workflows unpause order');
  await expect.poll(() => run('status --strict')).toMatchObject({ code: 0 });
});

it('the resume of a type names the command for its held workflows', async () => {
  const run = await withHeldOrder();

  const { stderr } = await run('workflows unpause order');

  const [, advice] = /1 workflow stays stuck. Use "pulsework (.*)"/.exec(stderr)!;
  expect((await run(`${advice} --yes`)).stdout).toContain('Resumed 1 workflow');
});

it('`pulsework status` counts the retries in a retry topic that the config has renamed', async () => {
  const withRetryTopic = (retryTopic: string) =>
    defineHandler({
      name: 'charge',
      source: 'orders',
      subscription: 'billing',
      retryTopic,
      handle: () => retryAfter(3_600_000),
    });
  const { setup, worker } = await application(withRetryTopic('old-retries'));
  await (await worker()).publisher(topic<string>('orders')).publish('a');
  const renamed = { ...setup, config: { ...setup.config, handlers: [withRetryTopic('new-retries')] } };

  await expect
    .poll(async () => (await runCli(['status', '--json'], renamed)).json(), WAIT)
    .toMatchObject([{ handlers: [{ retryBacklog: 1 }] }]);
});
