import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Parser } from '@asyncapi/parser';
import { TransportError, defineHandler, fatal, success, topic, type Plugin } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import type { AddCommand } from '../../src/tools/cli/command-loaders.js';
import { watchSources } from '../../src/tools/cli/dev/watch-sources.js';
import { ROOT, textOf } from '../architecture/source-files.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { runCli, startCli } from '../support/fixtures/run-cli.js';
import { PACKAGE_UNDER_TEST } from '../support/package/packed-package.js';
import { startDevBroker } from '../support/servers/dev-broker.js';

const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const ship = defineWorkflow({ name: 'ship', version: 1, input: z.unknown(), run: () => Promise.resolve() });

function emptyFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-cli-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

it.each(['init', 'dev', 'run', 'dashboard', 'publish', 'tail', 'explain', 'doctor'])(
  'the command %s has help, and its options are documented',
  async (name) => {
    const { code, stdout } = await runCli([name, '--help']);
    const options = stdout.match(/--[a-z-]+/g)!;

    expect(code).toBe(0);
    expect(stdout).toMatch(/Examples:.*Exit codes:/s);
    expect(options.filter((option) => !textOf('docs/reference/cli.md').includes(option))).toEqual([]);
  },
);

it.each([
  ['', /Develop:.*init.*Deploy:.*rehearse.*Inspect:.*status.*Repair:.*workflows.*More:.*erase-outcomes.*help/s],
  ['workflows', /Commands:.*retry-all.*pause.*whole type.*More:.*fork-all.*purge/s],
  ['dead-letters', /Commands:.*purge.*Needs ids.*--all.*More:.*export.*import/s],
])('the help of `pulsework %s` groups the commands by job, with the rare ones last', async (group, order) => {
  const { stdout } = await runCli([group, '--help'].filter(Boolean));

  expect(stdout).toMatch(order);
  expect(stdout.match(/^More:/gm)).toHaveLength(1);
});

it.each([
  ['publsh', 'Did you mean publish?'],
  ['run', 'found no pulsework.config.ts'],
  ['run missing.ts', 'missing.ts does not exist'],
  ['tail orders', 'no broker address'],
  ['tail orders --from 2025-02-30', 'Use an age'],
  ['tail orders --from 2025-03-01T10:00', 'with a zone'],
  ['publish orders missing.json', 'is not a file'],
])('"pulsework %s" is a usage error', async (line, message) => {
  expect(await runCli(line.split(' '))).toMatchObject({
    code: 2,
    stdout: '',
    stderr: expect.stringContaining(message),
  });
});

it('the CLI masks credentials in errors', async () => {
  const fail: AddCommand = (program) =>
    void program.action(() => Promise.reject(new Error('made-up-token at postgres://app:p@ss@db/orders')));

  const { stderr } = await runCli([], { commands: [fail], env: { PULSAR_TOKEN: 'made-up-token' } });

  expect(stderr).toBe('error: [redacted] at postgres://app:[redacted]@db/orders\n');
});

it.each([
  [[], true, 'y\n', 0],
  [[], true, '\n', 1],
  [[], true, '', 1],
  [[], false, 'y\n', 2],
  [['--yes'], false, '', 0],
])(
  'a destructive command with flags %j, isTTY %s and the answer %j at its confirmation prompt exits with %d',
  async (args, tty, stdin, code) => {
    const ask: AddCommand = (program, cli) =>
      void cli
        .addCommand(program, 'ask', { description: '', examples: [], destructive: true })
        .action(() => cli.confirm('Delete?'));

    expect((await runCli(['ask', ...args], { commands: [ask], tty, stdin })).code).toBe(code);
  },
);

