// `pulsework dev` with other programs and linked packages, and the variable that tells an application about it.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { findLinkedPackages } from '../../../src/tools/cli/dev/linked-packages.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { forkableProgram } from '../../support/process/forkable-program.js';

/** @param links the target of each link, both from the new folder. */
function createFolder(files: Record<string, string>, links: Record<string, string> = {}): string {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-dev-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const path of Object.keys({ ...files, ...links })) mkdirSync(dirname(join(root, path)), { recursive: true });
  for (const [path, text] of Object.entries(files)) writeFileSync(join(root, path), text);
  for (const [path, target] of Object.entries(links)) symlinkSync(join(root, target), join(root, path), 'junction');
  return root;
}

const manifest = (...names: string[]): string =>
  JSON.stringify({ type: 'module', dependencies: Object.fromEntries(names.map((name) => [name, '*'])) });

async function startDev(cwd: string, ...args: string[]) {
  const command = [...(await forkableProgram('src/tools/cli/bin.ts')), 'dev', '--memory', '--port', '0', ...args];
  const child = spawn(process.execPath, command, { cwd, env: {}, detached: true });
  // The pipes close only when the programs have ended too.
  const closed = once(child, 'close');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  return { child, closed, output: () => output };
}

it('dev runs a program on its broker, and restarts it gracefully when a linked package changes', async () => {
  const api = `import { version } from 'shared';
    const { PULSAR_URL, PULSAR_TOKEN, PULSEWORK_NAMESPACE, PULSEWORK_DEV, GREETING } = process.env;
    const timer = setInterval(() => {}, 1000);
    process.once('SIGTERM', () => setImmediate(() => (console.log('closed', version), clearInterval(timer))));
    console.log('api', version, PULSAR_URL, [PULSAR_TOKEN, PULSEWORK_NAMESPACE, PULSEWORK_DEV, GREETING].join());`;
  const root = createFolder(
    {
      'app/package.json': manifest('shared'),
      'app/.env': 'PULSAR_URL=pulsar://127.0.0.1:1\nPULSAR_TOKEN=made-up\nGREETING=hello\n',
      'app/api.js': api,
      'app/job.cjs': 'if (require.main === module) process.exitCode = 7;',
      'shared/package.json': '{ "type": "module", "main": "index.js" }',
      'shared/index.js': 'export const version = 1;',
    },
    { 'node_modules/shared': 'shared' },
  );
  const dev = await startDev(join(root, 'app'), '--run', 'api.js', '--run', 'job.cjs', '--namespace', 'acme/dev');
  await expect.poll(dev.output).toMatch(/broker at (\S+), .*api 1 \1 ,acme\/dev,1,hello\n/s);
  await expect.poll(dev.output).toContain('The program job.cjs stopped (exit code 7)');

  writeFileSync(join(root, 'shared/index.js'), 'export const version = 2;');

  await expect.poll(dev.output).toMatch(/closed 1.*api 2/s);
  dev.child.kill('SIGTERM');
  expect((await dev.closed)[0]).toBe(0);
  expect(dev.output()).toContain('closed 2');
});

it('Ctrl-C starts the shutdown of a program once', async () => {
  const api = `const timer = setInterval(() => {}, 1000);
    const close = () => setImmediate(() => (console.log('closed'), clearInterval(timer)));
    for (const signal of ['SIGINT', 'SIGTERM'])
      process.once(signal, () => (console.log('closing'), process.connected ? process.once('disconnect', close) : close()));
    console.log('listening');`;
  const dev = await startDev(createFolder({ 'api.mjs': api }), '--run', 'api.mjs');
  await expect.poll(dev.output).toContain('listening');

  // A terminal signals the whole process group.
  process.kill(-dev.child.pid!, 'SIGINT');

  await dev.closed;
  expect(dev.output()).toMatch(/listening\nclosing\nclosed\n$/);
});

it('dev rejects a program that does not exist', async () => {
  const result = await runCli(['dev', '--run', 'api.ts'], { cwd: createFolder({}) });

  expect(result).toMatchObject({ code: 2, stdout: '', stderr: 'error: api.ts does not exist\n' });
});

it('linked packages include indirect and undeclared links, but no installed or unrelated package', () => {
  const root = createFolder(
    {
      'app/package.json': manifest('@shop/contracts', 'zod', 'missing'),
      'contracts/package.json': manifest('money', 'app'),
      'money/package.json': manifest('@shop/contracts'),
      'plugin/package.json': manifest(),
      'unrelated/package.json': manifest(),
      'node_modules/.pnpm/zod/package.json': manifest(),
    },
    {
      'node_modules/@shop/contracts': 'contracts',
      'node_modules/app': 'app',
      'node_modules/money': 'money',
      'node_modules/unrelated': 'unrelated',
      'app/node_modules/zod': 'node_modules/.pnpm/zod',
      'app/node_modules/@acme/plugin': 'plugin',
    },
  );

  expect(findLinkedPackages(join(root, 'app')).map((path) => path.split(/[/\\]/).at(-1))).toEqual([
    'contracts',
    'money',
    'plugin',
  ]);
});

it('a config sees PULSEWORK_DEV only in commands that work on the development broker', async () => {
  const url = 'pulsar://127.0.0.1:1';
  const cwd = createFolder({
    'pulsework.config.mjs': 'console.log(process.env.PULSEWORK_DEV); process.exit();',
    '.pulsework/broker/data': '',
  });
  const program = await bundledProgram('src/tools/cli/bin.ts');
  const seen = async (env: Record<string, string>, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [...program, 'run', ...args], { cwd, env })).stdout.trim();

  expect(await seen({})).toBe('1');
  expect(await seen({ PULSAR_URL: url })).toBe('undefined');
  writeFileSync(join(cwd, '.pulsework/dev.json'), JSON.stringify({ url, pid: process.pid }));
  expect(await seen({ PULSAR_URL: url })).toBe('1');
  expect(await seen({ PULSAR_URL: 'pulsar://localhost:1/' })).toBe('1');
  expect(await seen({}, '--url', 'pulsar://127.0.0.1:2')).toBe('undefined');
});
