// A worker written against release 5931a704 that stores what was new in it. Do not adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Runtime,
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  hours,
  minutes,
  success,
  systemClock,
  topic,
  type Clock,
} from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows, workflowEvents } from 'pulsework/workflow';
import { endPause } from '../end-pause.js';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { definitions, ran, runs, until, writing } from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, '5931a704');
mkdirSync(dir, { recursive: true });
const TOKEN = 'a-token-for-the-script';
const WRITTEN_MS = Date.UTC(2024, 0, 1, 0, 30);

const offsetMs = WRITTEN_MS + (writing ? 0 : hours(2)) - Date.now();
const clockWith = (now: () => number): Clock => ({
  now,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
});
const clock = clockWith(() => systemClock.now() + offsetMs);
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();

const board = dashboard({ port: 0, token: TOKEN });
const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [], plugins: [board] });
const workflows = await Workflows.start({ runtime, store: stores.workflows, definitions, scanIntervalMs: 200 });

const codeOf = (error: unknown) => (error as { code: string }).code;
const resultOf = (name: string, id: string) =>
  workflows
    .handle(name, id)
    .result({ timeoutMs: minutes(1) })
    .catch((error: unknown) => (codeOf(error) === 'CALL_TIMED_OUT' ? Promise.reject(error as Error) : codeOf(error)));
const untilStored = (name: string, id: string, field: string) =>
  until(async () => JSON.stringify(await workflows.handle(name, id).history()).includes(`"${field}":`));

const invoices = topic<string>('invoices');

/** Each call has an empty broker, so its message gets the same id as that of every other call. */
async function bookInNewCluster(payload: string, publishTimeMs: number): Promise<void> {
  const book = defineHandler({
    name: 'invoice',
    source: invoices,
    subscription: 'invoice',
    effects: effects(invoices, {
      key: brokerMessageKey,
      scope: 'invoice/invoice',
      store: stores.effects,
      ttlMs: days(1),
    }),
    handle: (delivery) => (ran(`invoice ${delivery.payload}`), success()),
  });
  const transport = embedded({ clock: clockWith(() => publishTimeMs) });
  const worker = await Runtime.start({ transport, handlers: [book] });
  await worker.publisher(invoices).publish(payload);
  await sleep(500);
  await worker.drain();
}

async function write(): Promise<void> {
  await bookInNewCluster('old', WRITTEN_MS);

  for (const id of ['completed', 'failed']) {
    await workflows.start('estimate', { id, input: null });
    await until(() => runs.includes(`look up ${id}`));
    await workflows.pause('estimate', id);
  }
  // This half runs only when the data is recorded. It fails if a wait was too short.
  await sleep(1_000);
  ran('paused');
  for (const id of ['completed', 'failed']) await untilStored('estimate', id, 'isUnseen');

  await workflows.start('deposit', { id: 'late', input: null });
  await untilStored('deposit', 'late', 'late');
  await workflows.start('premium', { id: 'held', input: null });
  await untilStored('premium', 'held', 'rerunsOnCancel');
  await until(async () => (await workflows.describe('premium', 'held'))?.status === 'stuck');

  for (const id of ['failed', 'cancelled', 'forked', 'rejected']) {
    await workflows.start('courier', { id, input: null });
    await resultOf('courier', id);
  }
  await workflows.cancel('courier', 'cancelled');
  await workflows.cancel('courier', 'forked');
  await workflows.fork('courier', 'forked', { id: 'fork' });
  await resultOf('courier', 'fork');

  // A cancellation whose caller got an error stays on the event topic.
  const events = workflowEvents('courier');
  runtime.subscription('pulsework-workflows', events.name).pause();
  const rejected = { v: 1, kind: 'cancel', id: 'rejected', pulseworkIsRejected: true };
  await runtime.publisher(topic<object>(events.name)).publish(rejected, { key: 'rejected' });
  await sleep(1_000);

  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function resume(): Promise<object> {
  await bookInNewCluster('old', WRITTEN_MS);
  await bookInNewCluster('new', WRITTEN_MS + hours(1));

  for (const id of ['completed', 'failed']) await endPause(workflows, 'estimate', id);
  await workflows.cancel('deposit', 'late');
  await workflows.cancel('premium', 'held');
  const results: Record<string, unknown> = {};
  for (const [name, ...ids] of [
    ['estimate', 'completed', 'failed'],
    ['deposit', 'late'],
    ['premium', 'held'],
  ] as const) {
    for (const id of ids) results[`${name} ${id}`] = await resultOf(name, id);
  }

  const response = await fetch(`${board.url}api/workflows/selection?action=retry&name=courier`, {
    headers: { 'x-pulsework-token': TOKEN },
  });
  const selection: unknown = await response.json();

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  return { results, runs: runs.toSorted(), selection };
}

export const report = await (writing ? write() : resume());
