// Test processes that share one file of step results.
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { readResults } from '../../src/testing/step-results/results-file.js';
import { ROOT } from '../support/repository-root.js';

const WRITER = `
  import { addResults } from './src/testing/step-results/results-file.ts';
  const [file, name] = process.argv.slice(1);
  for (let step = 0; step < 100; step++) addResults(file, { run: { [name + step]: step } });`;

test('processes that write at the same time lose no result, and leave no lock', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-results-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'results.json');
  const flags = ['--import=tsx', '--input-type=module', '--eval', WRITER];

  await Promise.all(
    ['a', 'b', 'c'].map((name) => promisify(execFile)(process.execPath, [...flags, file, name], { cwd: ROOT })),
  );

  expect(Object.keys(readResults(file)['run'] ?? {})).toHaveLength(300);
  expect(readdirSync(folder)).toEqual(['results.json']);
});
