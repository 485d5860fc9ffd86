// A worker written against release 1ae537ed that stores what was new in it. Change it only to take an upgrade step.
// `write` leaves work unfinished and kills the process. `resume` finishes that work two hours later.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Runtime, defineHandler, minutes, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows } from 'pulsework/workflow';
import { until, writing } from '../1.5.0/workflows.js';
import { SUBSCRIPTIONS, handled, handlers, outputs, payments } from './handlers.js';
import { finishNotices, startNoticeWorker } from './published-calls.js';
import { broker, clock, dir, stores } from './site.js';
import { awaitedBySaga, carrier, definitions, effects, keys, never, notice, repaired } from './workflows.js';

const runsOf = (name: string, ...ids: string[]) => ids.map((id) => ({ name, id }));

const INTERRUPTED = [
  ...runsOf('interrupted', 'refunding', 'ended'),
  ...runsOf('interrupted-value', 'refunding', 'ended'),
  ...['undoable', 'undoable-value', 'undoable-hanging'].flatMap((name) => runsOf(name, 'open')),
];
const QUESTIONED = [
  ...runsOf('asked', 'open', 'retried later', 'marked failed', 'marked done', 'retried'),
  ...runsOf('held', 'open', 'marked failed'),
  ...runsOf('timed', 'open'),
  ...runsOf('forwarder', 'forwarded'),
  ...runsOf('ticket-parent', 'open', 'marked done'),
];
const HASHED_ID = 'Åsa 注文 1';
/** The first process leaves these at their wait for the signal `go`. */
const WAITING = [
  ...runsOf('ticket-parent', 'waiting'),
  ...runsOf('letter-parent', 'waiting'),
  ...runsOf('dated', 'waiting'),
  ...runsOf('screened', 'waiting'),
  ...runsOf('announced', 'waiting'),
];
const STARTED = [
  ...INTERRUPTED,
  ...QUESTIONED,
  ...WAITING,
  ...runsOf('letter-parent', 'refunding'),
  ...runsOf('journey', 'cancelled'),
  ...runsOf('mistaken', 'blocked', 'corrected'),
  ...runsOf('patient', 'waiting'),
  ...runsOf('belated', 'open'),
  ...runsOf('hashed', HASHED_ID),
  ...runsOf('payout', 'half paid'),
  ...runsOf('lingering', 'forced'),
];
const RUNS = [...STARTED, ...runsOf('committed', 'unrecorded'), ...runsOf('leg', 'cancelled')];
/** The idempotency keys that the first process has used. */
const KEYS_FILE = join(dir, 'keys.json');
/** Three outbox rows, the recorded messages of two payments, and those of two steps and a compensation. */
const OUTPUT_COUNT = 8;

const store = stores.workflows;
/** The status in which the first process left each run. */
const stored: Record<string, unknown> = {};
await store.open();
for (const key of RUNS) stored[`${key.name} ${key.id}`] = (await store.get(key))?.status;

/** Returns a handler, and the payloads that it has received in this process. */
function watch(name: string) {
  const payloads: unknown[] = [];
  const handler = defineHandler({
    name: `watch ${name}`,
    source: topic(name),
    subscription: 'watch',
    handle: ({ payload }) => (payloads.push(payload), success()),
  });
  return { handler, payloads };
}

const output = watch(outputs.name);
const deadLetters = watch('pulsework-workflow-notice-pulsework-workflows-DLQ');

// The subscription `retention` keeps the payments, so that a new subscription receives them again.
if (writing) broker.createSubscription(payments.name, 'retention');
else for (const subscription of SUBSCRIPTIONS) broker.deleteSubscription(payments.name, subscription);

const runtime = await Runtime.start({
  transport: embedded({ broker }),
  handlers: [...handlers, output.handler, deadLetters.handler],
  outbox: writing ? undefined : stores.outbox,
});
const workflows = await Workflows.start({
  runtime,
  store,
  definitions: writing ? definitions : [...definitions, notice, carrier],
  scanIntervalMs: 200,
});

function untilStatus(name: string, id: string, ...statuses: string[]): Promise<void> {
  return until(async () => statuses.includes((await workflows.describe(name, id))?.status ?? ''));
}

function untilAwaited(name: string, id: string, wait: string): Promise<void> {
  return until(async () => (await workflows.describe(name, id))?.waits[0]?.name === wait);
}

/** Waits until the next attempt or deadline of a run is about an hour away. */
function untilPostponed(name: string, id: string): Promise<void> {
  return until(async () => {
    const waits = (await workflows.describe(name, id))?.waits ?? [];
    return waits.some(({ untilMs = 0 }) => untilMs > clock.now() + minutes(30));
  });
}

function untilJournalHas(name: string, id: string, field: string): Promise<void> {
  return until(async () => (await workflows.history(name, id)).journal.some((entry) => field in entry));
}

function untilPaymentsAreSettled(): Promise<void> {
  return until(() => SUBSCRIPTIONS.every((name) => broker.stats(payments.name).subscriptions.get(name)?.backlog === 0));
}

async function writeCancellations(): Promise<void> {
  for (const { name, id } of INTERRUPTED) {
    await until(() => effects[`${name} ${id}`]?.includes('book') === true);
    await workflows.cancel(name, id);
    if (!name.startsWith('undoable')) continue;
    await untilJournalHas(name, id, 'sagaFromTurn');
    awaitedBySaga.add(name);
  }
  for (const { name, id } of INTERRUPTED) {
    if (id === 'ended') await untilStatus(name, id, 'cancelled');
    else if (name !== 'undoable-hanging') await untilPostponed(name, id);
  }

  await untilAwaited('leg', 'cancelled', 'go');
  await workflows.cancel('journey', 'cancelled');
  await untilPostponed('leg', 'cancelled');

  await untilAwaited('lingering', 'forced', 'never');
  await workflows.cancel('lingering', 'forced');
  await untilAwaited('lingering', 'forced', 'linger');
}

