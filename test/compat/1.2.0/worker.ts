// A worker written against release 506a99dd that stores what was new in it. Do not adapt it to later releases.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  PulseworkError,
  Runtime,
  defineHandler,
  hours,
  minutes,
  retryAfter,
  success,
  systemClock,
  topic,
  type Clock,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { WorkflowClient, Workflows } from 'pulsework/workflow';
import { endPause } from '../end-pause.js';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import {
  RENDERS,
  TENANTS,
  approval,
  batches,
  billing,
  chat,
  checkout,
  definitions,
  ingest,
  never,
  parcelOf,
  parcels,
  payments,
  ran,
  reminder,
  render,
  rendering,
  runs,
  scans,
  sweep,
  sync,
  syncing,
  tokens,
  transferOn,
  writing,
} from './workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
const dir = join(parent, '506a99dd');
mkdirSync(dir, { recursive: true });
/** What the first process told the outside world. */
const NOTES_FILE = join(dir, 'notes.json');

const offsetMs = Date.UTC(2024, 0, 1, writing ? 0 : 2, 10) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = newStores();
const store = stores.workflows;
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
const transfer = transferOn(stores.effects);
const REMINDER_EVENTS = 'pulsework-workflow-reminder';

/** The second process has no retry topic, and must find its name in the retry index. */
const invoices = topic<string>('invoices');
const invoice = defineHandler({
  name: 'invoice',
  source: invoices,
  subscription: 'invoice',
  retryTopic: writing ? 'late-invoices' : undefined,
  handle: ({ payload, attempt }) => {
    ran(`invoice ${payload} attempt ${attempt}`);
    return writing ? retryAfter(hours(1)) : success();
  },
});

const hourly = { workflow: billing, everyMs: hours(1), catchUp: 'all' } as const;
const schedules = [
  { ...hourly, id: 'kept', input: 'kept' },
  { ...hourly, id: 'changed', input: writing ? 'before' : 'after' },
  { ...hourly, id: 'paused', input: 'paused' },
  ...(writing ? [{ ...hourly, id: 'removed', input: 'removed' }] : []),
];

const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [invoice] });
if (writing) await startParcelOfVersion2();
const workflows = await Workflows.start({
  runtime,
  store,
  definitions: [...definitions, transfer, parcelOf(1), ...(writing ? [] : [parcelOf(2)])],
  schedules,
  scanIntervalMs: 200,
});

const codeOf = (error: unknown) => (error as { code: string }).code;
const resultOf = (name: string, id: string) =>
  workflows
    .handle(name, id)
    .result({ timeoutMs: minutes(1) })
    .catch((error: unknown) => (codeOf(error) === 'CALL_TIMED_OUT' ? Promise.reject(error as Error) : codeOf(error)));
const numbered = (count: number) => Array.from({ length: count }, (_, n) => String(n + 1).padStart(3, '0'));
const pay = (key: string, text: string) => runtime.publisher(payments).publish(text, { key });
const row = (value: number) => workflows.signal(batches, 'rows', 'row', value, { eventId: `row-${value}` });
const inAnHour = () => new Date(clock.now() + hours(1));

