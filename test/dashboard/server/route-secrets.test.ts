// Plants a secret in every field that a handler or workflow can fill, and reads every route of the server. Only one
// handler, which never sees a message, has the rules.
import { consoleLogger, defineHandler, fixedBackoff, hours, poison, retryAfter, success, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import type { TimelineView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import type { RedriveOrPurgeJob } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi, listRoutes } from '../../support/dashboard-api.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { WAIT, startWithDashboard } from '../charging-service.js';

/** The pattern misses a secret that has lost its end or its digit. */
const SECRET = '<ZZZZZZZZZZZZZZZZZZZZ7ZZZZZZZZZZZZZZZZZZZ>';
const redact = [/<Z+7Z+>/g];
const PART_OF_SECRET = /.{0,200}ZZZ/s;
/** The secret crosses the worker's cut at 2 KB. */
const LONG_ERROR = `${'x '.repeat(1_010)}${SECRET} ${'y'.repeat(100)}`;

const orders = topic('orders', { payload: z.object({ card: z.string(), isLong: z.boolean() }) });
const base = (name: string) => ({ name, source: orders, subscription: name });
const handlers = [
  defineHandler({ name: 'guard', source: 'unused', subscription: 'guard', redact, handle: () => success() }),
  defineHandler({
    ...base('fails'),
    handle: ({ payload }) => poison(new Error(payload.isLong ? LONG_ERROR : SECRET, { cause: new Error(SECRET) })),
  }),
  defineHandler({ ...base('waits'), handle: () => retryAfter(hours(1), SECRET) }),
  defineHandler({ ...base('queues'), retryTopic: true, handle: () => retryAfter(hours(1), SECRET) }),
  defineHandler({
    ...base('blocks'),
    type: 'key-shared',
    ordering: 'key',
    onDeadLetter: 'block-key',
    handle: ({ payload }) => poison(payload.isLong ? LONG_ERROR : SECRET),
  }),
];

/** The id of a run chooses how it ends. */
const STATUS_BY_ID = { done: 'completed', failed: 'failed', held: 'stuck', asked: 'stuck', failing: 'running' };
const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.string(),
  async run(flow, input): Promise<string> {
    const fail = (): Promise<never> => Promise.reject(new Error(`${input} ${LONG_ERROR}`));
    const redelivery = { maxDeliveries: flow.id === 'failing' ? 2 : 1, backoff: fixedBackoff(hours(1)) };
    flow.query('card', () => ({ [input]: input }));
    await flow.step(`charge ${input}`, (step) => (step.heartbeat(input), { [input]: input }), {
      compensate: () => undefined,
    });
    await flow.signal(`go ${input}`);
    if (flow.id === 'done') return input;
    if (flow.id === 'failed') throw flow.failure(input);
    return flow.step(`ship ${input}`, fail, { redelivery, ...(flow.id === 'held' && { compensate: () => undefined }) });
  },
});

async function plantSecrets() {
  const { serviceUrl } = closedAfterTest(await startDevBroker());
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const logger = consoleLogger({ level: 'silent' });
  const config = { handlers, workflows: { store, definitions: [job] }, status: true, logger };
  const { board, runtime, workflows } = await startWithDashboard(config, wire({ serviceUrl }));
  const call = async <T>(path: string, body?: object): Promise<T> => (await callApi<T>(board, path, body)).body;
  for (const isLong of [false, true]) {
    const options = { key: `${SECRET}${isLong}`, properties: { [SECRET]: SECRET, name: SECRET, id: SECRET } };
    await runtime.publisher(orders).publish({ card: SECRET, isLong }, options);
  }
  for (const [id, status] of Object.entries(STATUS_BY_ID)) {
    const handle = await workflows.start(job, { id, input: SECRET, attributes: { card: SECRET } });
    await handle.signal(`go ${SECRET}`, SECRET);
    await expect.poll(() => handle.describe(), WAIT).toMatchObject({ status });
  }
  await workflows.schedules.set(job, 'yearly', { cron: '0 0 29 2 *', input: SECRET, attributes: { card: SECRET } });
  await call('handler/pause', { handler: 'guard', reason: SECRET });
  await expect.poll(() => call('workflows/show?name=job&id=failing'), WAIT).toMatchObject({ hasFailingStep: true });
  await expect.poll(() => call('dead-letters/letters'), WAIT).toMatchObject({ total: 2 });
  await expect.poll(() => call('handler?handler=blocks'), WAIT).toMatchObject({ blockedKeys: { total: 2 } });
  await expect.poll(() => call('retries?handler=waits'), WAIT).toMatchObject({ total: 2 });
  return { board, call, config, env: { PULSAR_URL: serviceUrl } };
}

