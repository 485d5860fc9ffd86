// The `mutations` campaign on a small repository, with the real git and Vitest.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { changedMutants } from '../../../campaign/mutations/changed-mutants.js';
import { CheckoutCopy } from '../../../campaign/mutations/checkout-copy.js';
import { findSurvivors } from '../../../campaign/mutations/find-survivors.js';
import { describeMutant } from '../../../campaign/mutations/mutants.js';
import { VitestRuns } from '../../../campaign/mutations/vitest-runs.js';
import { ROOT } from '../../../support/repository-root.js';
import { skipWithoutProgram } from '../../../support/programs.js';

const RELEASED = 'export const isOld = (n) => n === 0;\n';
const CHANGED = `${RELEASED}export const isTested = (n) => n === 1;
export const isUntested = (n) => n === 2;
export function countDown(n) { while (n !== 0) n--; }
`;
const SUITE = { projects: ['unit'], paths: [] };

beforeEach((context) => skipWithoutProgram(context, 'git'));

function smallRepository() {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-small-repository-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (path: string, text: string) => writeFileSync(join(root, path), text);
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, stdio: 'pipe' });
  const testOf = (body: string) => `import * as code from './src/code.ts'; it('works', () => { ${body} });`;
  mkdirSync(join(root, 'src'));
  symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'), 'junction');
  write('.gitignore', 'node_modules');
  write('vitest.config.mjs', "export default { test: { name: 'unit', globals: true } };");
  write('src/code.ts', RELEASED);
  git('init');
  git('add', '--all');
  git('-c', 'user.name=Test', '-c', 'user.email=test@example.com', 'commit', '--no-gpg-sign', '--message=Release');
  write('src/code.ts', CHANGED);
  write('values.test.ts', testOf('expect(code.isTested(0)).toBe(false);'));
  write('loop.test.ts', testOf('code.countDown(3);'));

  const copy = new CheckoutCopy(root);
  onTestFinished(() => copy.remove());
  const mutants = changedMutants(root, 'HEAD').filter(({ replacement }) => replacement === 'true');
  return { root, copy, mutants };
}

it('finds the survivor among the changed lines, and leaves the checkout alone', async () => {
  const { root, copy, mutants } = smallRepository();

  const { caught, survivors } = await findSurvivors(mutants.slice(0, 2), [() => SUITE], new VitestRuns(copy));
  copy.remove();

  expect(mutants.map(({ line }) => line)).toEqual([2, 3, 4]);
  expect([...caught]).toEqual([[mutants[0], 'values.test.ts']]);
  expect(survivors.map(describeMutant)).toEqual(['src/code.ts:3: `n === 2` became `true`']);
  expect(readFileSync(join(root, 'src/code.ts'), 'utf8')).toBe(CHANGED);
  expect([existsSync(copy.folder), existsSync(join(ROOT, 'node_modules/vitest'))]).toEqual([false, true]);
});

it('ends a run in an endless loop, and blames the file that was running', async () => {
  const { copy, mutants } = smallRepository();

  const run = await new VitestRuns(copy, 2_000).run(SUITE, ['loop.test.ts'], mutants.slice(2));

  expect(run).toEqual({ passed: [], failed: ['loop.test.ts'] });
});