it('`pulsework run` serves /readyz, starts workflows and lets a running handler finish after SIGTERM', async () => {
  const { serviceUrl, broker } = closedAfterTest(await startDevBroker());
  const env = { PULSAR_URL: serviceUrl, PULSEWORK_LOG_LEVEL: 'info' };
  let finish: (() => void) | undefined;
  const slow = defineHandler({
    ...base,
    async handle() {
      await new Promise<void>((resolve) => (finish = resolve));
      return success();
    },
  });
  const config = { handlers: [slow], workflows: { store: memoryWorkflowStore(), definitions: [ship] } };
  const worker = startCli(['run', '--health-port', '0'], { env, config });
  await vi.waitFor(() => expect(broker.stats('pulsework-workflow-ship').subscriptions.size).toBe(1), 60_000);
  await runCli(['publish', 'orders', '-d', '1'], { env });
  await vi.waitUntil(() => finish !== undefined, 60_000);
  const readiness = async () =>
    (await fetch(`http://127.0.0.1:${/"port":(\d+)/.exec(worker.output.stdout)![1]}/readyz`)).status;
  expect(await readiness()).toBe(200);

  worker.signal('SIGTERM');
  expect(await readiness()).toBe(503);
  finish!();

  expect((await worker.done).code).toBe(0);
  expect(broker.stats('orders').subscriptions.get('billing')?.backlog).toBe(0);
});

it.each([
  ['a reason', 'disk is gone'],
  ['an error of the broker', new TransportError('NOT_ALLOWED', 'disk is gone', { retriable: false })],
])('`pulsework run` exits with 1 when a handler returns fatal() with %s', async (_, reason) => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const config = { handlers: [defineHandler({ ...base, handle: () => fatal(reason) })] };
  await runCli(['publish', 'orders', '-d', '1'], { env });

  expect(await runCli(['run', '--no-health'], { env, config })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('disk is gone'),
  });
});

it.each([
  [[], '"message":"checked","error":null'],
  [['--pretty'], 'checked error=null'],
])('`pulsework run` with %j ignores an empty PULSEWORK_LOG_LEVEL, and logs a null error', async (flags, line) => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl, PULSEWORK_LOG_LEVEL: '' };
  vi.stubEnv('PULSEWORK_LOG_LEVEL', '');
  onTestFinished(() => void vi.unstubAllEnvs());
  const plugin: Plugin = { name: 'check', onStart: ({ logger }) => logger.info('checked', { error: null }) };
  const config = { handlers: [defineHandler({ ...base, handle: () => fatal('done') })], plugins: [plugin] };
  await runCli(['publish', 'orders', '-d', '1'], { env });

  expect((await runCli(['run', '--no-health', ...flags], { env, config })).stdout).toContain(line);
});

it('`pulsework run --client official` rejects a setting that only the built-in client supports', async () => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const connection = { authentication: { method: 'athenz', data: () => '' } };
  const config = { handlers: [defineHandler({ ...base, handle: () => fatal('done') })], connection };
  await runCli(['publish', 'orders', '-d', '1'], { env });

  const { stderr } = await runCli(['run', '--no-health', '--client', 'official'], { env, config });

  expect(stderr).toContain('the official client cannot use "athenz" authentication');
});

it('a command ignores the credentials in the environment only for the broker of `dev`', async () => {
  const { serviceUrl: url } = closedAfterTest(await startDevBroker());
  const cwd = emptyFolder();
  const env = { PULSAR_URL: url, PULSAR_TOKEN: 'made-up', PULSAR_TOKEN_FILE: join(cwd, 'token') };
  const publish = () => runCli(['publish', 'orders', '-d', '1'], { cwd, env });
  expect((await publish()).stderr).toContain('PULSAR_TOKEN and PULSAR_TOKEN_FILE are set');

  mkdirSync(join(cwd, '.pulsework'));
  writeFileSync(join(cwd, '.pulsework/dev.json'), JSON.stringify({ url, pid: process.pid }));

  expect((await publish()).code).toBe(0);
});

it('`dev` suggests --port 0 when its port is in use', async () => {
  const { port } = new URL(closedAfterTest(await startDevBroker()).serviceUrl);

  expect((await runCli(['dev', '--memory', '--port', port], { cwd: emptyFolder() })).stderr).toContain('--port 0');
});

