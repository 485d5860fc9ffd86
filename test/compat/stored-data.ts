// Archives of the data that a release stored, and the report that the same release printed after resuming from them.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliCompressSync, brotliDecompressSync, constants, gunzipSync } from 'node:zlib';
import Database from 'libsql';
import { days } from '../../src/index.js';
import type { PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { runProgram } from '../support/process/run-node.js';

export type Database = 'sqlite' | 'postgres';

export const COMMIT_BY_VERSION = {
  '0.0.0': '141e795',
  '0.1.0': '76e3c06c',
  '1.0.0': '1a0a6bcc',
  '1.1.0': 'e8249abd',
  '1.2.0': '506a99dd',
  '1.3.0': 'ec2c1536',
  '1.4.0': '58a041da',
  '1.5.0': '5931a704',
  '1.6.0': '2bf3beae',
  '1.7.0': 'ee226efd',
  '1.8.0': '561143c6',
  '1.9.0': 'a15108ca',
  '2.0.0': '1ae537ed',
} as const;
export const RELEASES = Object.values(COMMIT_BY_VERSION);
export type Release = (typeof RELEASES)[number];
/** The oldest release. */
export const RELEASE = COMMIT_BY_VERSION['0.0.0'];
export const LAST_RELEASE = RELEASES.at(-1)!;
/** The releases from 1.0.0 on. */
export const STABLE_RELEASES = RELEASES.slice(2);
export const DUMP_FILE = 'postgres.sql';
/** A service may use further schemas whose names begin with this one. */
export const DUMP_SCHEMA = 'released_schema';

const VERSION_BY_COMMIT = new Map(Object.entries(COMMIT_BY_VERSION).map(([version, commit]) => [commit, version]));

export const releaseFile = (release: Release, name: string) =>
  fileURLToPath(new URL(`${VERSION_BY_COMMIT.get(release)}/${name}`, import.meta.url));

export function archive(release: Release, dir: string, database: Database): void {
  const names = readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter(
    (name) => !name.endsWith('-shm') && statSync(join(dir, name)).isFile(),
  );
  const files = names.map((name) => [name, readFileSync(join(dir, name), 'hex')]);
  // A write-ahead log repeats its pages far apart, which only a large window finds.
  const params = { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS };
  const packed = brotliCompressSync(JSON.stringify(files), { params });
  writeFileSync(releaseFile(release, `${database}-data.json.br`), packed);
}

/** Returns the name and the hexadecimal content of each file. The archives up to 1.7.0 use gzip. */
function archivedFiles(release: Release, database: Database): [string, string][] {
  const path = releaseFile(release, `${database}-data.json`);
  const json = existsSync(`${path}.br`)
    ? brotliDecompressSync(readFileSync(`${path}.br`))
    : gunzipSync(readFileSync(`${path}.gz`));
  return JSON.parse(json.toString()) as [string, string][];
}

export function releasedReport(release: Release, database: Database): object {
  return JSON.parse(readFileSync(releaseFile(release, `${database}-report.json`), 'utf8')) as object;
}

/** Outcomes expire by the database's clock, which the services cannot set. Without this, an archive would age. */
const OUTCOME_EXTENSION_MS = days(36_000);

function extendSqliteOutcomes(dir: string): void {
  for (const name of readdirSync(dir, { recursive: true, encoding: 'utf8' })) {
    if (!/(keys|application)\.db$/.test(name)) continue;
    const database = new Database(join(dir, name));
    if (database.prepare("SELECT 1 FROM sqlite_master WHERE name = 'pulsework_idempotency'").all().length > 0) {
      database.exec(
        `UPDATE pulsework_idempotency SET until_ms = until_ms + ${OUTCOME_EXTENSION_MS} WHERE outcome IS NOT NULL`,
      );
    }
    database.close();
  }
}

async function restoreDump(dir: string, postgres: PostgresPlace): Promise<void> {
  const pool = postgres.newPool();
  await pool.query(readFileSync(join(dir, DUMP_FILE), 'utf8').replaceAll(DUMP_SCHEMA, postgres.schema));
  for (const schema of await restoredSchemas(postgres)) {
    await pool.query(
      `UPDATE ${schema}.idempotency SET until = until + interval '${OUTCOME_EXTENSION_MS / 1_000} seconds' WHERE outcome IS NOT NULL`,
    );
  }
}

async function restoredSchemas({ pool, schema }: PostgresPlace): Promise<string[]> {
  const { rows } = await pool.query<{ name: string }>(
    'SELECT nspname AS name FROM pg_namespace WHERE starts_with(nspname, $1)',
    [schema],
  );
  return rows.map(({ name }) => name);
}

async function dropRestoredSchemas(postgres: PostgresPlace): Promise<void> {
  for (const schema of await restoredSchemas(postgres)) await postgres.pool.query(`DROP SCHEMA ${schema} CASCADE`);
}

/** Restores the archive and runs the released service on the current source. Returns its report. */
export async function resumeStoredData(release: Release, postgres?: PostgresPlace): Promise<unknown> {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-compat-'));
  try {
    for (const [name, hex] of archivedFiles(release, postgres ? 'postgres' : 'sqlite')) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      writeFileSync(join(dir, name), hex, 'hex');
    }
    if (postgres === undefined) extendSqliteOutcomes(dir);
    else await restoreDump(dir, postgres);
    const args = ['resume', dir, ...(postgres ? [postgres.url, postgres.schema] : [])];
    const { exit, stdout, stderr } = await runProgram(releaseFile(release, 'service.ts'), { args });
    if (exit !== 0) throw new Error(`the service exited with ${exit}: ${stderr}`);
    // This workflow had not started under 141e795, so it is a new run whose key ends in a random seed.
    return JSON.parse(stdout.replace(/(order\/queued\/1\/0)@\w+/, '$1'));
  } finally {
    rmSync(dir, { recursive: true, force: true });
    if (postgres !== undefined) await dropRestoredSchemas(postgres);
  }
}
