// A worker written against release ec2c1536 that stores what was new in it. Do not adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  PulseworkError,
  Runtime,
  days,
  defineHandler,
  hours,
  idempotent,
  minutes,
  success,
  systemClock,
  topic,
  type Clock,
  type Logger,
} from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { Messages, type ReplayOptions } from 'pulsework/operations';
import { sqliteStore } from 'pulsework/sqlite';
import { WorkflowClient, Workflows, remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { endPause } from '../end-pause.js';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { actAsPeer } from './peer.js';
import {
  bid,
  booking,
  charges,
  definitions,
  keys,
  mailing,
  never,
  order,
  payout,
  quote,
  ran,
  restocks,
  review,
  runs,
  show,
  transcript,
  until,
  wish,
  writing,
} from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, 'ec2c1536');
mkdirSync(dir, { recursive: true });
/** What the first process told the outside world. */
const NOTES_FILE = join(dir, 'notes.json');
const STATUS_TOPIC = 'pulsework-status';
const TOKEN = 'a-token-for-the-script';
const WISHES = Array.from({ length: 20 }, (_, n) => `wish ${n}`);

const START_MS = Date.UTC(2024, 0, 1, 0, 20);
let offsetMs = START_MS + (writing ? 0 : hours(2)) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const newStores = () => (url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock));
const stores = newStores();
const store = stores.workflows;
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();
if (writing) for (const name of [STATUS_TOPIC, 'ledger', 'letters']) broker.createSubscription(name, 'copy');

const suppressedTypes: unknown[] = [];
const ignore = () => {};
const logger: Logger = {
  debug: ignore,
  info: ignore,
  error: ignore,
  warn: (_, fields) => {
    if (fields?.['recordedEventType']) suppressedTypes.push(fields['recordedEventType']);
  },
};

const accounts = topic<{ type: 'opened' | 'closed'; id: string }>('accounts');
const letters = topic<string>('letters');
const once = idempotent(accounts, {
  store: stores.idempotency,
  scope: 'accounts',
  key: ({ payload }) => payload.id,
  ttlMs: days(1),
});
const accountHandlers = (['opened', 'closed'] as const).map((type) =>
  defineHandler({
    name: 'account',
    source: accounts,
    subscription: 'account',
    when: { type },
    idempotent: once,
    handle: ({ payload }) => success(letters.message(ran(`${type} ${payload.id}`))),
  }),
);

const ledger = topic<number>('ledger');
const replayAbort = new AbortController();
let isReplaying = false;
const book = defineHandler({
  name: 'book',
  source: ledger,
  subscription: 'book',
  concurrency: 1,
  handle: ({ payload }) => {
    ran(`${isReplaying ? 'replay' : 'enter'} ${payload}`);
    if (writing && isReplaying && payload === 2) replayAbort.abort();
    return success();
  },
});

const charge = defineHandler({
  name: 'charge',
  source: charges,
  subscription: 'charge',
  publishes: [workflowEvents('order')],
  handle: (delivery) => {
    const text = `charged ${delivery.payload} in attempt ${remoteStep(delivery)?.attempt}`;
    return writing ? (ran(text), never()) : stepResult(delivery, text);
  },
});

const handlers = [...accountHandlers, book, charge];
const board = dashboard({ port: 0, token: TOKEN });
const transport = embedded({ broker });
const runtime = await Runtime.start({ transport, handlers, logger, status: true, plugins: [board] });
const workflows = await Workflows.start({ runtime, store, definitions, scanIntervalMs: 200 });
const messages = () => new Messages({ transport: embedded({ broker }), handlers, logger });

const codeOf = (error: unknown) => (error as { code: string }).code;
const resultOf = (name: string, id: string) =>
  workflows
    .handle(name, id)
    .result({ timeoutMs: minutes(1) })
    .catch((error: unknown) => (codeOf(error) === 'CALL_TIMED_OUT' ? Promise.reject(error as Error) : codeOf(error)));
const untilWaiting = (name: string, id: string, wait: string) =>
  until(async () => (await workflows.describe(name, id))?.waits[0]?.name === wait);
const countOf = (name: string) => runs.filter((each) => each === name).length;
const backlogOf = (name: string, subscription: string) => broker.stats(name).subscriptions.get(subscription)?.backlog;

