// `waiting-cost`: times `status` and `workflows show` of two built checkouts in turn, with 100,000 queued workflows.
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { performance } from 'node:perf_hooks';
import process from 'node:process';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import Database from 'libsql';
import pg from 'pg';
import { minutes } from '../../../src/index.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import type { WorkflowStore } from '../../../src/workflow.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';
import { createPlace, startServers, stopServers, type Place } from './servers.js';

const WORKFLOWS = 100_000;
/** Single commands vary by a third. */
const ROUNDS = 15;
const MAX_RATIO = 2;
const PROGRAM = 'dist/src/cli/bin.js';
/** What this checkout must print, so that the time includes the counting. */
const OUTPUT_BY_COMMAND = { status: /a limit +100,000/, 'workflows show scan last': /about 99,999 ahead/ };

const results: string[] = [];

export const waitingCostCampaign: Campaign = {
  name: 'waiting-cost',
  says: 'with 100,000 queued workflows, status and show take at most twice as long as in the built checkout --release',
  defaultRuns: 1,
  runLimitMs: minutes(15),
  choices: { release: [] },
  async setUp({ release = '' }) {
    if (release === '') return 'name a built checkout of a release with --release';
    const unbuilt = [release, ROOT].find((checkout) => !existsSync(join(checkout, PROGRAM)));
    return unbuilt === undefined ? startServers() : `run "npm run build" in ${unbuilt}`;
  },
  async run(_seed, _minutes, { release = '' }) {
    const place = await createPlace();
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-waiting-'));
    const violations: string[] = [];
    try {
      const stores = { PostgreSQL: await fillPostgres(place), SQLite: await fillSqlite(join(folder, 'workflows.db')) };
      for (const [storeName, store] of Object.entries(stores)) {
        for (const [command, output] of Object.entries(OUTPUT_BY_COMMAND)) {
          const before: number[] = [];
          const after: number[] = [];
          for (let round = 0; round < ROUNDS; round++) {
            before.push(await timeCommand(resolve(release), { command, store, place, folder }, /./));
            after.push(await timeCommand(ROOT, { command, store, place, folder }, output));
          }
          const ratio = median(after) / median(before);
          const result = `"${command}" on ${storeName} took ${ratio.toFixed(2)} times as long (${median(after)} ms against ${median(before)} ms)`;
          results.push(result);
          if (ratio > MAX_RATIO) violations.push(result);
        }
      }
      return violations;
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  },
  summary: () => results.join('\n'),
  tearDown: stopServers,
};

interface Call {
  readonly command: string;
  /** The source code that creates the store. */
  readonly store: string;
  readonly place: Place;
  readonly folder: string;
}

async function timeCommand(checkout: string, { command, store, place, folder }: Call, output: RegExp): Promise<number> {
  const urlOf = (entry: string) => JSON.stringify(pathToFileURL(join(checkout, `dist/src/${entry}.js`)).href);
  writeFileSync(
    join(folder, 'pulsework.config.mjs'),
    `import { postgresWorkflowStore } from ${urlOf('postgres')};
     import { sqliteWorkflowStore } from ${urlOf('sqlite')};
     import { defineWorkflow } from ${urlOf('workflow')};
     import { createRequire } from 'node:module';
     const require = createRequire(${urlOf('index')});
     const input = { '~standard': { version: 1, vendor: 'campaign', validate: (value) => ({ value }) } };
     const scan = defineWorkflow({ name: 'scan', version: 1, input, limits: { concurrency: 1 }, run: async () => {} });
     export default { namespace: '${place.namespace}', status: true, workflows: { store: ${store}, definitions: [scan] } };`,
  );
  const options = { cwd: folder, env: { ...process.env, ...place.env } };
  const startedMs = performance.now();
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [join(checkout, PROGRAM), ...command.split(' ')],
    options,
  );
  if (!output.test(stdout)) throw new Error(`"${command}" printed: ${stdout}`);
  return Math.round(performance.now() - startedMs);
}

/** The other workflows are earlier copies of this one. */
async function storeQueuedWorkflow(store: WorkflowStore): Promise<void> {
  const key = { name: 'scan', id: 'last' };
  const nowMs = Date.now();
  await store.open();
  await store.start(key, { version: 1, seed: 'seed', attributes: {}, input: { text: 'x'.repeat(200) } }, nowMs);
  const { epoch, writeVersion } = (await store.acquire(key, { owner: 'campaign', nowMs, leaseMs: 1 }))!;
  const waits = [{ command: 'signal', name: 'the limit of the workflow type', limiter: 'type' }] as const;
  const write = { epoch, expectedVersion: writeVersion, nowMs, entries: [], consumed: [], outgoing: [] };
  await store.write(key, { ...write, change: { status: 'running', waits }, release: { seen: 0 } });
  await store.close();
}

async function fillPostgres({ postgresUrl, schema }: Place): Promise<string> {
  const pool = new pg.Pool({ connectionString: postgresUrl });
  try {
    await storeQueuedWorkflow(postgresWorkflowStore({ pool, schema }));
    const same = 'name, beginning, version, run, seed, input, status, waits';
    await pool.query(`INSERT INTO ${schema}.workflow (key, id, created_ms, run_started_ms, ${same})
      SELECT key || n, id || n, created_ms - n, run_started_ms - n, ${same}
      FROM ${schema}.workflow, generate_series(1, ${WORKFLOWS - 1}) n`);
    await pool.query(`VACUUM ANALYZE ${schema}.workflow`);
  } finally {
    await pool.end();
  }
  const options = JSON.stringify({ connectionString: postgresUrl, allowExitOnIdle: true });
  return `postgresWorkflowStore({ pool: new (require('pg').Pool)(${options}), schema: '${schema}' })`;
}

async function fillSqlite(path: string): Promise<string> {
  await storeQueuedWorkflow(sqliteWorkflowStore({ path, driver: Database }));
  const database = new Database(path);
  const same = 'name, status, epoch, until_ms, write_version, last_epoch, was_released';
  database.exec(`WITH RECURSIVE copies (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copies WHERE n < ${WORKFLOWS - 1})
    INSERT INTO pulsework_workflow (id, created_ms, state, ${same})
    SELECT id || n, created_ms - n, json_set(state, '$.runStartedMs', created_ms - n), ${same}
    FROM pulsework_workflow, copies;
    PRAGMA wal_checkpoint(TRUNCATE)`);
  database.close();
  return `sqliteWorkflowStore({ path: ${JSON.stringify(path)} })`;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)]!;
}
