// Follows the tutorial with the packed package in an empty folder, on the development broker and on Pulsar.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, vi } from 'vitest';
import { DEFAULT_TEMPLATE } from '../../../src/tools/cli/templates/default.js';
import { textOf } from '../../architecture/source-files.js';
import { TIMEOUT_MS, env, run } from '../../consumer/consumer-lab.js';
import { callApi } from '../../support/dashboard-api.js';
import { PACKAGE_UNDER_TEST, tarballOf } from '../../support/package/packed-package.js';
import { buildImage } from '../../support/process/dockerfile.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { prometheusMissing } from '../../support/servers/prometheus.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const LONG = { timeout: TIMEOUT_MS };
const BROKEN = DEFAULT_TEMPLATE.sourceFiles['src/billing.ts']!;
const FIXED = BROKEN.replace("['USD']", "['USD', 'EUR']");
const folder = mkdtempSync(join(tmpdir(), 'pulsework-tutorial-'));
const project = join(folder, 'my-worker');
const bin = join(project, 'node_modules/.bin/pulsework');

const pulsework = (...args: string[]): Promise<string> => run(project, bin, ...args);
const saveHandler = (text: string): void => writeFileSync(join(project, 'src/billing.ts'), text);

const start = (...args: string[]) => startProcess(project, env, [bin, ...args]);

function startProcess(cwd: string, variables: NodeJS.ProcessEnv, [program = '', ...args]: readonly string[]) {
  const child = spawn(program, args, { cwd, env: variables });
  // The pipes close only when the worker of `dev` has ended too.
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  const stop = async (signal: NodeJS.Signals): Promise<unknown> => (child.kill(signal), (await closed)[0]);
  onTestFinished(() => stop('SIGKILL').then(() => undefined), TIMEOUT_MS);
  const prints = async (text: RegExp): Promise<string> => {
    await vi.waitFor(() => {
      if (child.exitCode === null) expect(output).toMatch(text);
    }, 180_000);
    expect(output).toMatch(text);
    return text.exec(output)![0];
  };
  return { stop, prints };
}

async function redriveAndCheck(): Promise<void> {
  expect(await pulsework('dead-letters', 'redrive', '--yes')).toMatch(/charged A-2.*Redrove \d+ dead/s);
  expect(await pulsework('dead-letters', 'list', '--json')).not.toContain('A-2');
}

beforeAll(async () => {
  const flags = ['--prefer-offline', '--ignore-scripts', '--no-audit'];
  await run(folder, 'npm', 'install', '--prefix', 'my-worker', ...flags, tarballOf(PACKAGE_UNDER_TEST!));
  // npx passes its flags on to the installation that `init` starts.
  await run(project, 'npx', ...flags, 'pulsework', 'init', '--install');
}, TIMEOUT_MS);

afterAll(() => rmSync(folder, { recursive: true, force: true }), TIMEOUT_MS);

test('the tutorial project compiles and passes its test', LONG, async () => {
  expect(await run(project, 'npm', 'run', '--silent', 'check')).toBe('');
  expect(await run(project, 'npm', 'test')).toContain('pass 3');
  expect(readFileSync(join(project, 'step-results.json'), 'utf8')).toBe(
    DEFAULT_TEMPLATE.sourceFiles['step-results.json'],
  );
});

test("the tutorial project's tests fail on a mistake in its workflow", LONG, async () => {
  const path = join(project, 'src/shipping.ts');
  const correct = DEFAULT_TEMPLATE.sourceFiles['src/shipping.ts']!;
  onTestFinished(() => writeFileSync(path, correct));
  writeFileSync(path, correct.replace('await flow.sleep', 'flow.sleep'));

  await expect(run(project, 'npm', 'test')).rejects.toThrow('pulsework(no-floating-operation)');
});

test("the tutorial project's tests fail if its step would keep a cancelled order's booking", LONG, async () => {
  const path = join(project, 'src/shipping.ts');
  const correct = DEFAULT_TEMPLATE.sourceFiles['src/shipping.ts']!;
  onTestFinished(() => writeFileSync(path, correct));
  writeFileSync(path, correct.replace('compensate: (', "onCancel: 'stop', compensate: ("));

  await expect(run(project, 'npm', 'run', 'deploy')).rejects.toThrow(
    /shipped once or undone.*book of shipping A-1 had its effect/s,
  );
});

