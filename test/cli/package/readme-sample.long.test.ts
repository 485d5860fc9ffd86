// The README's first sample, run with the commands around it, under the compiler settings of a new project.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { TSCONFIG } from '../../../src/tools/cli/templates/template.js';
import { textOf } from '../../architecture/source-files.js';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { ROOT } from '../../support/repository-root.js';

const CLI = INSTALLED_PROGRAM ?? '';
const CONFIG = `
  import { defineConfig } from 'pulsework/operations';
  import { Labelling } from './src/labels.js';
  export default defineConfig({ handlers: [Labelling] });
`;

/** The first TypeScript block of the README, the command before it, and the two blocks that follow it. */
function readFirstSample(): { handler: string; dev: string[]; publish: string[]; output: string } {
  const blocks = [...textOf('README.md').matchAll(/^```(\w+)\n(.*?)^```$/gms)];
  const start = blocks.findIndex(([, language]) => language === 'ts');
  const [setUp = '', handler = '', publish = '', output = ''] = blocks.slice(start - 1).map(([, , text]) => text);
  return { handler, dev: argumentsOf(setUp.trim().split('\n').at(-1)!), publish: argumentsOf(publish), output };
}

/** The arguments after `npx pulsework`, without their quotes. */
function argumentsOf(command: string): string[] {
  const words = command.replace(/^npx pulsework /, '').matchAll(/'([^']*)'|\S+/g);
  return [...words].map(([word, quoted]) => quoted ?? word);
}

function createProject(handler: string): string {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-readme-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'node_modules'));
  symlinkSync(PACKAGE_UNDER_TEST ?? ROOT, join(root, 'node_modules/pulsework'), 'junction');
  for (const name of ['tsx', 'zod']) {
    symlinkSync(join(ROOT, 'node_modules', name), join(root, 'node_modules', name), 'junction');
  }
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  writeFileSync(join(root, 'tsconfig.json'), TSCONFIG);
  mkdirSync(join(root, 'src'));
  writeFileSync(join(root, 'src/labels.ts'), handler);
  return root;
}

it("the README's first sample prints its output, and dead-letters a parcel without an address", async () => {
  const { handler, dev, publish, output } = readFirstSample();
  const options = { cwd: createProject(handler), env: {} };
  const run = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [CLI, ...args], options)).stdout;
  // The default ports may be in use on this machine.
  const worker = spawn(process.execPath, [CLI, ...dev, '--port', '0', '--no-dashboard'], options);
  const closed = once(worker, 'close');
  onTestFinished(async () => {
    worker.kill('SIGTERM');
    await closed;
  });
  let printed = '';
  for (const stream of [worker.stdout, worker.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      printed += String(chunk);
    });
  }
  await expect.poll(() => printed).toContain('broker at');

  await run(...publish);

  expect(output).toContain('P-1');
  await expect.poll(() => printed).toContain(`\n${output}`);

  await run('publish', 'parcels', '--data', '{"id":"P-2","address":""}');

  await expect.poll(() => printed).toContain('dead-lettered');
  writeFileSync(join(options.cwd, 'pulsework.config.ts'), CONFIG);
  await expect.poll(() => run('dead-letters', 'list')).toContain('no address');
  expect(printed).not.toContain('labelled P-2');
});
