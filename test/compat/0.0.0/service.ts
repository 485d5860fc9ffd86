// A service written against release 141e795 that uses every stored format. Do not adapt it to later releases.
//   service write DIR [POSTGRES_URL SCHEMA]    leaves work unfinished, then kills itself
//   service resume DIR [POSTGRES_URL SCHEMA]   finishes that work two hours later and prints a report as JSON
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Clock, ReceivedMessage } from 'pulsework';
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
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { fileAttemptStore } from 'pulsework/file';
import { sqliteMetadataStore, sqliteStore } from 'pulsework/sqlite';
import { replayHistory } from 'pulsework/testing';
import type { WorkflowHistory } from 'pulsework/workflow';
import { Workflows, defineWorkflow, remoteStep, stepResult } from 'pulsework/workflow';
import { z } from 'zod';
import { listedPatches } from '../listed-patches.js';
import { postgresStores, sqliteStores } from './stores.js';

const [mode, dir = '', url, schema = ''] = process.argv.slice(2);
const writing = mode === 'write';

// A fixed date keeps the stored timers and leases independent of the day on which the test runs.
const offsetMs = Date.UTC(2024, 0, 1, writing ? 0 : 2) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }), deduplication: true });
const client = embedded({ broker });
const metadata = sqliteMetadataStore({ path: join(dir, 'metadata.db') });

/** Every run of a handler, step or compensation in this process. */
const runs: string[] = [];
function ran(name: string): string {
  runs.push(name);
  return name;
}

const jobs = topic<string>('jobs');
const charges = topic<string>('charges');
const bookings = topic<string>('bookings');
const output = topic<string>('output');
const ttlMs = days(36_000);

const child = defineWorkflow({
  name: 'child',
  version: 1,
  input: z.string(),
  async run(flow, input) {
    await flow.sleep('wait', hours(1));
    return `child of ${input}`;
  },
});

/** The input selects the point at which the workflow is waiting when the first process dies. */
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  ...listedPatches({ current: ['first-change'] }),
  async run(flow, kind): Promise<string> {
    if (kind === 'continuing') return flow.continueAsNew('sleeping');
    const uuid = flow.uuid();
    const reserved = await flow.step(
      'reserve',
      ({ idempotencyKey }) => ({ uuid, name: ran(`reserve ${idempotencyKey}`) }),
      {
        compensate: ({ name }, { idempotencyKey }) => void ran(`undo ${name} as ${idempotencyKey}`),
      },
    );
    let value: unknown = flow.patched('first-change');
    if (kind === 'sleeping') await flow.sleep('wait', hours(1));
    if (kind === 'signalled' || kind === 'cancelled') value = await flow.signal('go');
    if (kind === 'parent') value = await flow.child(child, kind);
    if (kind === 'remote') value = await flow.step('pack', { topic: 'packing', input: 'box', result: z.string() });
    if (kind === 'publishing') await flow.publish(output, 'from a workflow');
    if (kind === 'retrying' || kind === 'running') {
      value = await flow.step('ship', async ({ attempt, idempotencyKey }) => {
        const name = ran(`ship ${idempotencyKey} attempt ${attempt}`);
        if (writing && kind === 'running') await sleep(hours(1));
        return writing ? retryAfter(hours(1)) : name;
      });
    }
    return reserved.uuid === uuid ? String(value) : 'flow.uuid() changed in the replay';
  },
});

function retrying(name: string, retryTopic?: true) {
  return defineHandler({
    name,
    source: jobs,
    subscription: name,
    retryTopic,
    handle: ({ payload, attempt }) => {
      ran(`${name} ${payload} attempt ${attempt}`);
      if (payload === 'bad') return poison('rejected');
      if (payload !== 'slow') return success();
      return writing ? retryAfter(hours(1)) : success(output.message(`from ${name}`));
    },
  });
}

