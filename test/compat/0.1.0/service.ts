// A service written against release 76e3c06c that uses every stored format. Do not adapt it to later releases.
//   service write DIR [POSTGRES_URL SCHEMA]    leaves work unfinished, then kills itself
//   service resume DIR [POSTGRES_URL SCHEMA]   finishes that work two hours later and prints a report as JSON
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Runtime,
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  hours,
  idempotent,
  poison,
  retryAfter,
  success,
  systemClock,
  topic,
  type Clock,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { fileAttemptStore } from 'pulsework/file';
import { DeadLetters } from 'pulsework/operations';
import { sqliteStore } from 'pulsework/sqlite';
import { replayHistory } from 'pulsework/testing';
import { Workflows, stepResult, type WorkflowHistory } from 'pulsework/workflow';
import { z } from 'zod';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import {
  definitions,
  entries,
  exporting,
  fund,
  order,
  output,
  paid,
  placed,
  ran,
  report,
  rerun,
  runs,
  writing,
} from './workflows.js';

const [, dir = '', url, schema = ''] = process.argv.slice(2);

// A fixed date keeps the stored timers, ticks and leases independent of the day on which the test runs.
const offsetMs = Date.UTC(2024, 0, 1, writing ? 0 : 2, 10) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }), deduplication: true });
const client = embedded({ broker });

const charges = topic<string>('charges');
const bookings = topic<string>('bookings');
const ttlMs = days(36_000);
const entry = (text: string) => ({ text, cents: 2n ** 60n });

let redriving = false;
function retrying(name: string, retryTopic?: true) {
  return defineHandler({
    name,
    source: entries,
    subscription: name,
    retryTopic,
    transactional: retryTopic,
    handle: ({ payload, attempt }) => {
      ran(`${name} ${payload.text} ${payload.cents} attempt ${attempt}`);
      if (payload.text === 'bad' && !redriving) return poison('rejected');
      if (payload.text !== 'slow') return success();
      return writing ? retryAfter(hours(1)) : success(output.message(entry(`from ${name}`)));
    },
  });
}

// A later version of the schema, which can read the stored messages only with the version that wrote them.
const Noted = z.object({ note: z.string().nullable(), cents: z.bigint(), text: z.string() });
const outputs: string[] = [];
const readOutput = defineHandler({
  name: 'reader',
  source: topic('output', { codec: avroCodec(Noted, { name: 'shop.Entry' }), payload: Noted }),
  subscription: 'reader',
  handle: ({ payload, key, properties }) => {
    outputs.push([payload.text, payload.cents, payload.note, key, properties['origin']].join('|'));
    return success();
  },
});
const pack = defineHandler({
  name: 'pack',
  source: 'packing',
  subscription: 'reader',
  handle: (delivery) => stepResult(delivery, `pack ${String(delivery.payload)}`),
});
const [withTable, withFile, withLetters] = [
  retrying('attempt-table'),
  retrying('attempt-file'),
  retrying('retry-letter', true),
];

const runtime = await Runtime.start({
  transport: embedded({ broker }),
  attemptStore: stores.attempts,
  outbox: writing ? undefined : stores.outbox,
  handlers: [
    withTable,
    defineHandler({
      name: 'charge',
      source: charges,
      subscription: 'charge',
      idempotent: idempotent(charges, {
        key: ({ payload }) => payload,
        scope: 'charge/charge',
        store: stores.idempotency,
        ttlMs,
      }),
      handle: ({ payload }) => success(output.message(entry(ran(`charge ${payload}`)), { key: 'Åsa' })),
    }),
    defineHandler({
      name: 'book',
      source: bookings,
      subscription: 'book',
      effects: effects(bookings, { key: brokerMessageKey, scope: 'book/book', store: stores.effects, ttlMs }),
      handle: ({ payload }) => {
        ran(`book ${payload}`);
        return success();
      },
    }),
  ],
});
const runtimes = [
  runtime,
  await Runtime.start({
    transport: embedded({ broker }),
    attemptStore: fileAttemptStore({ path: join(dir, 'attempts'), takeOverFromOtherHosts: true }),
    handlers: [withFile],
  }),
  await Runtime.start({
    transport: embedded({ broker }),
    handlers: [withLetters, ...(writing ? [] : [pack, readOutput])],
  }),
];
const workflows = await Workflows.start({ runtime, store: stores.workflows, definitions, scanIntervalMs: 200 });

const ENDED = ['finished', 'failed'];
const WAITING = [
  ...['sleeping', 'continuing', 'signalled', 'cancelled', 'timing-out', 'racing'],
  ...['parent', 'remote', 'retrying', 'running'],
];
const EXPORTS = ['acme-1', 'acme-2', 'acme-3', 'globex-1'];
const start = (id: string) => workflows.start(order, { id, input: id, attributes: { shop: 'north' } });
const pledge = (amount: number, timeoutMs?: number) =>
  workflows.handle(fund, 'roof').update('pledge', amount, { updateId: `pledge-${amount}`, timeoutMs });
const codeOf = (error: unknown) => (error as { code: string }).code;
const backlog = (name: string, subscription: string) => broker.stats(name).subscriptions.get(subscription)?.backlog;