type Planted = Awaited<ReturnType<typeof plantSecrets>>;

/** The queries that give each read route something to show. */
async function listQueries({ call }: Planted): Promise<Record<string, readonly string[]>> {
  const runs = Object.keys(STATUS_BY_ID).map((id) => `name=job&id=${id}`);
  const spans: string[] = [];
  for (const run of runs) {
    const timeline = await call<TimelineView>(`workflows/timeline?${run}`);
    spans.push(...timeline.spans.map((_, index) => `${run}&run=1&index=${index}`));
  }
  const letters = (await call<LettersResponse>('dead-letters/letters')).items.map(({ id }) => `id=${id}`);
  const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action: 'redrive', handler: 'fails' });
  await expect.poll(() => call(`dead-letters/change?change=${id}`), WAIT).toMatchObject({ state: 'counted' });
  await call('replay', { handler: 'fails', sinceMs: 1, key: `${SECRET}true`, dryRun: true });
  await expect.poll(() => call('replay'), WAIT).toMatchObject({ isRunning: false });
  const perHandler = handlers.map(({ name }) => `handler=${name}`);
  return {
    handler: perHandler,
    retries: perHandler,
    messages: ['', 'sinceMs=1'],
    'messages/show': ['sinceMs=1'],
    'dead-letters/letter': letters,
    'dead-letters/change': [`change=${id}`],
    'workflows/selection': ['resume', 'retry', 'cancel', 'retry-now'].map((action) => `action=${action}`),
    'workflows/mark-done-selection': ['allSteps=true'],
    'workflows/mark-failed-selection': ['allSteps=true'],
    'workflows/type': ['name=job'],
    'workflows/span': spans,
    'workflows/repeats': [
      'name=job&id=failed&action=retry&from=0',
      'name=job&id=done&from=0',
      'name=job&id=asked&action=retry',
    ],
    'schedules/show': ['name=job&id=yearly'],
    ...Object.fromEntries(
      ['show', 'export', 'timeline', 'related', 'trace', 'waiting-starts'].map((view) => [`workflows/${view}`, runs]),
    ),
  };
}

function expectNoSecret(output: unknown, place: string): void {
  expect
    .soft(JSON.stringify(output).includes('ZZZ') && PART_OF_SECRET.exec(JSON.stringify(output))?.[0], place)
    .toBe(false);
}

it('no response of any route has a part of a secret', async () => {
  const planted = await plantSecrets();
  const { board } = planted;
  const queries = await listQueries(planted);
  const reads = listRoutes(board, 'GET').flatMap((path) => (queries[path] ?? ['']).map((query) => `${path}?${query}`));

  for (const path of reads) {
    const reply = await callApi(board, path);
    expect.soft(reply, path).toMatchObject({ status: 200 });
    expectNoSecret(reply.body, path);
    for (const [download] of JSON.stringify(reply.body).matchAll(/(?<="download":")[^"]+/g)) {
      expectNoSecret(await callApi(board, download), download);
    }
  }

  // One form fits all routes, and makes some of them succeed and others quote the run in their refusal.
  const form = {
    name: 'job',
    handler: 'fails',
    query: 'card',
    step: 'none',
    action: 'purge',
    forkId: 'copy',
    sinceMs: 1,
  };
  for (const path of listRoutes(board, 'POST')) {
    for (const id of Object.keys(STATUS_BY_ID)) {
      expectNoSecret(await callApi(board, path, { ...form, id, workflows: [{ name: 'job', id }] }), `${path} of ${id}`);
    }
  }
});

it('the tables of `status` and `dead-letters` have no secret, and their JSON keeps it', async () => {
  const { config, env } = await plantSecrets();
  const print = async (...args: string[]): Promise<string> => (await runCli(args, { config, env })).stdout;

  for (const args of [['status'], ['dead-letters', 'list'], ['dead-letters', 'groups']]) {
    const table = await print(...args);
    expect(table, args.join(' ')).toContain('[redacted]');
    expectNoSecret(table, args.join(' '));
    expect(await print(...args, '--json'), args.join(' ')).toContain(SECRET);
  }

  const [header = '', ...rows] = (await print('dead-letters', 'groups')).trimEnd().split('\n');
  for (const row of rows) {
    const fingerprint = row.slice(header.indexOf('FINGERPRINT'), header.indexOf('REASON')).trim();
    expect(await print('dead-letters', 'list', '--fingerprint', fingerprint)).toContain('fails');
  }
});
