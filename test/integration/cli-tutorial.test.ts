// Follows the tutorial with the packed package in an empty folder, on the development broker and on Pulsar.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, vi } from 'vitest';
import { SOURCE_FILES } from '../../src/cli/project-template.js';
import { TIMEOUT_MS, env, pack, run } from '../consumer/consumer-lab.js';
import { callApi } from '../support/dashboard-api.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const LONG = { timeout: TIMEOUT_MS };
const BROKEN = SOURCE_FILES['src/billing.ts']!;
const FIXED = BROKEN.replace("['USD']", "['USD', 'EUR']");
const folder = mkdtempSync(join(tmpdir(), 'pulsework-tutorial-'));
const project = join(folder, 'my-worker');
const bin = join(project, 'node_modules/.bin/pulsework');

const pulsework = (...args: string[]): Promise<string> => run(project, bin, ...args);
const saveHandler = (text: string): void => writeFileSync(join(project, 'src/billing.ts'), text);

function start(...args: string[]) {
  const child = spawn(bin, args, { cwd: project, env });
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

async function redriveAndCheck(...options: string[]): Promise<void> {
  expect(await pulsework('dead-letters', 'redrive', '--yes', ...options)).toMatch(/charged A-2.*Redrove \d+ dead/s);
  expect(await pulsework('dead-letters', 'list', '--json', ...options)).not.toContain('A-2');
  expect(await pulsework('tail', 'receipts', '--no-follow', ...options)).toContain('{"orderId":"A-2"}');
}

beforeAll(async () => {
  mkdirSync(project);
  const install = ['install', '--prefix', '.', '--prefer-offline', '--ignore-scripts', '--no-audit'];
  await run(project, 'npm', ...install, await pack(folder));
  await pulsework('init');
  await run(project, 'npm', ...install);
}, TIMEOUT_MS);

afterAll(() => rmSync(folder, { recursive: true, force: true }), TIMEOUT_MS);

test('the tutorial project compiles and passes its test', LONG, async () => {
  expect(await run(project, 'npm', 'run', '--silent', 'check')).toBe('');
  expect(await run(project, 'npm', 'test')).toContain('pass 1');
});

test('on the development broker, a dead letter survives a restart and is redriven after the fix', LONG, async () => {
  saveHandler(BROKEN);
  const first = start('dev', '--port', '0');
  await first.prints(/runtime started/);
  expect(await pulsework('publish', 'orders', 'orders.ndjson')).toContain('Published 2 messages');
  await first.prints(/charged A-1/);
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
  expect(await second.stop('SIGINT')).toBe(0);
  expect(existsSync(join(project, '.pulsework/dev.json'))).toBe(false);
});

test('on Pulsar, the redrive succeeds and reaches no other subscription', LONG, async ({ pulsar }) => {
  const namespace = `public/tutorial-${randomUUID()}`;
  const orders = `persistent://${namespace}/orders`;
  const options = ['--url', pulsar.serviceUrl, '--namespace', namespace];
  const auditBacklog = async () => (await pulsar.admin.stats(orders)).subscriptions['audit']!.msgBacklog;
  await pulsar.admin.createNamespace(namespace);
  for (const topic of [orders, `persistent://${namespace}/receipts`])
    await pulsar.admin.createSubscription(topic, 'audit');
  saveHandler(BROKEN);
  const worker = start('run', '--health-port', '0', ...options);
  await pulsework('publish', 'orders', 'orders.ndjson', ...options);
  await worker.prints(/unsupported currency EUR/);
  expect(await worker.stop('SIGTERM')).toBe(0);
  expect(await pulsework('dead-letters', 'list', ...options)).toContain('unsupported currency EUR');
  const before = await auditBacklog();

  saveHandler(FIXED);
  await redriveAndCheck(...options);

  expect(before).toBeGreaterThanOrEqual(2);
  expect(await auditBacklog()).toBe(before);
});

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