async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)} after: ${runs.join(', ')}`);
    await sleep(10);
  }
}

async function write(): Promise<void> {
  for (const name of ['output', 'packing', 'charges', 'bookings']) broker.createSubscription(name, 'reader');
  for (const text of ['done', 'slow', 'bad']) await runtime.publisher(entries).publish(entry(text), { key: text });
  await runtime.publisher(charges).publish('first');
  await runtime.publisher(bookings).publish('first');
  await runtime.publisher(placed).publish('triggered');
  for (const id of ENDED) await (await start(id)).result().catch(codeOf);
  for (const id of WAITING) await start(id);

  const retried = await workflows.start(rerun, { id: 'retried', input: null });
  await retried.result().catch(codeOf);
  await retried.fork({ id: 'forked', from: 'check' });
  await retried.retry();

  await workflows.start(fund, { id: 'roof', input: 15 });
  await pledge(1);
  await pledge(-1).catch(codeOf);
  await pledge(4, 100).catch(codeOf);

  for (const id of EXPORTS) {
    await workflows.start(exporting, { id, input: id.slice(0, -2) });
    await sleep(1_000);
  }

  const input = new Date(1_000);
  await workflows.schedules.set(report, 'all', { everyMs: hours(1), input, catchUp: 'all', overlap: 'queue' });
  await workflows.schedules.set(report, 'cron', { cron: '0 * * * *', timeZone: 'Asia/Kolkata', input });
  for (const id of ['paused', 'deleted']) await workflows.schedules.set(report, id, { everyMs: hours(1), input });
  await workflows.schedules.pause(report, 'paused');

  // This half runs only when the data is recorded. The report shows whether the wait was long enough.
  await sleep(8_000);
  writeFileSync(join(dir, 'history.json'), JSON.stringify(await workflows.history(order, 'finished')));

  // Leaves an outgoing message in the workflow store.
  stores.workflows.takeOutgoing = () => Promise.resolve([]);
  await (await start('publishing')).result();

  // Leaves events and commands in the store, which no worker has read.
  stores.workflows.acquire = () => new Promise(() => {});
  await start('queued');
  await workflows.signal(order, 'signalled', 'go', 'green');
  await workflows.cancel(order, 'cancelled');
  await pledge(2, 100).catch(codeOf);
  await workflows.schedules.delete(report, 'deleted');

  // Leaves a trigger message at the broker.
  for (const { subscription, topics } of runtime.health()) runtime.subscription(subscription, topics[0]!).pause();
  await runtime.publisher(paid).publish('triggered');

  await stores.addToOutbox(output.message(entry('from the outbox'), { key: 'Åsa', properties: { origin: 'shop' } }));
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function resume(): Promise<void> {
  // Both inputs arrive again. Their recorded outcomes must be found under the same keys.
  for (const [name, subscription] of [
    ['charges', 'charge'],
    ['bookings', 'book'],
  ] as const) {
    const spec = { type: 'shared', initialPosition: 'earliest', prefetch: 1, consumerName: 'seeker' } as const;
    const consumer = await client.subscribe({ ...spec, topics: [name], subscription });
    await consumer.seek('earliest');
    await consumer.close();
    await until(() => backlog(name, subscription) === 0);
  }

  const results: Record<string, unknown> = {};
  for (const id of [...ENDED, ...WAITING, 'publishing', 'queued', 'triggered']) {
    results[id] = await workflows.handle(order, id).result().catch(codeOf);
  }
  for (const id of ['retried', 'forked']) results[id] = await workflows.handle(rerun, id).result();
  // The oldest releases did not record that a step had refused its work, so its effect is in doubt.
  await workflows.retry(order, 'failed').catch(() => workflows.retry(order, 'failed', { keepFinished: true }));
  results['failed, retried later'] = await workflows.handle(order, 'failed').result();
  const fork = await workflows.handle(rerun, 'retried').fork({ id: 'forked-later', from: 'ship' });
  results['forked-later'] = await fork.result();
  await replayHistory(order, JSON.parse(readFileSync(join(dir, 'history.json'), 'utf8')) as WorkflowHistory);

  // Repeating an update returns its answer, and does not run it again.
  const pledges: unknown[] = [];
  for (const amount of [1, -1, 2, 4, 8]) pledges.push(await pledge(amount).catch(codeOf));
  results['roof'] = await workflows.handle(fund, 'roof').result();

  // Lists the exports that had begun before each one was allowed to end.
  const exports: string[] = [];
  for (const id of EXPORTS) {
    if (!id.endsWith('-1')) await until(() => runs.includes(`export ${id}`));
    exports.push(runs.filter((name) => name.startsWith('export')).join());
    await workflows.signal(exporting, id, 'done', id);
    results[id] = await workflows.handle(exporting, id).result();
  }

  const reports = () => workflows.list({ name: 'report', status: 'completed' });
  await until(async () => (await reports()).length >= 3);
  for (const { id } of await reports()) results[id] = await workflows.handle(report, id).result();
  const schedules = await workflows.schedules.list();
  const listed = await workflows.list({ attributes: { shop: 'north', stage: 'reserved' } });

  const letters = new DeadLetters({ transport: client, handlers: [withTable, withLetters] });
  const deadLetters = [];
  for await (const { handler, cause, reason, attempts, key, payload } of letters.list()) {
    deadLetters.push([handler, cause, reason, attempts, key, Object.values(payload as object)].join('|'));
  }
  redriving = true;
  const { completed, routes } = await letters.redrive();
  await until(() => runs.some((name) => name.startsWith('retry-letter bad')) && outputs.length >= 7);
  await Promise.all(runtimes.map((each) => each.drain()));

  const summary = {
    runs: runs.sort(),
    results,
    pledges,
    exports,
    schedules: Object.fromEntries(schedules.map((schedule) => [schedule.id, schedule])),
    scheduleIds: schedules.map(({ id }) => id).sort(),
    listed: listed.map(({ id, status }) => `${id} ${status}`).sort(),
    outputs: outputs.sort(),
    deadLetters: deadLetters.sort(),
    redrive: { completed, routes },
  };
  console.log(JSON.stringify(summary, undefined, 2));
  for (const open of [client, broker, stores]) await open.close();
}

await (writing ? write() : resume());
