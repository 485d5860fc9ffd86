// `pulsework dev` starts its next worker ahead of time. A reload must still see what a new process would see.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { projectWith } from '../../support/fixtures/project-folder.js';
import { PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { ROOT } from '../../support/repository-root.js';

const PROGRAM = 'node_modules/pulsework/dist/src/cli/bin.js';
/** A library that a spare loads. The project has a copy of its own, which the tests change. */
const LIBRARY = 'reflect-metadata';
const CONFIG = `import { version } from '${LIBRARY}';
  import { defineHandler, success, topic } from 'pulsework';
  import { text } from 'greeting';
  const { COLOR, SIZE } = process.env;
  const seen = { pid: process.pid, version, text, COLOR, SIZE, tracer: globalThis.tracer, command: process.argv[2] };
  const handler = defineHandler({ name: 'orders', source: topic('orders'), subscription: 's', handle: () => success() });
  export default { handlers: [handler], onStart: () => console.log('worker', JSON.stringify(seen)) };`;

const tsconfig = (greeting: string): string =>
  JSON.stringify({ compilerOptions: { paths: { greeting: [`./${greeting}.ts`] } } });
const libraryCode = (version: number): string =>
  `export const version = ${version}; console.log('library in', process.pid);`;

function createProject(): string {
  const project = projectWith({
    'package.json': JSON.stringify({ type: 'module', dependencies: { [LIBRARY]: '*' } }),
    'tsconfig.json': tsconfig('english'),
    'pulsework.config.ts': CONFIG,
    'english.ts': `export const text = 'hello';`,
    'french.ts': `export const text = 'bonjour';`,
    'tracer.mjs': 'globalThis.tracer = 1;',
    '.env': 'COLOR=red\nSIZE=large\n',
    'node_modules/.store/1/package.json': '{ "type": "module", "exports": "./index.js" }',
    'node_modules/.store/1/index.js': libraryCode(1),
    'node_modules/.store/2/package.json': '{ "type": "module", "exports": "./index.js" }',
    'node_modules/.store/2/index.js': libraryCode(2),
  });
  const modules = join(project, 'node_modules');
  for (const name of readdirSync(join(ROOT, 'node_modules')).filter((each) => !each.startsWith('.'))) {
    const target = name === LIBRARY ? join(modules, '.store/1') : join(ROOT, 'node_modules', name);
    symlinkSync(target, join(modules, name), 'junction');
  }
  // A link would make the package load the libraries of this repository.
  mkdirSync(join(modules, 'pulsework'));
  for (const name of ['package.json', 'dist']) {
    cpSync(join(PACKAGE_UNDER_TEST ?? ROOT, name), join(modules, 'pulsework', name), { recursive: true });
  }
  return project;
}

async function startDev(env: Record<string, string> = {}) {
  const cwd = createProject();
  const args = [PROGRAM, 'dev', '--memory', '--no-dashboard', '--port', '0'];
  const child = spawn(process.execPath, args, { cwd, env, detached: true });
  // The pipes close only when every worker and spare has ended too.
  const closed = once(child, 'close');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  const workers = () => [...output.matchAll(/^worker (.*)\n/gm)].map(([, json]) => JSON.parse(json!) as object);
  const pids = () => [...output.matchAll(/^library in (\d+)\n/gm)].map(([, pid]) => Number(pid));
  const write = (file: string, text: string): void => writeFileSync(join(cwd, file), text);
  /** Returns what the next worker sees. */
  async function save(file: string, text: string): Promise<object | undefined> {
    const count = workers().length;
    write(file, text);
    await expect.poll(() => workers()[count]).toBeDefined();
    return workers()[count];
  }
  /** Returns the id of the process that has loaded the library in this place of the order. */
  async function untilLoaded(place: number): Promise<number> {
    await expect.poll(() => pids()[place - 1]).toBeDefined();
    return pids()[place - 1]!;
  }
  await expect.poll(() => output).toContain('runtime started');
  return { child, closed, cwd, pids, write, save, untilLoaded, output: () => output };
}

const EDIT = ['english.ts', `export const text = 'hi';`] as const;

it('each reload uses a spare, which sees the saved source and tsconfig.json', async () => {
  const dev = await startDev();

  const first = await dev.untilLoaded(2);
  expect(await dev.save(...EDIT)).toMatchObject({ pid: first, text: 'hi', COLOR: 'red', command: 'run' });

  const second = await dev.untilLoaded(3);
  expect(await dev.save('tsconfig.json', tsconfig('french'))).toMatchObject({ pid: second, text: 'bonjour' });
});

it('a reload sees a changed and a removed setting of .env', async () => {
  const dev = await startDev();
  await dev.untilLoaded(2);

  const seen = await dev.save('.env', 'COLOR=blue\n');

  expect(seen).toMatchObject({ COLOR: 'blue' });
  expect(seen).not.toHaveProperty('SIZE');
});

it('a reload sees a library that was changed in place', async () => {
  const dev = await startDev();
  await dev.untilLoaded(2);

  dev.write('node_modules/.store/1/index.js', libraryCode(3));

  expect(await dev.save(...EDIT)).toMatchObject({ version: 3 });
});

it('a reload sees a library that is now linked to another version', async () => {
  const dev = await startDev();
  await dev.untilLoaded(2);

  const link = join(dev.cwd, 'node_modules', LIBRARY);
  rmSync(link);
  symlinkSync(join(dev.cwd, 'node_modules/.store/2'), link, 'junction');

  expect(await dev.save(...EDIT)).toMatchObject({ version: 2 });
});

it('a module that Node loads first runs once for each worker, with its saved code', async () => {
  const dev = await startDev({ NODE_OPTIONS: '--import ./tracer.mjs' });

  expect(await dev.save('tracer.mjs', 'globalThis.tracer = 2;')).toMatchObject({ tracer: 2 });
  expect(await dev.save('tracer.mjs', 'globalThis.tracer = 3;')).toMatchObject({ tracer: 3 });
  expect(dev.pids()).toHaveLength(3);
});

it('the fix of a syntax error gets a spare too', async () => {
  const dev = await startDev();
  await dev.untilLoaded(2);

  dev.write('english.ts', 'export const = ;');
  const spare = await dev.untilLoaded(3);

  expect(dev.output()).toContain('The worker stopped (exit code 2)');
  expect(await dev.save(...EDIT)).toMatchObject({ pid: spare, text: 'hi' });
});

it('a reload works after the spare has died', async () => {
  const dev = await startDev();

  process.kill(await dev.untilLoaded(2), 'SIGKILL');

  expect(await dev.save(...EDIT)).toMatchObject({ text: 'hi' });
});

it.each([
  { signal: 'SIGTERM', reachesGroup: false, exitCode: 0 },
  { signal: 'SIGINT', reachesGroup: true, exitCode: 0 },
  { signal: 'SIGKILL', reachesGroup: false, exitCode: null },
])('no spare outlives a command that gets $signal', async ({ signal, reachesGroup, exitCode }) => {
  const dev = await startDev();
  await dev.untilLoaded(2);

  process.kill(reachesGroup ? -dev.child.pid! : dev.child.pid!, signal);

  expect((await dev.closed)[0]).toBe(exitCode);
});
