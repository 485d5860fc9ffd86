// A worker written against release ee226efd that stores what was new in it. Do not adapt it to later releases.
// `write` runs twice, and each time leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, hours, minutes, poison, success, systemClock, topic, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows } from 'pulsework/workflow';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { until, writing } from '../1.5.0/workflows.js';
import { LEASE_MS, definitions, effects, entries } from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, 'ee226efd');
mkdirSync(dir, { recursive: true });

const isFirstPart = process.env['PART_OF_EE226EFD'] === 'first';
const writtenAtMs = Date.UTC(2024, 0, 1, 0, isFirstPart ? 29 : 30);
const offsetMs = writtenAtMs + (writing ? 0 : hours(2)) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();

const readings = topic<string>('readings');
const batches: string[] = [];
/** Both parts of `write` crash in it, the second while the batch reruns together. */
const meter = defineHandler({
  name: 'meter',
  source: readings,
  subscription: 'meter',
  batch: { maxMessages: 3, maxWaitMs: 1_000 },
  redelivery: { maxDeliveries: 5 },
  async handle(deliveries) {
    batches.push(`${deliveries.length} in attempt ${deliveries[0]?.attempt}`);
    if (writing) await sleep(hours(1));
    return success();
  },
});

const forms = topic<string>('forms');
const clerk = defineHandler({ name: 'clerk', source: forms, subscription: 'clerk', handle: () => poison('illegible') });

/** The dead letter of `clerk`, which has its schema only in a property. */
const letters: object[] = [];
const archivist = defineHandler({
  name: 'archivist',
  source: 'forms-clerk-DLQ',
  subscription: 'archivist',
  initialPosition: 'earliest',
  async handle({ properties }) {
    letters.push({ schema: properties['pulsework-schema'] });
    if (writing) await sleep(hours(1));
    return success();
  },
});

const forwarded: object[] = [];
const ledger = defineHandler({
  name: 'ledger',
  source: entries,
  subscription: 'ledger',
  handle({ payload }) {
    forwarded.push(payload);
    return success();
  },
});

const runtime = await Runtime.start({
  transport: embedded({ broker }),
  handlers: [meter, clerk, archivist, ledger],
  attemptStore: stores.attempts,
});
const workflows = await Workflows.start({
  runtime,
  store: stores.workflows,
  definitions,
  scanIntervalMs: 200,
  leaseMs: LEASE_MS,
  redact: [/sk_\d+/],
});

async function writeFirstPart(): Promise<void> {
  await Promise.all(['a', 'b', 'c'].map((reading) => runtime.publisher(readings).publish(reading)));
}

async function writeSecondPart(): Promise<void> {
  await until(() => batches.length > 0);
  await workflows.start('seating', { id: 'open', input: null });
  await until(() => effects.length > 1);

  await workflows.start('upload', { id: 'open', input: null });
  await workflows.start('posting', { id: 'open', input: { event: { $type: 'bank.Debited', cents: 5 } } });
  const unparsable = JSON.stringify({ type: 'json', definition: '{' });
  await broker.publish('forms', { payload: Buffer.from('"form"'), properties: { 'pulsework-schema': unparsable } });
  await until(() => letters.length > 0);
}

async function write(): Promise<void> {
  await (isFirstPart ? writeFirstPart() : writeSecondPart());
  await until(() => batches.length > 0);
  await sleep(2_000);

  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function resume(): Promise<object> {
  const results: Record<string, unknown> = {};
  for (const name of ['seating', 'upload', 'posting']) {
    const result = workflows.handle(name, 'open').result({ timeoutMs: minutes(1) });
    results[name] = await result.catch((error: unknown) => (error as { code: string }).code);
  }
  await until(() => batches.length === 3 && letters.length > 0 && forwarded.length > 0);

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  return { results, effects, batches, letters, forwarded };
}

export const report = await (writing ? write() : resume());