async function writeAnswers(): Promise<void> {
  for (const { name, id } of QUESTIONED) await untilStatus(name, id, 'stuck');
  repaired.add('retried');
  await workflows.retry('asked', 'retried');
  await workflows.markFailed('asked', 'marked failed', 'ship');
  await workflows.markFailed('held', 'marked failed', 'ship');
  await workflows.markDone('asked', 'marked done', 'ship');
  await workflows.markDone('ticket-parent', 'marked done', 'ticket');
  for (const { name, id } of QUESTIONED) {
    if (id === 'retried' || id.startsWith('marked')) await untilPostponed(name, id);
  }
}

async function writeMistakes(): Promise<void> {
  for (const id of ['blocked', 'corrected']) await untilStatus('mistaken', id, 'blocked');
  repaired.add('corrected');
  await workflows.resume('mistaken', 'corrected');
  await untilAwaited('mistaken', 'corrected', 'go');
  await untilJournalHas('patient', 'waiting', 'movedDeadline');
}

/** Leaves a step that has committed its transaction, and then an event that no worker has read. */
async function writeUnrecordedWork(): Promise<void> {
  const writeRun = store.write.bind(store);
  let hasCommitted = false;
  store.write = (key, change) => {
    if (effects[`${key.name} ${key.id}`]?.includes('debit') !== true) return writeRun(key, change);
    hasCommitted = true;
    return never();
  };
  await workflows.start('committed', { id: 'unrecorded', input: null });
  await until(() => hasCommitted);

  store.acquire = never;
  store.write = never;
  await workflows.cancel('lingering', 'forced', { force: true });
}

async function write(): Promise<void> {
  await stores.addToOutbox(outputs.message('from the outbox', { key: 'Åsa' }));
  const stopNoticeWorker = await startNoticeWorker(runtime);
  await runtime.publisher(payments).publish({ type: 'paid', id: 'P-1' });
  await runtime.publisher(payments).publish({ type: 'refunded', id: 'P-2', invoice: 'I-2' });
  for (const { name, id } of STARTED) await workflows.start(name, { id, input: null });

  await writeCancellations();
  await writeAnswers();
  await writeMistakes();
  for (const { name, id } of WAITING) await untilAwaited(name, id, 'go');
  await untilPostponed('letter-parent', 'refunding');
  await untilPostponed('belated', 'open');
  await untilPostponed('hashed', HASHED_ID);
  await untilPostponed('payout', 'half paid');
  await untilPaymentsAreSettled();
  await until(() => output.payloads.includes('charged'));

  await stopNoticeWorker();
  await workflows.retry('forwarder', 'forwarded');
  await until(() => broker.stats('pulsework-workflow-carrier').subscriptions.get('pulsework-workflows')?.backlog === 1);
  await writeUnrecordedWork();

  writeFileSync(KEYS_FILE, JSON.stringify(keys));
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function answerOpenQuestions(): Promise<void> {
  await workflows.markFailed('asked', 'open', 'ship');
  await workflows.markFailed('timed', 'open', 'ship');
  await workflows.markDone('ticket-parent', 'open', 'ticket');
  await workflows.retry('asked', 'retried later');
  await workflows.resume('held', 'open');
}

async function finishRuns(): Promise<object> {
  await answerOpenQuestions();
  await workflows.cancel('announced', 'waiting');
  await untilPostponed('patient', 'waiting');
  await workflows.terminate('slip', 'waiting');
  const goingOn = [
    ...WAITING.filter(({ name }) => name !== 'announced'),
    ...runsOf('asked', 'retried', 'retried later'),
    ...runsOf('held', 'open'),
    ...runsOf('forwarder', 'forwarded'),
    ...runsOf('mistaken', 'blocked', 'corrected'),
    ...runsOf('patient', 'waiting'),
  ];
  for (const { name, id } of goingOn) await workflows.signal(name, id, 'go');

  const runs: Record<string, unknown> = {};
  for (const { name, id } of RUNS) {
    await untilStatus(name, id, 'completed', 'failed', 'cancelled');
    const { status, result } = (await workflows.describe(name, id))!;
    const label = `${name} ${id}`;
    runs[label] = { stored: stored[label], status, result, effects: effects[label] ?? [] };
  }
  return runs;
}

async function resume(): Promise<object> {
  const runs = await finishRuns();
  const notices = await finishNotices(workflows);
  await untilPaymentsAreSettled();
  await until(() => output.payloads.length >= OUTPUT_COUNT);
  await until(() => deadLetters.payloads.length > 0);

  await runtime.drain();
  for (const open of [broker, stores]) await open.close();
  const earlierKeys = JSON.parse(readFileSync(KEYS_FILE, 'utf8')) as typeof keys;
  const repeatedSteps = Object.keys(earlierKeys).filter((step) => step in keys);
  return {
    runs,
    keptKeys: Object.fromEntries(repeatedSteps.sort().map((step) => [step, keys[step] === earlierKeys[step]])),
    childrenWithEffects: Object.keys(effects).filter((label) => /^(ticket|letter|carrier) /.test(label)),
    notices,
    deadLetters: (deadLetters.payloads as { id: string; payload: unknown }[]).map(({ id, payload }) => [id, payload]),
    handled,
    outputs: output.payloads.map(String).sort(),
  };
}

export const report = await (writing ? write() : resume());
