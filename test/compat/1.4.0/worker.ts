// A worker written against release 58a041da that stores what was new in it. Do not adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, hours, minutes, systemClock, type Clock } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { Workflows, remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { testWithStepResults } from './step-results.js';
import { debits, definitions, never, ran, runs, until, writing } from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, '58a041da');
mkdirSync(dir, { recursive: true });
/** The idempotency keys that the first process gave to the bank, by workflow id. */
const KEYS_FILE = join(dir, 'keys.json');
const RESULTS_FILE = join(dir, 'step-results.json');
const STATUS_TOPIC = 'pulsework-status';
const TOKEN = 'a-token-for-the-script';

const offsetMs = Date.UTC(2024, 0, 1, 0, 20) + (writing ? 0 : hours(2)) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const store = stores.workflows;
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();
if (writing) broker.createSubscription(STATUS_TOPIC, 'copy');

const keys: Record<string, string | undefined> = {};
const debit = defineHandler({
  name: 'debit',
  source: debits,
  subscription: 'debit',
  concurrency: 10,
  publishes: [workflowEvents('purchase')],
  handle: (delivery) => {
    keys[delivery.payload] = remoteStep(delivery)?.idempotencyKey;
    return writing ? (ran(`debit ${delivery.payload}`), never()) : stepResult(delivery, `paid ${delivery.payload}`);
  },
});

const board = dashboard({ port: 0, token: TOKEN });
const transport = embedded({ broker });
const runtime = await Runtime.start({ transport, handlers: [debit], status: true, plugins: [board] });
const workflows = await Workflows.start({ runtime, store, definitions, scanIntervalMs: 200 });

const codeOf = (error: unknown) => (error as { code: string }).code;
const resultOf = (name: string, id: string) =>
  workflows
    .handle(name, id)
    .result({ timeoutMs: minutes(1) })
    .catch((error: unknown) => (codeOf(error) === 'CALL_TIMED_OUT' ? Promise.reject(error as Error) : codeOf(error)));
const untilWaiting = (name: string, id: string, wait: string) =>
  until(async () => (await workflows.describe(name, id))?.waits[0]?.name === wait);

async function startPurchase(id: string): Promise<void> {
  await workflows.start('purchase', { id, input: null });
  await until(() => runs.includes(`debit ${id}`));
}

async function write(): Promise<void> {
  await testWithStepResults(RESULTS_FILE, 'gold', true);
  for (const id of ['running', 'cancelled', 'retried', 'terminated', 'asks again']) await startPurchase(id);
  // This half runs only when the data is recorded. The report shows whether the waits were long enough.
  await sleep(300);
  for (const id of ['cancelled', 'asks again']) await workflows.cancel('purchase', id);
  for (const id of ['retried', 'terminated']) await workflows.terminate('purchase', id);
  await resultOf('purchase', 'retried');
  await workflows.retry('purchase', 'retried');

  for (const id of ['retried', 'terminated']) {
    await workflows.start('account', { id, input: null });
    await untilWaiting('trial', `of ${id}`, 'free period');
    await workflows.terminate('account', id, { children: true });
    await resultOf('trial', `of ${id}`);
  }
  await workflows.retry('account', 'retried');

  for (const id of ['refused', 'unknown']) await workflows.start('remittance', { id, input: null });
  for (const id of ['a', 'b', 'c']) {
    await workflows.start('audit-report', { id, input: null });
    await sleep(500);
  }
  await workflows.start('lease', { id: 'cancelled', input: null });
  await untilWaiting('lease', 'cancelled', 'return');
  await workflows.cancel('lease', 'cancelled', { eventId: 'request-1' });
  await untilWaiting('lease', 'cancelled', 'settle');
  await sleep(12_000);

  // One receipt stays on the event topic, and one request on the service's topic.
  runtime.subscription('pulsework-workflows', workflowEvents('purchase').name).pause();
  await startPurchase('receipt unread');
  runtime.subscription('debit', debits.name).pause();
  await workflows.start('purchase', { id: 'request unread', input: null });
  await sleep(2_000);

  writeFileSync(KEYS_FILE, JSON.stringify(keys));
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

function fieldsOf(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => fieldsOf(item, `${path}[]`));
  if (typeof value !== 'object' || value === null) return [`${path} ${typeof value}`];
  return Object.entries(value).flatMap(([name, part]) => fieldsOf(part, `${path}.${name}`));
}

/** The dashboard must list the first process from its last report. This process must report the same fields. */
async function exchangeStatusReports(): Promise<object> {
  const spec = { type: 'exclusive', initialPosition: 'earliest', prefetch: 1_000, consumerName: 'copier' } as const;
  const consumer = await transport.subscribe({ ...spec, topics: [STATUS_TOPIC], subscription: 'copy' });
  const reports = [(await consumer.receive(new AbortController().signal))!];
  while (reports.at(-1)!.key === reports[0]!.key) reports.push((await consumer.receive(new AbortController().signal))!);
  await consumer.close();
  const { payload, key } = reports.at(-2)!;
  const publisher = await transport.publisher(STATUS_TOPIC);
  await until(async () => {
    await publisher.publish({ payload, key, properties: {} }, publisher.nextSequenceId());
    const response = await fetch(`${board.url}api/workers`, { headers: { 'x-pulsework-token': TOKEN } });
    return ((await response.json()) as { workers: { id: string }[] }).workers.some(({ id }) => id === key);
  });
  const [released = [], own = []] = [reports[0]!, reports.at(-1)!].map((each) =>
    fieldsOf(JSON.parse(Buffer.from(each.payload!).toString()), 'report'),
  );
  return { missing: released.filter((field) => !own.includes(field)) };
}

async function resume(): Promise<object> {
  const releasedKeys = JSON.parse(readFileSync(KEYS_FILE, 'utf8')) as typeof keys;
  const results: Record<string, unknown> = {};
  for (const name of ['purchase', 'account']) await workflows.retry(name, 'terminated');
  await workflows.cancel('lease', 'cancelled', { eventId: 'request-1' });
  await workflows.signal('lease', 'cancelled', 'settle', 'settled');
  results['ahead of c'] = await store.countAhead((await store.get({ name: 'audit-report', id: 'c' }))!);
  await workflows.signal('audit-report', 'a', 'go', 'done');
  for (const [name, ...ids] of [
    ['purchase', 'running', 'cancelled', 'retried', 'terminated', 'asks again', 'receipt unread', 'request unread'],
    ['account', 'retried', 'terminated'],
    ['lease', 'cancelled'],
    ['audit-report', 'a', 'b', 'c'],
  ] as const) {
    for (const id of ids) results[`${name} ${id}`] = await resultOf(name, id);
  }
  results['kept keys'] = Object.keys(releasedKeys).filter((id) => keys[id] === releasedKeys[id]);
  results['reports'] = runs.filter((name) => name.startsWith('report'));
  results['refunds'] = runs.filter((name) => name.startsWith('refund')).sort();
  for (const id of ['refused', 'unknown']) {
    const response = await fetch(`${board.url}api/workflows/repeats?name=remittance&id=${id}&action=retry&from=0`, {
      headers: { 'x-pulsework-token': TOKEN },
    });
    results[`remittance ${id} may have had an effect`] = 'newKeys' in ((await response.json()) as object);
  }

  const status = await exchangeStatusReports();
  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  const stepResults = [
    await testWithStepResults(RESULTS_FILE, 'gold'),
    await testWithStepResults(RESULTS_FILE, 'GOLD'),
  ];
  return { results, status, stepResults };
}

export const report = await (writing ? write() : resume());