const runtime = await Runtime.start({
  transport: embedded({ broker }),
  attemptStore: stores.attempts,
  outbox: writing ? undefined : stores.outbox,
  handlers: [
    retrying('attempt-table'),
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
      handle: ({ payload }) => success(output.message(ran(`charge ${payload}`), { key: 'Åsa' })),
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
const withAttemptFile = await Runtime.start({
  transport: embedded({ broker }),
  attemptStore: fileAttemptStore({ path: join(dir, 'attempts'), takeOverFromOtherHosts: true }),
  handlers: [retrying('attempt-file')],
});
const pack = defineHandler({
  name: 'pack',
  source: 'packing',
  subscription: 'reader',
  handle: (delivery) => stepResult(delivery, ran(`pack ${remoteStep(delivery)?.idempotencyKey}`)),
});
const withoutStore = await Runtime.start({
  transport: embedded({ broker }),
  handlers: [retrying('retry-letter', true), ...(writing ? [] : [pack])],
});
const workflows = await Workflows.start({ runtime, store: stores.workflows, definitions: [order, child] });
await metadata.open();

const WAITING = ['sleeping', 'continuing', 'signalled', 'cancelled', 'parent', 'remote', 'retrying', 'running'];
const start = (id: string) => workflows.start(order, { id, input: id, attributes: { shop: 'north' } });
const backlog = (name: string, subscription: string) => broker.stats(name).subscriptions.get(subscription)?.backlog;
const encoded = (text: string) => ({ payload: Buffer.from(JSON.stringify(text)), properties: {} });
const subscribe = (name: string, subscription: string) =>
  client.subscribe({
    topics: [name],
    subscription,
    type: 'shared',
    initialPosition: 'earliest',
    prefetch: 100,
    consumerName: 'reader',
  });

async function until(condition: () => boolean): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!condition()) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)} after: ${runs.join(', ')}`);
    await sleep(10);
  }
}

async function write(): Promise<void> {
  for (const name of ['output', 'packing', 'transfers', 'charges', 'bookings']) {
    broker.createSubscription(name, 'reader');
  }
  await broker.publishBatch('jobs', ['done', 'slow', 'bad'].map(encoded));
  await runtime.publisher(charges).publish('first');
  await runtime.publisher(bookings).publish('first');
  await (await start('finished')).result();
  for (const id of WAITING) await start(id);
  // This half runs only when the data is recorded. The report shows whether the wait was long enough.
  await sleep(5_000);
  writeFileSync(join(dir, 'history.json'), JSON.stringify(await workflows.history(order, 'finished')));

  // Leaves an outgoing message in the workflow store.
  stores.workflows.takeOutgoing = () => Promise.resolve([]);
  await (await start('publishing')).result();

  // Leaves workflow events at the broker.
  for (const { subscription, topics } of runtime.health()) runtime.subscription(subscription, topics[0]!).pause();
  await start('queued');
  await workflows.signal(order, 'signalled', 'go', 'green');
  await workflows.cancel(order, 'cancelled');

  await stores.addToOutbox(
    output.message('from the outbox', { key: 'Åsa', properties: { origin: 'shop' }, eventTime: new Date(1_000) }),
  );
  await metadata.put('/note', Buffer.from('kept'));
  await writeTransactions();
  await broker.written();
  process.kill(process.pid, 'SIGKILL');
}

async function writeTransactions(): Promise<void> {
  const publisher = await client.publisher('output');
  const transfers = await subscribe('transfers', 'reader');
  for (const state of ['committed', 'open', 'aborted']) {
    await broker.publish('transfers', encoded(state));
    const input = await transfers.receive(AbortSignal.timeout(10_000));
    const transaction = await client.newTransaction();
    await publisher.publish(encoded(`transaction ${state}`), publisher.nextSequenceId(), { transaction });
    await transfers.acknowledge([input!.id], { transaction });
    if (state === 'committed') await transaction.commit();
    if (state === 'aborted') await transaction.abort();
  }
}

/** Reads a subscription up to a marker that is published now. */
async function read(name: string, subscription: string) {
  await broker.publish(name, encoded('end'));
  const reader = await subscribe(name, subscription);
  const messages: (Pick<ReceivedMessage, 'key' | 'properties' | 'eventTimeMs'> & { text: string })[] = [];
  for (;;) {
    const { payload, key, properties, eventTimeMs } = (await reader.receive(AbortSignal.timeout(60_000)))!;
    const text = JSON.parse(Buffer.from(payload!).toString()) as string;
    if (text === 'end') return messages.sort((a, b) => a.text.localeCompare(b.text, 'en'));
    messages.push({ text, key, properties, eventTimeMs });
  }
}

async function resume(): Promise<void> {
  // Both inputs arrive again. Their recorded outcomes must be found under the same keys.
  for (const [name, subscription] of [
    ['charges', 'charge'],
    ['bookings', 'book'],
  ] as const) {
    const consumer = await subscribe(name, subscription);
    await consumer.seek('earliest');
    await consumer.close();
    await until(() => backlog(name, subscription) === 0);
  }
  // The stored start event comes first; a second start of the same id only returns a handle.
  await until(() => runs.some((name) => name.includes('queued')));
  const results: Record<string, unknown> = {};
  for (const id of ['finished', 'publishing', ...WAITING, 'queued']) {
    results[id] = await (await start(id)).result().catch((error: unknown) => (error as { code: string }).code);
  }
  await replayHistory(order, JSON.parse(readFileSync(join(dir, 'history.json'), 'utf8')) as WorkflowHistory);
  const listed = await workflows.list({ attributes: { shop: 'north' } });
  await until(() => backlog('output', 'reader') === 8);
  await Promise.all([runtime, withAttemptFile, withoutStore].map((each) => each.drain()));
  const report = {
    runs: runs.sort(),
    results,
    listed: listed.map(({ id, status }) => `${id} ${status}`).sort(),
    output: await read('output', 'reader'),
    unacknowledged: await read('transfers', 'reader'),
    deadLetters: await read('jobs-retry-letter-DLQ', 'retry-letter'),
    metadata: Buffer.from((await metadata.get('/note'))!.value).toString(),
  };
  console.log(JSON.stringify(report, undefined, 2));
  for (const open of [client, broker, metadata, stores]) await open.close();
}

await (writing ? write() : resume());