function replayLedger(options: Partial<ReplayOptions>) {
  isReplaying = true;
  const range = { since: new Date(START_MS - minutes(1)), until: new Date(START_MS + minutes(30)) };
  return messages().replay({ handler: 'book', ...range, ...options });
}

/** Returns the messages that the subscription `copy` has kept. */
async function readCopies(name: string) {
  const spec = { type: 'exclusive', initialPosition: 'earliest', prefetch: 1_000, consumerName: 'copier' } as const;
  const consumer = await transport.subscribe({ ...spec, topics: [name], subscription: 'copy' });
  const copies = [];
  for (let left = backlogOf(name, 'copy')!; left > 0; left--) {
    copies.push((await consumer.receive(new AbortController().signal))!);
  }
  await consumer.close();
  return copies.map((copy) => ({ ...copy, value: JSON.parse(Buffer.from(copy.payload!).toString()) as unknown }));
}

async function writeHandlerData(): Promise<string | undefined> {
  for (const id of ['kept', 'erased']) await runtime.publisher(accounts).publish({ type: 'opened', id });
  for (const entry of [1, 2, 3, 4, 5]) await runtime.publisher(ledger).publish(entry);
  await until(() => runs.length === 7 && backlogOf('accounts', 'account') === 0 && backlogOf('ledger', 'book') === 0);
  await messages().eraseOutcomes({ handler: 'account', keys: ['erased'] });
  return (await replayLedger({ signal: replayAbort.signal })).position;
}

async function writeStoppedRuns(): Promise<void> {
  await workflows.start(show, { id: 'cancelled', input: null });
  await workflows.start(booking, { id: 'cancelled', input: null });
  for (const id of ['retried', 'terminated']) await workflows.start(payout, { id, input: null });
  await until(() => ['broadcast', 'book', 'pay retried', 'pay terminated'].every(countOf));
  await sleep(1_000);
  for (const name of ['show', 'booking']) await workflows.cancel(name, 'cancelled');
  for (const id of ['retried', 'terminated']) await workflows.terminate(payout, id);
  await resultOf('payout', 'retried');
  await workflows.retry(payout, 'retried');
  await until(() => countOf('pay retried') === 2);

  await workflows.start(quote, { id: 'original', input: null });
  await workflows.signal(quote, 'original', 'answer', 'yes');
  await resultOf('quote', 'original');
  await workflows.fork(quote, 'original', { id: 'fork', from: 'price', withSignals: true });
}

/** Leaves a signal in the inbox that the broker confirmed before the deadline of its wait, and the store after it. */
async function writeLateSignal(): Promise<void> {
  const own = newStores().workflows;
  const client = await WorkflowClient.connect({ runtime, store: own, contracts: [bid] });
  const fail = () => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));
  Object.assign(own, { start: fail, append: fail, get: fail, read: fail });
  const events = runtime.subscription('pulsework-workflows', workflowEvents('bid').name);
  events.pause();
  await client.signal(bid, 'in-time', 'offer', 'in time');
  offsetMs += minutes(70);
  events.resume();
  await until(async () => (await store.inbox({ name: 'bid', id: 'in-time' }, 0)).some(({ name }) => name === 'offer'));
}

