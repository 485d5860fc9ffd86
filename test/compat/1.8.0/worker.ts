// A worker written against release 561143c6 that stores what was new in it. Do not adapt it to later releases.
// `write` runs six times, and a workflow kills the process each time. `resume` finishes the work two hours later.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, hours, minutes, systemClock, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows } from 'pulsework/workflow';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { until, writing } from '../1.5.0/workflows.js';
import { LEASE_MS, definitions, effects } from './workflows.js';

/** The parts before it are the first crash of the run `blocked`, and its three takeovers. */
const PART_THAT_BLOCKS = 4;
const RUNS = [
  { name: 'payment', id: 'open' },
  { name: 'crashing', id: 'blocked' },
  { name: 'crashing', id: 'counted' },
];

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, '561143c6');
mkdirSync(dir, { recursive: true });

const part = Number(process.env['PART_OF_561143C6'] ?? 0);
const startedAtMs = Date.UTC(2024, 0, 1) + (writing ? minutes(part) : hours(2));
const offsetMs = startedAtMs - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();

/** The runs as the last part left them. */
const stored: Record<string, unknown> = {};
await stores.workflows.open();
for (const key of RUNS) {
  const record = await stores.workflows.get(key);
  stored[key.id] = {
    status: record?.status,
    error: record?.error?.name,
    deaths: record?.error?.fields?.['workerDeaths'],
  };
}

const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [] });
const workflows = await Workflows.start({
  runtime,
  store: stores.workflows,
  definitions,
  scanIntervalMs: 200,
  leaseMs: LEASE_MS,
});

async function write(): Promise<never> {
  if (part === 0) await workflows.start('crashing', { id: 'blocked', input: null });
  if (part === PART_THAT_BLOCKS) {
    await until(async () => (await workflows.describe('crashing', 'blocked'))?.status === 'blocked');
    await workflows.start('payment', { id: 'open', input: null });
    await until(() => effects.length > 1);
    await workflows.start('crashing', { id: 'counted', input: null });
  }
  await sleep(minutes(1));
  throw new Error(`no workflow has killed part ${part}`);
}

async function resume(): Promise<object> {
  const results: Record<string, unknown> = {};
  await until(async () => (await workflows.describe('crashing', 'blocked'))?.status !== 'blocked');
  for (const { name, id } of RUNS) {
    const result = workflows.handle(name, id).result({ timeoutMs: minutes(1) });
    results[id] = await result.catch((error: unknown) => (error as { code: string }).code);
  }

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  return { stored, results, effects };
}

export const report = await (writing ? write() : resume());
