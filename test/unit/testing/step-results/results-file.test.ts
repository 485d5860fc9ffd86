// A file of step results that is damaged or locked.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { addResults, readResults } from '../../../../src/testing/step-results/results-file.js';

/** The waits for the lock take no time. */
function createFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-results-'));
  const wait = vi.spyOn(Atomics, 'wait').mockReturnValue('timed-out').mockClear();
  onTestFinished(() => {
    wait.mockRestore();
    rmSync(folder, { recursive: true });
  });
  const waitedMs = () => wait.mock.calls.reduce((sum, [, , , ms = 0]) => sum + ms, 0);
  return { folder, file: join(folder, 'results.json'), waitedMs };
}

it.each(['[]', '5', 'null', '{ "run": 5 }'])('a file that contains %s is rejected', (text) => {
  const { file } = createFolder();
  writeFileSync(file, text);

  expect(() => readResults(file)).toThrow('expected an object of runs; correct the file or restore it');
});

it('a writer takes over the lock of a crashed process after ten seconds', () => {
  const { folder, file, waitedMs } = createFolder();
  mkdirSync(`${file}.lock`);
  addResults(file, { run: { step: 1 } });

  expect([readResults(file), waitedMs(), readdirSync(folder)]).toEqual([
    { run: { step: 1 } },
    10_000,
    ['results.json'],
  ]);
});

it('a writer fails at once if the lock cannot be created', () => {
  const { folder, waitedMs } = createFolder();
  const code = process.platform === 'win32' ? 'ENOENT' : 'ENAMETOOLONG';

  expect(() => addResults(join(folder, 'x'.repeat(255)), {})).toThrow(code);
  expect(waitedMs()).toBe(0);
});