test("the tutorial project's strict tests fail on mistakes in an imported helper", LONG, async () => {
  const path = join(project, 'src/shipping.ts');
  const correct = DEFAULT_TEMPLATE.sourceFiles['src/shipping.ts']!;
  const helpers = join(project, 'src/labels.ts');
  onTestFinished(() => writeFileSync(path, correct));
  onTestFinished(() => rmSync(helpers));
  writeFileSync(
    helpers,
    `export const pickDock = () => Math.ceil(Math.random() * 4);
     export const addLabel = (parcel: { label?: string }) => void (parcel.label = 'A');`,
  );
  const testWith = (code: string): Promise<string> => {
    const body = correct.replace("return flow.step('ship'", `${code}; return flow.step('ship'`);
    writeFileSync(path, `import { addLabel, pickDock } from './labels.js';\n${body}`);
    return run(project, 'npm', 'test');
  };

  await expect(testWith('const dock = pickDock()')).rejects.toThrow(/called Math\.random\(\).*use flow\.random/);
  await expect(
    testWith(`const parcel = {}; await flow.step('label', () => addLabel(parcel));
      if (!('label' in parcel)) throw flow.failure('the label is lost')`),
  ).rejects.toThrow('the label is lost');
});

test('the tutorial project exports traces if OTEL_EXPORTER_OTLP_ENDPOINT is set', LONG, async () => {
  let received = '';
  const collector = createServer((request, response) => {
    request.on('data', (chunk: Buffer) => (received += String(chunk))).on('end', () => response.end('{}'));
  }).listen(0, '127.0.0.1');
  await once(collector, 'listening');
  onTestFinished(() => void collector.close());
  onTestFinished(() => rmSync(join(project, '.pulsework'), { recursive: true }));
  const endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;
  const variables = { ...env, OTEL_EXPORTER_OTLP_ENDPOINT: endpoint, OTEL_SERVICE_NAME: 'my-shop' };
  const dev = startProcess(project, variables, [bin, 'dev', '--port', '0', '--no-dashboard']);
  await dev.prints(/runtime started/);

  await pulsework('publish', 'orders', 'orders.ndjson');
  await dev.prints(/shipped A-1/);
  await dev.stop('SIGINT');

  for (const text of ['"my-shop"', '"activate shipping"', '"step pack"']) expect(received).toContain(text);
});

test("the tutorial's workflow continues after `dev` is killed during its sleep", LONG, async () => {
  const edit = (file: string, from: string, to: string): void => {
    const original = readFileSync(join(project, file), 'utf8');
    onTestFinished(() => writeFileSync(join(project, file), original));
    writeFileSync(join(project, file), original.replace(from, to));
  };
  onTestFinished(() => rmSync(join(project, '.pulsework'), { recursive: true }));
  edit('src/shipping.ts', 'seconds(3)', 'seconds(10)');
  const newOrder = /^```json\n(.*?)^```$/ms.exec(textOf('docs/getting-started.md'))![1]!;
  edit('orders.ndjson', DEFAULT_TEMPLATE.sourceFiles['orders.ndjson']!, newOrder);
  const first = start('dev', '--port', '0', '--no-dashboard');
  await first.prints(/runtime started/);
  await pulsework('publish', 'orders', 'orders.ndjson');
  await first.prints(/packed A-3/);

  await first.stop('SIGKILL');
  const second = start('dev', '--port', '0', '--no-dashboard');

  expect(await second.prints(/^.*shipped A-3/s)).not.toContain('packed A-3');
  await second.stop('SIGINT');
});

test('the minimal project compiles and passes its test', LONG, async () => {
  const minimal = join(folder, 'minimal');
  await pulsework('init', minimal, '--template', 'minimal');
  symlinkSync(join(project, 'node_modules'), join(minimal, 'node_modules'));

  expect(await run(minimal, 'npm', 'run', '--silent', 'check')).toBe('');
  expect(await run(minimal, 'npm', 'test')).toContain('pass 1');
});

test('promtool accepts the alert rules', async ({ skip }) => {
  const missing = prometheusMissing();
  skip(missing !== undefined, missing);

  expect(await run(project, 'promtool', 'check', 'rules', 'deploy/alerts.yaml')).toMatch(/SUCCESS: \d\d rules/);
});

test(
  'a worker built with the commands of the generated Dockerfile handles messages on Pulsar',
  LONG,
  async ({ pulsar, skip }) => {
    const missing = postgresMissing();
    skip(missing !== undefined, missing);
    const database = await PostgresServer.start();
    onTestFinished(() => database.stop());
    const namespace = `public/image-${randomUUID()}`;
    await pulsar.admin.createNamespace(namespace);
    const image = await buildImage(project, join(folder, 'docker'));
    const cluster = {
      PULSAR_URL: pulsar.serviceUrl,
      PULSAR_ADMIN_URL: pulsar.address.adminUrl,
      PULSEWORK_NAMESPACE: namespace,
      DATABASE_URL: database.url,
    };
    const inImage = (command: string[]) => startProcess(image.cwd, { ...env, ...image.env, ...cluster }, command);
    await startProcess(image.cwd, { ...env, ...image.env, ...cluster, DATABASE_URL: '' }, image.command).prints(
      /set DATABASE_URL/,
    );
    await inImage([image.command[0]!, 'provision']).prints(/orders-billing-DLQ/);

    const worker = inImage([...image.command, '--health-host', '127.0.0.1', '--health-port', '0']);
    const port = await worker.prints(/(?<="port":)\d+/);
    await pulsework('publish', 'orders', 'orders.ndjson', '--url', pulsar.serviceUrl, '--namespace', namespace);

    await worker.prints(/charged A-1.*shipped A-1/s);
    expect((await fetch(`http://127.0.0.1:${port}/runningz`)).status).toBe(200);
    expect(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).toContain('pulsework_subscription_degraded');
    expect(await worker.stop('SIGTERM')).toBe(0);
    expect(existsSync(join(image.cwd, 'node_modules/typescript'))).toBe(false);
  },
);

