// A worker written against release 2bf3beae that stores what was new in it. Do not adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, hours, minutes, success, systemClock, topic, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows, workflowEvents } from 'pulsework/workflow';
import { endPause } from '../end-pause.js';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { until, writing } from '../1.5.0/workflows.js';
import { definitions } from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, '2bf3beae');
mkdirSync(dir, { recursive: true });

const offsetMs = Date.UTC(2024, 0, 1, 0, 30) + (writing ? 0 : hours(2)) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();

/** The addresses of the remote steps. Only `write` answers them. */
const addresses: string[] = [];
const appraiser = defineHandler({
  name: 'appraiser',
  source: 'appraisals',
  subscription: 'appraiser',
  handle: ({ properties }) => (addresses.push(properties['pulsework-workflow-step']!), success()),
});
const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [appraiser] });
const workflows = await Workflows.start({ runtime, store: stores.workflows, definitions, scanIntervalMs: 200 });

const send = (name: string, id: string, event: object) =>
  runtime.publisher(topic<object>(workflowEvents(name).name)).publish({ v: 1, id, ...event }, { key: id });
const startVoucher = (id: string) => send('voucher', id, { kind: 'start', input: null, pulseworkCause: `cause ${id}` });

async function resultOf(name: string, id: string): Promise<unknown> {
  await until(async () => (await workflows.describe(name, id)) !== undefined);
  return workflows.handle(name, id).result({ timeoutMs: minutes(1) });
}

async function write(): Promise<void> {
  for (const name of ['appraisal', 'mailshot', 'enrolment']) await workflows.start(name, { id: 'open', input: null });

  await until(() => addresses.length > 0);
  await workflows.pause('appraisal', 'open');
  const { run, at, attempt } = JSON.parse(addresses[0]!) as Record<string, number>;
  const reply = { kind: 'step-done', eventId: `${run}-${at}-${attempt}` };
  for (const value of ['first', 'second']) {
    await sleep(500);
    await send('appraisal', 'open', { ...reply, payload: { run, at, attempt, value } });
  }

  await startVoucher('ended');
  await resultOf('voucher', 'ended');
  runtime.subscription('pulsework-workflows', workflowEvents('voucher').name).pause();
  await startVoucher('queued');
  await sleep(2_000);

  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function resume(): Promise<object> {
  await endPause(workflows, 'appraisal', 'open');
  const results: Record<string, unknown> = {};
  for (const name of ['appraisal', 'mailshot', 'enrolment']) results[name] = await resultOf(name, 'open');
  for (const id of ['ended', 'queued']) results[`voucher ${id}`] = await resultOf('voucher', id);

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  return { results };
}

export const report = await (writing ? write() : resume());
