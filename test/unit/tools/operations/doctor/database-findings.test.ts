// How `doctor` words the table sizes, connection limits and errors of a database. The PostgreSQL tests use a server.
import { expect, it } from 'vitest';
import { PulseworkError } from '../../../../../src/index.js';
import { databaseFindings } from '../../../../../src/tools/operations/doctor/database-findings.js';
import { STORE_DATABASE_KEY, type DatabaseInspection } from '../../../../../src/ports/store-database.js';

type Feature = 'workflows' | 'outbox';

function findingsFrom(inspect: () => Promise<Partial<DatabaseInspection>>, feature: Feature = 'workflows') {
  const store = { [STORE_DATABASE_KEY]: { name: 'main', pool: {}, inspect } };
  return databaseFindings({ [feature]: { store } }, []);
}

function findingsOf(facts: Partial<DatabaseInspection>, feature?: Feature) {
  const inspect = async () => ({ version: 16, clockSkewMs: 0, poolSize: 10, maxConnections: 100, ...facts });
  return findingsFrom(inspect, feature);
}

const problemsOf = async (...args: Parameters<typeof findingsOf>) =>
  (await findingsOf(...args)).filter(({ status }) => status !== 'ok');

it.each([
  ['has no note if no table size is known', [], []],
  [
    'notes the size of each table',
    ['runs 48 MB', 'inbox 1 MB'],
    ['store "main": the tables and their indexes use: runs 48 MB, inbox 1 MB'],
  ],
])('doctor %s', async (_, tableSizes, notes) => {
  const messages = (await findingsOf({ tableSizes })).map(({ message }) => message);

  expect(messages.filter((message) => message.startsWith('store'))).toEqual(notes);
});

it.each([
  ['server', /"too many clients"$/, 'max_connections'],
  ['role', /can delay its lease renewals and run twice$/, 'the CONNECTION LIMIT of the role'],
] as const)('too low a connection limit of the %s is an optional warning', async (scope, effect, setting) => {
  expect(await problemsOf({ connectionLimit: { scope, allowed: 12, needed: 13 } })).toEqual([
    {
      check: 'pool',
      status: 'warning',
      message: expect.stringMatching(effect),
      fix: `lower the "max" pool option, or raise ${setting} to allow 13 or more`,
      isOptional: true,
    },
  ]);
});

it.each([
  ['is not known', undefined, 'workflows'],
  ['is just enough', { scope: 'role', allowed: 13, needed: 13 }, 'workflows'],
  ['concerns no workflow store', { scope: 'role', allowed: 12, needed: 13 }, 'outbox'],
] as const)('a connection limit that %s is no problem', async (_, connectionLimit, feature) => {
  expect(await problemsOf({ connectionLimit }, feature)).toEqual([]);
});

it.each([
  { code: 'STORE_UNREACHABLE', fix: "check the pool's options and that the server is running" },
  { code: 'STORE_FORMAT_UNKNOWN', fix: 'check the "schema" option and the version of Pulsework' },
] as const)('doctor suggests the matching fix if the inspection fails with $code', async ({ code, fix }) => {
  const findings = await findingsFrom(() => Promise.reject(new PulseworkError(code, 'the inspection failed')));

  expect(findings).toContainEqual({ check: 'database', status: 'error', message: 'the inspection failed', fix });
});