async function write(): Promise<void> {
  const position = await writeHandlerData();
  await writeStoppedRuns();
  for (const id of ['waiting', 'failed']) await workflows.start(mailing, { id, input: null });
  for (const id of ['interrupted', 'failed']) await workflows.start(transcript, { id, input: null });
  for (const id of ['held', 'paused']) await workflows.start(review, { id, input: null });
  for (const id of WISHES) await workflows.start(wish, { id, input: null });
  await workflows.start(bid, { id: 'in-time', input: null });

  const service = runtime.subscription('charge', charges.name);
  service.pause();
  await workflows.start(order, { id: 'renewed', input: null });
  // This half runs only when the data is recorded. The report shows whether the waits were long enough.
  await sleep(12_000);
  service.resume();
  await until(() => runs.includes('charged renewed in attempt 2'));
  service.pause();
  await workflows.start(order, { id: 'expired', input: null });

  // The first pause leaves an extension, and the second one is still open.
  for (const signal of ['go', 'again']) {
    await untilWaiting('review', 'paused', signal);
    await workflows.pause(review, 'paused');
    await workflows.signal(review, 'paused', signal, signal);
    await sleep(3_000);
    if (signal === 'go') await endPause(workflows, review, 'paused');
  }

  // No worker reads the remaining events.
  Object.assign(store, { acquire: never, write: never });
  await runtime.publisher(restocks).publish('back in stock');
  await sleep(2_000);
  await writeLateSignal();

  writeFileSync(NOTES_FILE, JSON.stringify({ keys, position }));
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
  const reports = await readCopies(STATUS_TOPIC);
  const { payload, key } = reports.findLast((report) => report.key === reports[0]!.key)!;
  const publisher = await transport.publisher(STATUS_TOPIC);
  let listed: { id: string }[] = [];
  await until(async () => {
    await publisher.publish({ payload, key, properties: {} }, publisher.nextSequenceId());
    const response = await fetch(`${board.url}api/workers`, { headers: { 'x-pulsework-token': TOKEN } });
    listed = ((await response.json()) as { workers: { id: string }[] }).workers;
    return listed.some(({ id }) => id === key);
  });
  const first = fieldsOf(reports.find((report) => report.key !== key)!.value, 'report');
  const missing = fieldsOf(reports[0]!.value, 'report').filter((field) => !first.includes(field));
  return { workers: listed.length, missing };
}

/**
 * Reads the event type and the messages of each idempotency record. Releases up to 1.9.0 take an event of another type
 * for a duplicate, and log the recorded type. Later ones name it in a dead letter, so they need a true duplicate too.
 */
async function readIdempotencyRecords(): Promise<void> {
  const deadLetters = 'accounts-account-DLQ';
  broker.createSubscription(deadLetters, 'copy');
  for (const id of ['kept', 'erased']) await runtime.publisher(accounts).publish({ type: 'closed', id });
  await until(() => backlogOf('accounts', 'account') === 0);
  for (const { properties, value } of await readCopies(deadLetters)) {
    suppressedTypes.push(/an event of type "(\w+)"/.exec(Object.values(properties).join())?.[1]);
    await runtime.publisher(accounts).publish({ type: 'opened', id: (value as { id: string }).id });
  }
  await until(() => backlogOf('accounts', 'account') === 0);
}

async function resumeHandlers(position: string): Promise<object> {
  await readIdempotencyRecords();
  const { completed } = await replayLedger({ from: position });
  const sent = (await readCopies('letters')).map(({ value }) => value as string).sort();
  return { suppressedTypes, sent, replayed: completed, status: await exchangeStatusReports() };
}

async function readTranscript(id: string): Promise<unknown[]> {
  await resultOf('transcript', id);
  const events = [];
  for await (const event of workflows.handle(transcript, id).stream('lines')) {
    events.push(event.kind === 'chunk' ? event.value : event.kind);
  }
  return events;
}

async function resume(): Promise<object> {
  const notes = JSON.parse(readFileSync(NOTES_FILE, 'utf8')) as { keys: typeof keys; position: string };
  const results: Record<string, unknown> = {};
  await workflows.retry(payout, 'terminated');
  await workflows.resume(review, 'held');
  await endPause(workflows, review, 'paused');
  for (const [name, ...ids] of [
    ['show', 'cancelled'],
    ['booking', 'cancelled'],
    ['mailing', 'waiting', 'failed'],
    ['payout', 'retried', 'terminated'],
    ['review', 'held', 'paused'],
    ['bid', 'in-time'],
    ['quote', 'fork'],
    ['order', 'renewed', 'expired'],
  ] as const) {
    for (const id of ids) results[`${name} ${id}`] = await resultOf(name, id);
  }
  for (const id of ['interrupted', 'failed']) results[`transcript ${id}`] = await readTranscript(id);
  results['wishes'] = [...new Set(await Promise.all(WISHES.map((id) => resultOf('wish', id))))];
  results['failed item'] = (await workflows.describe(mailing, 'failed'))?.error?.message;
  results['forks'] = (await workflows.previewRetry(quote, 'original')).filter((line) => line.startsWith('fork'));
  results['kept keys'] = Object.keys(notes.keys)
    .filter((id) => keys[id] === notes.keys[id])
    .sort();

  const handlerData = await resumeHandlers(notes.position);
  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  const peer = url === undefined ? undefined : await actAsPeer(url, schema, clock);
  return { runs: runs.sort(), results, handlers: handlerData, peer };
}

export const report = await (writing ? write() : resume());
