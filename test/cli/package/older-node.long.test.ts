// The packed command and library on a Node that is too old. The child lacks the same functions as Node 22.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildSync } from 'esbuild';
import { expect, it, onTestFinished } from 'vitest';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';

const REFUSAL = `Pulsework needs Node 26 or newer, but this is Node ${process.versions.node}; upgrade Node, also in each FROM line of a Dockerfile`;
const REMOVE_FEATURES = `
  for (const { prototype } of [Map, WeakMap]) {
    delete prototype.getOrInsert;
    delete prototype.getOrInsertComputed;
  }
  delete Error.isError;`;

function runOnOlderNode(...args: string[]) {
  const preload = `data:text/javascript,${encodeURIComponent(REMOVE_FEATURES)}`;
  return spawnSync(process.execPath, ['--import', preload, ...args], { cwd: PACKAGE_UNDER_TEST, encoding: 'utf8' });
}

it.for(['run', 'dev', '--version'])('`pulsework %s` stops with one line', (argument) => {
  expect(runOnOlderNode(INSTALLED_PROGRAM!, argument)).toMatchObject({
    status: 2,
    stdout: '',
    stderr: `error: ${REFUSAL}\n`,
  });
});

it.for(['pulsework', 'pulsework/wire', 'pulsework/embedded', 'pulsework/workflow', 'pulsework/testing'])(
  'a program that imports %s stops before its own code runs',
  (entryPoint) => {
    const program = `import '${entryPoint}'; console.log('started');`;

    const { status, stdout, stderr } = runOnOlderNode('--input-type=module', '--eval', program);

    expect({ status, stdout }).toEqual({ status: 1, stdout: '' });
    expect(stderr).toContain(REFUSAL);
  },
);

it('a bundled worker stops too, although its bundler drops unused modules', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-bundle-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const outfile = join(folder, 'worker.mjs');
  const contents = `import { Runtime } from 'pulsework'; console.log(typeof Runtime.start);`;
  const stdin = { contents, resolveDir: PACKAGE_UNDER_TEST! };
  buildSync({ stdin, outfile, bundle: true, platform: 'node', format: 'esm' });

  const { status, stdout, stderr } = runOnOlderNode(outfile);

  expect({ status, stdout }).toEqual({ status: 1, stdout: '' });
  expect(stderr).toContain(REFUSAL);
});
