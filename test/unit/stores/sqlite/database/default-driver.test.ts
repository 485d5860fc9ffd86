// The SQLite driver of a store that names none. Each case has its own process, because the choice lasts for a process.
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { runProgram } from '../../../../support/process/run-node.js';
import { ROOT } from '../../../../support/repository-root.js';

const PROGRAM = 'test/support/process/default-driver-program.ts';

const CASES = [
  { name: 'node:sqlite, although both addons are installed', args: [], driver: 'node:sqlite' },
  { name: 'an imported better-sqlite3', args: ['better-sqlite3'], driver: 'better-sqlite3' },
  {
    name: 'better-sqlite3 that was imported for one platform',
    args: [`better-sqlite3/${process.platform}-${process.arch}`],
    driver: 'better-sqlite3',
  },
  { name: 'an imported libsql', args: ['libsql'], driver: 'libsql' },
  { name: 'libsql that was imported with its promise API', args: ['libsql/promise'], driver: 'libsql' },
  { name: 'better-sqlite3 if both addons were imported', args: ['libsql', 'better-sqlite3'], driver: 'better-sqlite3' },
  { name: 'the same after a later import', args: ['then', 'libsql'], driver: 'node:sqlite node:sqlite' },
];

it.for(CASES)('the default driver is $name', async ({ args, driver }) => {
  const run = await runProgram(PROGRAM, { args });

  expect(run).toEqual({ stdout: `${driver}\n`, stderr: '', exit: 0 });
});

it('an imported addon that lacks its binary is passed over', async () => {
  const project = mkdtempSync(join(tmpdir(), 'pulsework-addon-'));
  onTestFinished(() => rmSync(project, { recursive: true }));
  const addon = join(project, 'node_modules', 'better-sqlite3');
  for (const name of ['package.json', 'lib']) {
    cpSync(join(ROOT, 'node_modules', 'better-sqlite3', name), join(addon, name), { recursive: true });
  }

  const run = await runProgram(PROGRAM, { args: [pathToFileURL(join(addon, 'lib', 'index.js')).href] });

  expect(run).toEqual({ stdout: 'node:sqlite\n', stderr: '', exit: 0 });
});
