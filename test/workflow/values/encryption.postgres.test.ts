// Plants a secret in every kind of workflow data, and searches the database and the workflow topics for it.
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  fixedBackoff,
  poison,
  type RuntimeOptions,
  type WorkflowCodec,
} from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  stepFailure,
  stepResult,
  workflowEvents,
  type WorkflowStore,
} from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { systemClock } from '../../../src/system/system-clock.js';
import { callApi } from '../../support/dashboard-api.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const PLACES = [
  ...['input', 'continued', 'signal', 'unread', 'update', 'answer', 'query', 'reply', 'step', 'progress', 'error'],
  ...['child', 'childresult', 'childerror', 'remote', 'remoteerror', 'abandoned', 'published', 'request', 'result'],
  ...['schedule', 'outage', 'invalid', 'dashboard', 'failure'],
];
const secret = (place: string): string => `SECRET-${place}-END`;
const base = { version: 1, input: z.string() };
const once = { redelivery: { maxDeliveries: 1 } };
const reasonOf = (error: unknown): string => String(error);

const child = defineWorkflow({
  ...base,
  name: 'child',
  async run(flow, input) {
    if (input !== secret('child')) throw flow.failure(input === 'fail' ? secret('childerror') : secret('failure'));
    return secret('childresult');
  },
});

const order = defineWorkflow({
  ...base,
  name: 'order',
  signals: { go: z.string(), unread: z.string(), strict: z.never({ error: ({ input }) => `got ${String(input)}` }) },
  updates: { change: { input: z.string() } },
  async run(flow, input) {
    if (flow.run === 1) return flow.continueAsNew(`${secret('continued')} ${input}`);
    flow.query('echo', (text) => `${secret('reply')} ${String(text)}`);
    flow.onUpdate('change', (text) => `${secret('answer')} ${text}`);
    await flow.publish('shipments', secret('published'));
    const failing = flow.step(
      'fail',
      ({ heartbeat }) => {
        heartbeat(secret('progress'));
        throw new Error(secret('error'));
      },
      { redelivery: { maxDeliveries: 2, backoff: fixedBackoff(1) } },
    );
    const remote = (mode: string) => flow.step(mode, { topic: 'jobs', input: [mode, secret('request')] }, once);
    const results = await flow.all([
      flow.step('local', () => secret('step')),
      failing.catch(reasonOf),
      flow.child(child, secret('child')),
      flow.child(child, 'fail').catch(reasonOf),
      remote('succeed'),
      remote('fail').catch(reasonOf),
      remote('abandon').catch(reasonOf),
    ]);
    const signals = [await flow.signal('go'), await flow.signal('go'), await flow.signal('go')];
    return [secret('result'), input, ...results, ...signals].join(' ');
  },
});

const jobs = defineHandler({
  name: 'jobs',
  source: 'jobs',
  subscription: 'jobs',
  payload: z.array(z.string()),
  publishes: [workflowEvents(order)],
  handle(delivery) {
    if (delivery.payload[0] === 'abandon') return poison(secret('abandoned'));
    if (delivery.payload[0] === 'fail') return stepFailure(delivery, secret('remoteerror'));
    return stepResult(delivery, secret('remote'));
  },
});

/** Returns the places whose secret occurs in the text, also inside base64. */
function secretsIn(text: string): string[] {
  const decoded = (text.match(/[\w+/]{20,}/g) ?? []).map((run) => Buffer.from(run, 'base64').toString('latin1'));
  const haystack = [text, ...decoded].join('\n');
  return PLACES.filter((place) => haystack.includes(secret(place)));
}

/** Collects the messages that a topic receives from now on. */
async function watchTopic(broker: EmbeddedBroker, topic: string, seen: string[]): Promise<void> {
  const transport = embedded({ broker });
  const spec = { topics: [broker.fullName(topic)], subscription: 'search', consumerName: 'search', prefetch: 1_000 };
  const reader = await transport.subscribe({ ...spec, type: 'exclusive', initialPosition: 'earliest' });
  const stop = new AbortController();
  const read = async (): Promise<void> => {
    for (let message; (message = await reader.receive(stop.signal));) {
      seen.push(`${topic} ${Buffer.from(message.payload ?? []).toString()} ${JSON.stringify(message.properties)}`);
    }
  };
  read().catch(() => undefined);
  onTestFinished(() => (stop.abort(), transport.close()));
}

