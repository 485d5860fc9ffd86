// A worker of one release. It writes each effect to a table of its own, and drains on SIGTERM.
import process from 'node:process';
import pg from 'pg';
import { Runtime } from '../../../src/index.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { wire } from '../../../src/wire.js';
import { Workflows } from '../../../src/workflow.js';
import { TICK_MS, definitionsOf, reportInputOf, type WorkerSettings } from './releases.js';

const settings = JSON.parse(process.argv[2] ?? '{}') as WorkerSettings;
const { name, changes } = settings;
const tell = (line: string) => void process.stdout.write(`${line}\n`);
const pool = new pg.Pool({ connectionString: settings.postgresUrl, max: 4 });
const definitions = definitionsOf(settings, async (...effect) => {
  await pool.query(`INSERT INTO ${name}_effects VALUES ($1, $2, $3)`, effect);
});
const ignore = () => undefined;
const runtime = await Runtime.start({
  transport: wire({ serviceUrl: settings.pulsarUrl }),
  handlers: [],
  logger: {
    debug: ignore,
    info: ignore,
    warn: ignore,
    error: (message, fields) => tell(`error ${message} ${JSON.stringify(fields)}`),
  },
});
const workflows = await Workflows.start({
  runtime,
  store: postgresWorkflowStore({ pool, schema: name }),
  definitions,
  scanIntervalMs: 500,
});
await workflows.schedules.set(`${name}-report`, 'report', {
  everyMs: TICK_MS,
  catchUp: 'all',
  input: reportInputOf(changes),
});
process.once('SIGTERM', () => void runtime.drain().then(() => pool.end()));
tell('ready');