test(
  "under `pulsework dev`, the tutorial's dead letter survives a restart and is redriven once the handler is fixed",
  LONG,
  async () => {
    saveHandler(BROKEN);
    const first = start('dev', '--port', '0');
    await first.prints(/runtime started/);
    expect(await pulsework('publish', 'orders', 'orders.ndjson')).toContain('Published 2 messages');
    await first.prints(/charged A-1.*shipped A-1/s);
    await first.prints(/ERROR .*unsupported currency EUR/);
    const signInUrl = await first.prints(/(?<=Dashboard at )\S+(?=\n)/);
    expect(await (await fetch(signInUrl)).text()).toContain('<title>Pulsework</title>');
    expect(await callApi({ signInUrl }, 'session')).toMatchObject({ status: 200, body: { standalone: false } });
    await first.stop('SIGKILL');

    saveHandler('export const = ;');
    const second = start('dev', '--port', '0');
    await second.prints(/billing\.ts:1.*The worker stopped/s);
    saveHandler(FIXED);
    await second.prints(/runtime started/);
    saveHandler(`${FIXED}console.error('reloaded');`);
    // An overloaded worker may be killed before it logs its shutdown.
    await second.prints(/(deadlineMs=5000|was killed).*reloaded/s);

    expect(await pulsework('dead-letters', 'list')).toContain('unsupported currency EUR');
    await redriveAndCheck();
    await second.prints(/shipped A-2/);
    expect(await pulsework('workflows', 'list')).toContain('A-2');
    expect(await second.stop('SIGINT')).toBe(0);
    expect(existsSync(join(project, '.pulsework/dev.json'))).toBe(false);
  },
);

test(
  "on Pulsar, the tutorial's dead letter is redriven successfully and reaches no other subscription",
  LONG,
  async ({ pulsar }) => {
    const namespace = `public/tutorial-${randomUUID()}`;
    const orders = `persistent://${namespace}/orders`;
    writeFileSync(join(project, '.env'), `PULSAR_URL=${pulsar.serviceUrl}\nPULSEWORK_NAMESPACE=${namespace}\n`);
    onTestFinished(() => rmSync(join(project, '.env')));
    const auditBacklog = async () => (await pulsar.admin.stats(orders)).subscriptions['audit']!.msgBacklog;
    await pulsar.admin.createNamespace(namespace);
    for (const topic of [orders, `persistent://${namespace}/receipts`]) {
      await pulsar.admin.createSubscription(topic, 'audit');
    }
    saveHandler(BROKEN);
    const worker = start('run', '--health-port', '0');
    await pulsework('publish', 'orders', 'orders.ndjson');
    await worker.prints(/unsupported currency EUR/);
    // The same order has been shipped under `dev`.
    await worker.prints(/shipped A-1/);
    expect(await worker.stop('SIGTERM')).toBe(0);
    expect(await pulsework('dead-letters', 'list')).toContain('unsupported currency EUR');
    const before = await auditBacklog();

    saveHandler(FIXED);
    await redriveAndCheck();

    expect(await pulsework('tail', 'receipts', '--no-follow')).toContain('{"orderId":"A-2"}');
    expect(before).toBeGreaterThanOrEqual(2);
    expect(await auditBacklog()).toBe(before);
  },
);

test('a CommonJS config with decorators and workflows shares one copy of Pulsework with the CLI', LONG, async () => {
  writeFileSync(
    join(project, 'other.cts'),
    `import { Runtime, success } from 'pulsework';
    import { Handler, Subscribe } from 'pulsework/decorators';
    import { Workflow, memoryWorkflowStore } from 'pulsework/workflow';
    import { z } from 'zod';

    @Handler({ subscription: 'mail' })
    class Mail {
      @Subscribe('receipts')
      send() { return success(); }
    }
    @Workflow('ship', { version: 1, input: z.unknown() })
    class Ship { async run() {} }

    export default async () => {
      if ((await import('pulsework')).Runtime !== Runtime) throw new Error('two copies are loaded');
      return { handlers: [Mail], workflows: { store: memoryWorkflowStore(), definitions: [Ship] } };
    };`,
  );

  expect(await pulsework('explain', '--config', 'other.cts')).toMatch(/Mail\.send.*workflow ship, version 1/s);
});