it('dev watches sources in new folders, but not data files or packages', async () => {
  const folder = emptyFolder();
  const changed = new Set<unknown>();
  const note = (event: unknown): void => void changed.add(event);
  onTestFinished(await watchSources(folder, note, note));

  for (const name of ['node_modules', 'lib']) mkdirSync(join(folder, name));
  for (const file of ['node_modules/a.js', 'data.json', 'lib/a.ts']) writeFileSync(join(folder, file), '');

  await vi.waitFor(() => expect([...changed]).toEqual([join('lib', 'a.ts')]), 60_000);
});

it('`pulsework explain` describes the handlers that the given module exports', async () => {
  const result = await runCli(['explain', '--json', 'examples/07-ordered-keys/services.ts'], { cwd: ROOT });

  expect(result.json()).toMatchObject([{ handlers: [{ ordering: 'key' }] }]);
});

it('the AsyncAPI parser accepts the output of `explain --asyncapi`', async () => {
  const tree: z.ZodType = z.object({ id: z.string(), children: z.array(z.lazy(() => tree)) });
  const payload = z.object({ id: z.bigint(), at: z.date().optional() });
  const other = topic('acme/eu/orders', { payload, codec: avroCodec(payload, { name: 'Order' }) });
  const handlers = [
    defineHandler({ ...base, source: topic('orders', { payload: tree }), publishes: [other], retryTopic: true }),
    defineHandler({ ...base, name: 'audit all', subscription: 'audit', source: { pattern: /events-.*/ } }),
  ];
  const sort = defineWorkflow({ name: 'sort', version: 1, input: tree, signals: { 'a/b': tree }, run: async () => '' });
  const config = { handlers, workflows: { store: memoryWorkflowStore(), definitions: [ship, sort] } };

  const { document, diagnostics } = await new Parser().parse(
    (await runCli(['explain', '--asyncapi'], { config })).stdout,
  );

  expect(diagnostics.filter(({ code }) => code !== 'asyncapi-latest-version')).toEqual([]);
  const operations = document!
    .operations()
    .all()
    .filter((operation) => operation.id()?.startsWith('charge'));
  expect(operations.map((operation) => `${operation.action()} ${operation.channels()[0]!.address()}`)).toEqual([
    'receive persistent://public/default/orders',
    'send persistent://public/default/orders-billing-RETRY',
    'receive persistent://public/default/orders-billing-RETRY',
    'send persistent://public/default/orders-billing-DLQ',
    'send persistent://acme/eu/orders',
  ]);
  expect(operations[0]!.messages()[0]!.payload()?.required()).toEqual(['id', 'children']);
  expect(operations[4]!.messages()[0]!.payload()?.json()).toMatchObject({
    properties: { id: { type: 'integer', format: 'int64' }, at: { type: 'string', format: 'date-time' } },
  });
});

it("`init` preserves an existing project's package.json fields and tsconfig.json, and never overwrites source files", async () => {
  const cwd = emptyFolder();
  const own = { name: 'shop', scripts: { test: 'jest' }, dependencies: { zod: '^4.1.0' } };
  writeFileSync(join(cwd, 'package.json'), JSON.stringify(own));
  writeFileSync(join(cwd, 'tsconfig.json'), '{}');

  expect((await runCli(['init'], { cwd })).code).toBe(0);

  const manifest: unknown = JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8'));
  expect(manifest).toMatchObject(own);
  expect(manifest).toHaveProperty('dependencies.pulsework', `file:${PACKAGE_UNDER_TEST ?? join(ROOT, '.')}`);
  expect(manifest).not.toHaveProperty('type');
  expect(readFileSync(join(cwd, 'tsconfig.json'), 'utf8')).toBe('{}');
  expect((await runCli(['init'], { cwd })).stderr).toContain('would overwrite');
});
