// A worker written against release a15108ca that stores runs which have met a failure, a cancellation or a repair. Do not
// adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Runtime, minutes, systemClock, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows } from 'pulsework/workflow';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { until, writing } from '../1.5.0/workflows.js';
import { definitions, effects, keys, repaired } from './workflows.js';

const ABORTED_NAMES = ['aborted', 'aborted-value'];
const SAGA_NAMES = ['exhausted', 'exhausted-undoable', ...ABORTED_NAMES, 'parent', 'refused'];
const KEYED_ID = 'Åsa 注文 1';
const RUNS = [
  ...SAGA_NAMES.flatMap((name) => ['caught', 'refunding', 'ended'].map((id) => ({ name, id }))),
  ...['resumed', 'marked', 'resumed later', 'marked later'].map((id) => ({ name: 'stuck', id })),
  ...['plain', 'from', 'later'].map((id) => ({ name: 'retried', id })),
  { name: 'branched', id: 'kept' },
  { name: 'lossy', id: 'passed' },
  { name: 'keyed', id: KEYED_ID },
];
const FORK = { name: 'retried', id: 'fork' };

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, 'a15108ca');
mkdirSync(dir, { recursive: true });
/** The idempotency keys that the first process has used. */
const KEYS_FILE = join(dir, 'keys.json');

const offsetMs = Date.UTC(2024, 0, 1, writing ? 0 : 2) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();

/** The status in which the first process left each run. */
const stored: Record<string, unknown> = {};
await stores.workflows.open();
for (const key of [...RUNS, FORK]) stored[`${key.name} ${key.id}`] = (await stores.workflows.get(key))?.status;

const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [] });
const workflows = await Workflows.start({ runtime, store: stores.workflows, definitions, scanIntervalMs: 200 });

function untilStatus(name: string, id: string, ...statuses: string[]): Promise<void> {
  return until(async () => statuses.includes((await workflows.describe(name, id))?.status ?? ''));
}

function untilSignalIsAwaited(name: string, id: string): Promise<void> {
  return until(async () => (await workflows.describe(name, id))?.waits[0]?.name === 'go');
}

/** Waits until a step or compensation has asked for another attempt in an hour. */
function untilAttemptIsPostponed(name: string, id: string): Promise<void> {
  return until(async () => {
    const waits = (await workflows.describe(name, id))?.waits ?? [];
    return waits.some(({ untilMs = 0 }) => untilMs > clock.now() + minutes(30));
  });
}

async function writeSagas(): Promise<void> {
  for (const name of ABORTED_NAMES) {
    for (const id of ['refunding', 'ended']) {
      await until(() => effects[`${name} ${id}`]?.includes('book') === true);
      await workflows.cancel(name, id);
    }
  }
  for (const name of SAGA_NAMES) {
    await untilSignalIsAwaited(name, 'caught');
    await untilAttemptIsPostponed(name, 'refunding');
    await untilStatus(name, 'ended', 'failed', 'cancelled');
  }
}

async function writeStuckRefunds(): Promise<void> {
  for (const { name, id } of RUNS) if (name === 'stuck') await untilStatus(name, id, 'stuck');
  repaired.add('resumed');
  await workflows.resume('stuck', 'resumed');
  await workflows.markDone('stuck', 'marked', 'charge');
  for (const id of ['resumed', 'marked']) await untilAttemptIsPostponed('stuck', id);
}

async function writeRetries(): Promise<void> {
  for (const id of ['plain', 'from', 'later']) await untilStatus('retried', id, 'failed');
  await untilStatus('branched', 'kept', 'failed');
  for (const id of ['plain', 'from', 'fork', 'kept']) repaired.add(id);
  await workflows.fork('retried', 'plain', { id: FORK.id });
  await workflows.retry('retried', 'plain');
  await workflows.retry('retried', 'from', { from: 'quote' });
  await workflows.retry('branched', 'kept');
  for (const id of ['plain', 'from', 'fork']) await untilSignalIsAwaited('retried', id);
  await untilSignalIsAwaited('branched', 'kept');
}

async function write(): Promise<void> {
  for (const { name, id } of RUNS) await workflows.start(name, { id, input: null });
  await workflows.signal('lossy', 'passed', 'ping');
  await writeSagas();
  await writeStuckRefunds();
  await writeRetries();
  await untilSignalIsAwaited('lossy', 'passed');
  await untilAttemptIsPostponed('keyed', KEYED_ID);

  writeFileSync(KEYS_FILE, JSON.stringify(keys));
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function resume(): Promise<object> {
  await workflows.resume('stuck', 'resumed later');
  await workflows.markDone('stuck', 'marked later', 'charge');
  await workflows.retry('retried', 'later');

  const runs: Record<string, unknown> = {};
  for (const { name, id } of [...RUNS, FORK]) {
    if (id === 'caught' || ['retried', 'branched', 'lossy'].includes(name)) await workflows.signal(name, id, 'go');
    await untilStatus(name, id, 'completed', 'failed', 'cancelled', 'blocked');
    const { status, result } = (await workflows.describe(name, id))!;
    const label = `${name} ${id}`;
    runs[label] = { stored: stored[label], status, result, effects: effects[label] ?? [] };
  }

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  const earlierKeys = JSON.parse(readFileSync(KEYS_FILE, 'utf8')) as typeof keys;
  return {
    runs,
    childEffects: Object.keys(effects).filter((label) => label.startsWith('ticket ')),
    keepsKey: keys[KEYED_ID] === earlierKeys[KEYED_ID],
  };
}

export const report = await (writing ? write() : resume());