/** Runs a worker, a client and a remote step service. Returns all that reached the store and the workflow topics. */
async function plantSecrets(newStore: () => WorkflowStore, workflowCodec: WorkflowCodec | undefined) {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const stored: string[] = [];
  const onTopics: string[] = [];
  const shipments: string[] = [];
  const events = 'pulsework-workflow-order';
  for (const topic of [events, `${events}-pulsework-workflows-DLQ`, 'pulsework-workflow-child']) {
    await watchTopic(broker, topic, onTopics);
  }
  await watchTopic(broker, 'shipments', shipments);
  const clientStore = { isDown: false };
  // Records every call, because the database soon deletes events, progress and outgoing messages.
  const recorded = (state = { isDown: false }): WorkflowStore => {
    const store = newStore();
    const methods = WORKFLOW_STORE_METHODS.map((name) => [
      name,
      (...args: unknown[]): unknown => {
        stored.push(JSON.stringify(args));
        if (state.isDown) return Promise.reject(new Error('the store is down'));
        return (store[name] as (...given: unknown[]) => unknown)(...args);
      },
    ]);
    return storeWith(store, Object.fromEntries(methods) as Partial<WorkflowStore>);
  };
  const warnings: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void warnings.push(line) });
  const start = async (options: Partial<RuntimeOptions> = {}): Promise<Runtime> => {
    const shared = { transport: embedded({ broker }), logger, workflowCodec };
    const runtime = await Runtime.start({ ...shared, handlers: [], ...options });
    onTestFinished(async () => {
      await runtime.close();
    });
    return runtime;
  };
  const board = dashboard({ port: 0 });
  await start({ handlers: [jobs] });
  const worker = await start({ plugins: [board] });
  const definitions = [order, child];
  const workflows = await Workflows.start({ runtime: worker, store: recorded(), definitions, scanIntervalMs: 100 });
  const runtime = await start();
  const client = await WorkflowClient.connect({ runtime, store: recorded(clientStore), contracts: definitions });

  const handle = await client.start(order, { id: 'A-1', input: secret('input'), attributes: { shop: 'north' } });
  expect(await handle.update('change', secret('update'))).toBe(`${secret('answer')} ${secret('update')}`);
  expect(await handle.query('echo', secret('query'))).toBe(`${secret('reply')} ${secret('query')}`);
  await handle.signal('unread', secret('unread'));
  await handle.signal('go', secret('signal'));
  await callApi(board, 'workflows/signal', {
    name: 'order',
    id: 'A-1',
    signal: 'go',
    payload: `"${secret('dashboard')}"`,
  });
  const invalid = { v: 1, id: 'A-1', kind: 'signal', name: 'strict', eventId: 'e', payload: secret('invalid') };
  await runtime.publisher(workflowEvents(order)).publish(invalid as never, { key: 'A-1' });
  clientStore.isDown = true;
  await client.start(child, { id: 'published', input: secret('outage') });
  clientStore.isDown = false;
  await handle.signal('go', secret('outage'));
  const result = await handle.result();
  expect(secretsIn(result)).toEqual([
    ...['input', 'continued', 'signal', 'step', 'error', 'childresult', 'childerror', 'remote', 'remoteerror'],
    ...['abandoned', 'result', 'outage', 'dashboard'],
  ]);
  expect(await (await handle.fork({ id: 'A-2' })).result()).toBe(result);

  await workflows.schedules.set(child, 'nightly', { cron: '0 0 1 1 *', input: secret('schedule') });
  const scheduled = client.handle(child, await workflows.schedules.trigger(child, 'nightly'));
  await expect(scheduled.result()).rejects.toThrow(secret('failure'));

  const shown = async (path: string) => secretsIn(JSON.stringify((await callApi(board, path)).body));
  expect(await shown('workflows/show?name=order&id=A-1')).toEqual(secretsIn(result));
  expect(await shown('schedules/show?name=child&id=nightly')).toEqual(['schedule']);
  expect(await shown('workflows?status=failed')).toEqual(['childerror', 'failure']);
  expect(await client.list({ attributes: { shop: 'north' }, limit: 1 })).toMatchObject([{ id: 'A-1', result }]);
  // The invalid event, and the unread signal of the run and of its fork.
  await eventually(() => onTopics.filter((message) => message.includes('-DLQ '))).toHaveLength(3);
  await eventually(() => secretsIn(shipments.join())).toEqual(['published']);
  expect(warnings.join()).not.toContain('workflow data is not encoded');
  return { inStore: secretsIn(stored.join('\n')), onTopics: secretsIn(onTopics.join('\n')) };
}

const NOTHING = { inStore: [], onTopics: [] };

test('without a codec, the planted secrets are readable in the store and on the workflow topics', async () => {
  const store = memoryWorkflowStore();
  expect(await plantSecrets(() => store, undefined)).toEqual({
    inStore: PLACES.filter((place) => place !== 'invalid'),
    onTopics: PLACES.filter((place) =>
      ['remote', 'remoteerror', 'abandoned', 'outage', 'invalid', 'unread'].includes(place),
    ),
  });
});

test('with a codec, no secret reaches the memory store or a workflow topic', async () => {
  const store = memoryWorkflowStore();
  expect(await plantSecrets(() => store, testCodec())).toEqual(NOTHING);
});

test('with a codec, no secret reaches the SQLite files or a workflow topic', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-encryption-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const newStore = (): WorkflowStore => sqliteWorkflowStore({ path: join(dir, 'workflows.db') });
  expect(await plantSecrets(newStore, testCodec())).toEqual(NOTHING);
  const files = readdirSync(dir).map((name) => readFileSync(join(dir, name), 'latin1'));
  expect(files.join()).toContain('north');
  expect(secretsIn(files.join())).toEqual([]);
});

test('with a codec, no secret reaches the PostgreSQL tables or a workflow topic', async ({ postgres }) => {
  const { pool, schema } = postgres;
  expect(await plantSecrets(() => postgresWorkflowStore({ pool, schema }), testCodec())).toEqual(NOTHING);
  const tables = await pool.query<{ tablename: string }>('SELECT tablename FROM pg_tables WHERE schemaname = $1', [
    schema,
  ]);
  const dumps = tables.rows.map(({ tablename }) => pool.query(`SELECT t::text FROM ${schema}.${tablename} t`));
  const text = JSON.stringify((await Promise.all(dumps)).map(({ rows }) => rows as unknown));
  expect(text).toContain('north');
  expect(secretsIn(text)).toEqual([]);
});