async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)} after: ${runs.join(', ')}`);
    await sleep(10);
  }
}

function newStores() {
  return url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
}

/** Leaves a run of a version that the first process then rolls back. */
async function startParcelOfVersion2(): Promise<void> {
  const upgraded = await Runtime.start({ transport: embedded({ broker }), handlers: [] });
  const options = { store: newStores().workflows, definitions: [parcelOf(1), parcelOf(2)] };
  const client = await Workflows.start({ runtime: upgraded, ...options });
  await upgraded.publisher(parcels).publish('forwarded');
  await until(async () => (await client.describe('parcel', 'forwarded'))?.waits[0]?.name === 'scan 2');
  await upgraded.drain();
}

/** A client that cannot write to the store, and therefore publishes its events. */
async function connectDuringOutage(): Promise<WorkflowClient> {
  const own = newStores().workflows;
  const client = await WorkflowClient.connect({ runtime, store: own, contracts: [reminder] });
  const fail = () => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));
  Object.assign(own, { start: fail, append: fail, get: fail, read: fail });
  return client;
}

async function write(): Promise<void> {
  await runtime.publisher(invoices).publish('late');
  await runtime.publisher(scans).publish('forwarded');
  await runtime.publisher(parcels).publish('seeded');

  for (const id of ['finished', 'waiting', 'interrupted']) await workflows.start(chat, { id, input: id });
  const cursors: Record<string, string> = {};
  for (const id of ['finished', 'interrupted']) {
    for await (const { cursor } of workflows.handle(chat, id).stream('words')) {
      cursors[id] = cursor;
      break;
    }
  }

  for (const id of ['open', 'answered', 'unread', 'expiring']) await workflows.start(approval, { id, input: 'once' });
  await workflows.start(approval, { id: 'carried', input: 'continues' });
  await until(() => Object.keys(tokens).length === 5);
  for (const id of ['answered', 'carried']) await workflows.resolve(tokens[id]!, 'first');
  await workflows.start(checkout, { id: 'open', input: null });
  await pay('early', 'paid early');

  await workflows.start(batches, { id: 'rows', input: null });
  for (const value of [1, 2, 3, 4]) await row(value);

  await workflows.start(transfer, { id: 'refunded', input: null });
  for (const id of ['waiting', 'held', 'paused']) await workflows.start(ingest, { id, input: null });
  await workflows.start(sweep, { id: 'of-paused-type', input: null });

  await workflows.start(reminder, { id: 'delayed', input: 'due', startAt: inAnHour() });
  await workflows.start(reminder, { id: 'postponed', input: 'later', startAt: new Date(clock.now() + hours(5)) });
  await workflows.start(reminder, { id: 'timed', input: 'waits', timeoutMs: hours(1) });
  await workflows.start(reminder, { id: 'replacing', input: 'slow, waits' });
  for (const id of ['replaced-unread', 'replaced-on-topic']) await workflows.start(reminder, { id, input: 'waits' });

  // The published start leaves a receipt, which outlives its workflow. A second subscription keeps the message.
  broker.createSubscription(REMINDER_EVENTS, 'copy');
  await (await connectDuringOutage()).start(reminder, { id: 'receipt', input: 'once' });
  await until(async () => (await workflows.describe(reminder, 'receipt'))?.status === 'completed');
  await workflows.delete(reminder, 'receipt');

  for (const id of numbered(RENDERS.count)) await workflows.start(render, { id, input: null });
  for (const place of ['first', 'second']) {
    for (const tenant of TENANTS) await workflows.start(sync, { id: `${tenant} ${place}`, input: tenant });
    await until(() => syncing.length === TENANTS.length);
  }
  await workflows.schedules.pause(billing, 'paused');

  // This half runs only when the data is recorded. The report shows whether the waits were long enough.
  await sleep(15_000);
  await workflows.start(reminder, { id: 'replacing', input: 'next', ifRunning: 'replace' });
  await workflows.pause(ingest, 'paused');
  await workflows.pauseType(sweep);
  await sleep(5_000);

  // Leaves a step that has committed its transaction, but whose result the workflow store lacks.
  const writeRun = store.write.bind(store);
  store.write = (key, change) => (runs.includes(`debit ${key.id}`) ? never() : writeRun(key, change));
  await workflows.start(transfer, { id: 'committed', input: null });
  await until(() => runs.includes('debit committed'));

  // Leaves messages at the broker, two of them events with start options, and a hold on the timeouts of `parcel`.
  for (const { subscription, topics } of runtime.health()) runtime.subscription(subscription, topics[0]!).pause();
  await runtime.publisher(scans).publish('seeded');
  await runtime.publisher(parcels).publish('unstarted');
  await (await connectDuringOutage()).start(reminder, { id: 'on-topic', input: 'due', startAt: inAnHour() });
  await (await connectDuringOutage()).start(reminder, { id: 'replaced-on-topic', input: 'next', ifRunning: 'replace' });
  await sleep(5_000);

  // Leaves events and commands in the store, which no worker has read.
  store.acquire = never;
  await workflows.resolve(tokens['unread']!, 'first', { timeoutMs: 100 }).catch(codeOf);
  await workflows.start(reminder, { id: 'replaced-unread', input: 'next', ifRunning: 'replace' });

  writeFileSync(NOTES_FILE, JSON.stringify({ tokens, cursors }));
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function readStreams(cursors: Record<string, string>): Promise<object> {
  await workflows.signal(chat, 'waiting', 'go');
  const streams: Record<string, unknown[]> = {};
  const read = async (id: string, name: 'words' | 'status', after?: string) => {
    const events: unknown[] = (streams[`${id} ${name}${after === undefined ? '' : ' after the cursor'}`] = []);
    for await (const event of workflows.handle(chat, id).stream(name, { after })) {
      events.push(`${event.source} ${event.kind === 'chunk' ? JSON.stringify(event.value) : event.kind}`);
    }
  };
  for (const id of ['finished', 'waiting', 'interrupted']) {
    await resultOf('chat', id);
    for (const name of ['words', 'status'] as const) await read(id, name);
    if (id in cursors) await read(id, 'words', cursors[id]);
  }
  return streams;
}

async function answerCallbacks(told: Record<string, string>): Promise<object> {
  await resultOf('approval', 'expiring');
  const callbacks: Record<string, unknown> = {};
  for (const [id, token] of Object.entries(told)) {
    const outcome = await workflows.resolve(token, 'second');
    if (id === 'carried') await workflows.signal(approval, id, 'go', 'on');
    callbacks[id] = [outcome, await resultOf('approval', id)];
  }
  await pay('open', 'paid late');
  await workflows.start(checkout, { id: 'early', input: null });
  for (const id of ['open', 'early']) callbacks[`key ${id}`] = await resultOf('checkout', id);
  return callbacks;
}

/** Delivers the first process's published start again. Its receipt must keep the workflow from starting. */
async function repeatPublishedStart(): Promise<void> {
  const transport = embedded({ broker });
  const spec = { type: 'exclusive', initialPosition: 'earliest', prefetch: 1, consumerName: 'copier' } as const;
  const consumer = await transport.subscribe({ ...spec, topics: [REMINDER_EVENTS], subscription: 'copy' });
  const { payload, properties, key } = (await consumer.receive(new AbortController().signal))!;
  const publisher = await transport.publisher(REMINDER_EVENTS);
  await publisher.publish({ payload, properties, key }, publisher.nextSequenceId());
  const subscriptions = () => [...broker.stats(REMINDER_EVENTS).subscriptions];
  await until(() => subscriptions().every(([name, { backlog }]) => name === 'copy' || backlog === 0));
  await transport.close();
}

async function finishReminders(): Promise<object> {
  await repeatPublishedStart();
  const reminders: Record<string, unknown> = {};
  for (const id of ['replacing', 'replaced-unread', 'replaced-on-topic']) {
    await until(() => runs.includes(`remind ${id} next`));
  }
  for (const id of ['delayed', 'timed', 'on-topic', 'replacing', 'replaced-unread', 'replaced-on-topic']) {
    reminders[id] = await resultOf('reminder', id);
  }
  reminders['postponed'] = (await workflows.describe(reminder, 'postponed'))?.waits.map(({ untilMs }) => untilMs);
  reminders['receipt'] = (await workflows.describe(reminder, 'receipt'))?.status ?? 'not started again';
  return reminders;
}

/** Ends the holders group by group, and lists the workflows that each group's slots admit. */
async function drainLimiters(): Promise<object> {
  const admittedEarly = [...rendering, ...syncing];
  const renders: string[] = [];
  let holders = numbered(RENDERS.concurrency);
  for (let left = RENDERS.count; left > 0;) {
    await Promise.all(holders.map((id) => workflows.signal(render, id, 'done')));
    await Promise.all(holders.map((id) => resultOf('render', id)));
    left -= holders.length;
    await until(() => rendering.length >= Math.min(left, RENDERS.concurrency));
    holders = rendering.splice(0).sort();
    renders.push(holders.join(' '));
  }
  for (const place of ['first', 'second']) {
    for (const tenant of TENANTS) await workflows.signal(sync, `${tenant} ${place}`, 'done');
  }
  for (const tenant of TENANTS) await resultOf('sync', `${tenant} second`);
  return { admittedEarly, renders, syncs: syncing.sort().join() };
}

async function readTicks(): Promise<object> {
  const ticks = (id: string) => workflows.list({ name: 'billing', attributes: { 'pulsework.schedule': id } });
  const results: Record<string, unknown> = {};
  for (const id of ['kept', 'changed']) {
    await until(async () => (await ticks(id)).length >= 2);
    for (const tick of await ticks(id)) results[tick.id] = await resultOf('billing', tick.id);
  }
  const counts = { paused: (await ticks('paused')).length, removed: (await ticks('removed')).length };
  // The ticks of `changed` were due before its new config arrived, so they may have either input.
  for (const id of Object.keys(results)) results[id] = String(results[id]).replace(/^(before|after)/, 'changed');
  return { results, counts, changed: (await workflows.schedules.describe(billing, 'changed'))?.input };
}

async function resume(): Promise<object> {
  const notes = JSON.parse(readFileSync(NOTES_FILE, 'utf8')) as Record<'tokens' | 'cursors', Record<string, string>>;
  const streams = await readStreams(notes.cursors);
  const callbacks = await answerCallbacks(notes.tokens);
  const reminders = await finishReminders();
  const limiters = await drainLimiters();
  const ticks = await readTicks();

  const results: Record<string, unknown> = {};
  for (const value of [1, 4, 5]) await row(value);
  results['rows'] = await resultOf('batches', 'rows');
  await workflows.cancel(transfer, 'refunded');
  for (const id of ['committed', 'refunded']) results[id] = await resultOf('transfer', id);
  // The idempotency key of `unstarted` derives from its message and the stored secret.
  await runtime.publisher(scans).publish('unstarted');
  for (const id of ['forwarded', 'seeded', 'unstarted']) results[id] = await resultOf('parcel', id);
  results['waiting'] = await resultOf('ingest', 'waiting');

  const stopped = [
    await workflows.describe(ingest, 'held'),
    await workflows.describe(ingest, 'paused'),
    await workflows.describe(sweep, 'of-paused-type'),
  ].map((record) => `${record?.id} is ${record?.status}`);
  await workflows.resume(ingest, 'held');
  await endPause(workflows, ingest, 'paused');
  await workflows.resumeType(sweep);
  for (const id of ['held', 'paused']) results[id] = await resultOf('ingest', id);
  results['of-paused-type'] = await resultOf('sweep', 'of-paused-type');

  await until(() => runs.some((name) => name.startsWith('invoice')));
  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  return { runs: runs.sort(), streams, callbacks, reminders, limiters, ticks, stopped, results };
}

export const report = await (writing ? write() : resume());
