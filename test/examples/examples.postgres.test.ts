// Runs the examples that need PostgreSQL, and compares their output with the expected output.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { ROOT } from '../architecture/source-files.js';
import { test } from '../support/servers/postgres/postgres-test.js';
import { runProgram } from '../support/process/run-node.js';

const names = readdirSync(join(ROOT, 'examples')).filter((name) => name.endsWith('-postgres'));

test.for(names)('example %s prints its expected output and leaves no schema behind', async (name, { postgres }) => {
  const env = { PULSAR_URL: '', DATABASE_URL: postgres.url };
  const run = await runProgram(`examples/${name}/main.ts`, { env });

  const stdout = readFileSync(join(ROOT, 'examples', name, 'expected-output.txt'), 'utf8');
  expect(run).toEqual({ stdout, stderr: '', exit: 0 });
  const { rows } = await postgres.pool.query(`SELECT nspname FROM pg_namespace WHERE nspname LIKE 'example_%'`);
  expect(rows).toEqual([]);
});
