// Every example runs on the embedded broker, writes exactly what its expected-output.txt says and nothing on standard
// error. The order service is what `npm start` runs, so its ways of taking and rejecting input are tried too.
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { runProgram, type ProgramOptions, type ProgramRun } from '../support/process/run-node.js';
import { ROOT, repositoryFiles, textOf } from './source-files.js';

const names = readdirSync(join(ROOT, 'examples')).filter((name) => /^\d\d-/.test(name));
const ORDER_SERVICE = 'examples/20-order-service/main.ts';
const orders = textOf('examples/01-first-handler/orders.ndjson').trimEnd().split('\n');

/** Whatever broker the tests of this run use, these examples use none. */
function runEmbedded(program: string, options: ProgramOptions = {}): Promise<ProgramRun> {
  return runProgram(program, { ...options, env: { PULSAR_URL: '' } });
}

/** test/examples/examples.postgres.test.ts runs these. */
const needsPostgres = (name: string): boolean => name.endsWith('-postgres');

it.each(names.filter((name) => !needsPostgres(name)))('example %s prints its expected output', async (name) => {
  const run = await runEmbedded(`examples/${name}/main.ts`);

  expect(run).toEqual({ stdout: textOf(`examples/${name}/expected-output.txt`), stderr: '', exit: 0 });
});

it.each(names.filter(needsPostgres))(
  'example %s exits with a one-line error when DATABASE_URL is not set',
  async (name) => {
    const run = await runProgram(`examples/${name}/main.ts`, { env: { PULSAR_URL: '', DATABASE_URL: '' } });

    const stderr = expect.stringMatching(/^this example needs a PostgreSQL: set DATABASE_URL, .*\n$/) as string;
    expect(run).toEqual({ stdout: '', stderr, exit: 1 });
  },
);

it('the input data of the order service has at least 200 orders, both ASCII and non-ASCII', () => {
  // oxlint-disable-next-line no-control-regex -- all of ASCII
  const isAscii = (line: string): boolean => /^[\x00-\x7f]*$/.test(line);

  expect(orders.length).toBeGreaterThanOrEqual(200);
  expect(orders.filter(isAscii).length).toBeGreaterThan(40);
  expect(orders.filter((line) => !isAscii(line)).length).toBeGreaterThan(50);
});

it('the order service reads orders from standard input', async () => {
  const run = await runEmbedded(ORDER_SERVICE, { args: ['-'], input: `${orders.slice(0, 20).join('\n')}\n\nnot json` });

  expect(run.stdout).toContain('orders from standard input\n21 lines\n');
  expect(run.stdout).toMatch(/^orders handled {3}20$/m);
  expect(run.stdout).toMatch(/^ {4}line 22, attempt 1: payload is not valid json/m);
  expect(run.exit).toBe(0);
});

it.each([
  ['SIGINT', 130],
  ['SIGTERM', 143],
] as const)('the order service shuts down gracefully on %s, even while it waits for input', async (name, exit) => {
  const run = await runEmbedded(ORDER_SERVICE, {
    args: ['-'],
    inputStaysOpen: true,
    signal: { name, after: 'orders from standard input' },
  });

  expect(run.stdout).toMatch(/^interrupted$/m);
  expect(run.stdout).toMatch(/^orders handled /m);
  expect(run).toMatchObject({ stderr: '', exit });
});

it('every example reports a failed start in one line that names the broker URL', async () => {
  const PULSAR_URL = 'pulsar://127.0.0.1:1';
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-broker-'));
  const program = join(folder, 'main.mts');
  const broker = JSON.stringify(join(ROOT, 'examples/broker.ts'));
  // As a start ends that found nobody there, without the half minute for which it looks.
  writeFileSync(
    program,
    `import { PulseworkError } from 'pulsework';
     import { startFailed } from ${broker};
     await Promise.reject(new PulseworkError('START_FAILED', 'nobody is there')).catch(startFailed);`,
  );
  const run = await runProgram(program, { env: { PULSAR_URL }, tsconfig: join(ROOT, 'tsconfig.json') });
  rmSync(folder, { recursive: true });

  const stderr = `connecting to ${PULSAR_URL}\ncannot start on ${PULSAR_URL}: nobody is there\n`;
  expect(run).toEqual({ stdout: '', stderr, exit: 1 });
  // One whose main program only starts another has the start there.
  const startsSo = (name: string): boolean =>
    ['main.ts', 'service.ts'].some((file) => {
      const path = `examples/${name}/${file}`;
      return repositoryFiles.includes(path) && textOf(path).includes('.catch(startFailed)');
    });
  expect(names.filter((name) => !startsSo(name))).toEqual([]);
});

it.each([
  {
    what: 'a missing file',
    path: 'no-such-file.ndjson',
    says: /^cannot read no-such-file\.ndjson: ENOENT.*\n$/,
  },
  { what: 'a folder', path: 'examples', says: /^cannot read examples: it is not a file\n$/ },
])('the order service rejects $what with a one-line error', async ({ path, says }) => {
  const run = await runEmbedded(ORDER_SERVICE, { args: [path] });

  expect(run.stderr).toMatch(says);
  expect(run).toMatchObject({ stdout: '', exit: 1 });
});
