// The routes of the Messages view, and those that lead from a workflow to its failing step and its message.
import { setTimeout as sleep } from 'node:timers/promises';
import { TransportError, days, defineHandler, minutes, success, table, textCodec, topic, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import type { ReplayJob } from '../../../src/tools/dashboard/routes/replay.js';
import type { WorkflowList, WorkflowView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import { withSharedLifecycle } from '../../../src/tools/operations/dead-letters/browsing/shared-application-options.js';
import type { FindResult } from '../../../src/tools/operations/messages/types.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { chargingService, priced, startWithDashboard } from '../charging-service.js';
import { charge, recordedLog } from '../server-kit.js';
import { switchableBroker } from '../switchable-broker.js';

const orders = topic<number>('orders');

async function billing(plugins: Plugin[] = [], clock?: FakeClock) {
  const received: unknown[] = [];
  const handler = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'billing',
    handle({ payload, key, properties }) {
      received.push([payload, key, properties['tenant']]);
      return success();
    },
  });
  const config = { handlers: [handler], plugins, clock, logger: recordedLog().logger };
  return { received, ...(await startWithDashboard(config, embedded({ clock }))) };
}

/** A clock that advances by `stepMs` at short intervals, for a client on a real socket. */
function steppingClock(): { readonly clock: FakeClock; stepMs: number } {
  const time = { clock: new FakeClock(), stepMs: 1 };
  const stop = new AbortController();
  const stepping = (async () => {
    while (!stop.signal.aborted) {
      await time.clock.advanceBy(time.stepMs);
      await sleep(2);
    }
  })();
  closedAfterTest({
    async close() {
      stop.abort();
      await stepping;
    },
  });
  return time;
}

describe('the publish form', () => {
  const tenant: Plugin = { name: 'tenant', onCreate: () => ({ tenant: 'acme' }) };
  const failing = (isAfterSend: boolean): Plugin => ({
    name: 'vault',
    async aroundPublish(publish, next) {
      if (isAfterSend) await next(publish);
      throw new Error('locked');
    },
  });
  const rejected = (error: RegExp) => ({ status: 400, body: { error: expect.stringMatching(error) } });
  const notOneValue = rejected(/^Nothing was published: the payload must be one JSON value/);
  const published = { status: 200, body: { count: 1 } };

  it.each<[string, Plugin[], object, object, unknown[]]>([
    ['sends a key', [], { key: 'k' }, published, [[7, 'k', undefined]]],
    ['sends no empty key', [], { key: '' }, published, [[7, undefined, undefined]]],
    ['runs onCreate', [tenant], {}, published, [[7, undefined, 'acme']]],
    ['rejects invalid JSON', [], { payload: '{' }, notOneValue, []],
    ['rejects two values', [], { payload: '7\n8' }, notOneValue, []],
    ['sends nothing before an invalid second line', [], { payload: '7\n{' }, notOneValue, []],
    ['rejects two values before the plugins run', [tenant], { payload: '7\n8' }, notOneValue, []],
    ['rejects an empty payload', [], { payload: ' ' }, notOneValue, []],
    ['stops if aroundPublish throws', [failing(false)], {}, rejected(/^Nothing was published: locked$/), []],
    [
      'counts a message that was sent before the hook threw',
      [failing(true)],
      {},
      rejected(/^The message was published, .*: locked$/),
      [[7, undefined, undefined]],
    ],
  ])('%s', async (_, plugins, form, response, messages) => {
    const { board, received } = await billing(plugins);

    expect(
      await callApi(board, 'messages/publish', { topic: 'persistent://public/default/orders', payload: '7', ...form }),
    ).toEqual(response);
    await expect.poll(() => received).toEqual(messages);
  });
});

it.each([
  [0, 0, 0],
  [5, 0, 5],
  [20, minutes(10), 20],
  [100, 0, 20],
  [400, 0, 20],
  [400, minutes(10), 20],
])('the view opens with the newest of %i messages, %i ms after the last, and reads %i', async (count, ageMs, read) => {
  const clock = new FakeClock();
  await clock.advanceBy(days(1));
  const { board, runtime } = await billing([], clock);
  for (let n = 0; n < count; n += 5) {
    await Promise.all([0, 1, 2, 3, 4].map((offset) => runtime.publisher(orders).publish(n + offset)));
    await clock.advanceBy(10);
  }
  await clock.advanceBy(ageMs);

  const { messages, scanned } = (await callApi<FindResult>(board, 'messages?term=')).body;

  expect(messages.map(({ payload }) => Number(payload))).toEqual(Array.from({ length: read }, (_, n) => count - 1 - n));
  expect(scanned).toBe(read);
});

it.each([
  ['runs only the messages of a key', { key: 'a' }, [1]],
  ['ignores empty fields', { key: '', types: ' ', from: '' }, [1, 2]],
  ['runs nothing in a dry run', { dryRun: true }, []],
])('a replay %s', async (_, fields, payloads) => {
  const { board, runtime, received } = await billing();
  for (const [index, key] of ['a', 'b'].entries()) await runtime.publisher(orders).publish(index + 1, { key });
  await expect.poll(() => received).toHaveLength(2);
  await expect
    .poll(async () => JSON.stringify((await callApi(board, 'messages?term=b')).body))
    .toContain('acknowledged');
  const job = async () => (await callApi<ReplayJob>(board, 'replay')).body;

  await callApi(board, 'replay', { handler: 'charge', sinceMs: 1, ...fields });
  await expect.poll(job, { interval: 5 }).toMatchObject({ isRunning: false });

  expect(received.slice(2).map((each) => (each as unknown[])[0])).toEqual(payloads);
  expect(await job()).toMatchObject({ isComplete: true });
});

it.each([
  ['event types for a handler without routes', { types: 'paid' }, /has no routes/],
  ['an invalid position', { from: 'nowhere' }, /"from" must be a position/],
  ['a reversed range', { sinceMs: Date.UTC(2021, 0), untilMs: Date.UTC(2020, 0) }, /"since" must be before "until"/],
])('a replay with %s is rejected, and does not start', async (_, fields, error) => {
  const { board } = await billing();

  expect(await callApi(board, 'replay', { handler: 'charge', sinceMs: 1, ...fields })).toEqual({
    status: 400,
    body: { error: expect.stringMatching(error) },
  });
  expect((await callApi(board, 'replay')).body).toEqual({});
});

it('the list of workflows describes a failing step, and a workflow names the message that started it', async () => {
  const { board, open, workflows } = await startWithDashboard(chargingService().config);
  await open('declined', 'attempt 3 failed', priced);
  await open('deferred', 'attempt 1 deferred');
  await workflows.start('settle', { id: 'by-client', input: 'fine' });
  const list = async (query: string) => (await callApi<WorkflowList>(board, `workflows?${query}`)).body.rows;
  const startOf = async (id: string) =>
    (await callApi<WorkflowView>(board, `workflows/show?name=settle&id=${id}`)).body.startMessage;

  expect(await list('failing=true')).toMatchObject([
    { id: 's-declined', detail: 'step "authorize" failed 3 times: the bank declined card [redacted]' },
  ]);
  expect(await list('failing=true&status=completed')).toEqual([]);
  expect(await startOf('s-declined')).toEqual({
    topic: 'persistent://public/default/priced',
    id: expect.stringMatching(/^\d+:\d+:-1$/),
    publishTimeMs: expect.any(Number),
  });
  expect(await startOf('s-deferred')).toEqual({
    topic: 'persistent://public/default/priced',
    id: expect.stringMatching(/\/pricing\/0$/),
  });
  expect(await startOf('by-client')).toBeUndefined();
});

it('overlapping replays and redrives start a plugin once, and the last one drains and closes it', async () => {
  const calls: string[] = [];
  const note = (hook: string) => () => void calls.push(hook);
  const plugin = withSharedLifecycle({
    name: 'cipher',
    onStart: note('start'),
    onDrain: note('drain'),
    onClose: note('close'),
  });
  const call = async (...hooks: ('onStart' | 'onDrain' | 'onClose')[]) => {
    for (const hook of hooks) await (plugin[hook] as () => unknown)();
    return calls.splice(0);
  };

  expect(await call('onStart', 'onStart', 'onDrain', 'onClose')).toEqual(['start']);
  expect(await call('onDrain', 'onClose')).toEqual(['drain', 'close']);
});

it("a worker's dashboard replays to a trigger although the workflow store is in that worker's memory", async () => {
  const { config } = chargingService();
  const { board, open } = await startWithDashboard({
    ...config,
    workflows: { ...config.workflows, store: memoryWorkflowStore() },
  });
  await open('fine', 'waits for signal', priced);

  await callApi(board, 'replay', { handler: 'pulsework-workflow-settle:priced', sinceMs: 1, newest: true });

  await expect
    .poll(async () => (await callApi<ReplayJob>(board, 'replay')).body, { interval: 5 })
    .toMatchObject({ isRunning: false, isComplete: true, workflows: { runsStarted: 0, startsIgnored: 1 } });
});

it("a worker's dashboard does not replay to a handler that its `only` option leaves out", async () => {
  const { board } = await startWithDashboard({ ...chargingService().config, only: ['settle'] });

  expect(await callApi(board, 'replay', { handler: 'pricing', sinceMs: 1 })).toEqual({
    status: 400,
    body: { error: expect.stringContaining('the "only" option leaves the handler') },
  });
});

it.each([
  ['finds the messages with a term', 'term=a', ['1']],
  ['without a term finds all messages in its range, newest first', 'term=&sinceMs=1', ['2', '1']],
  ['finds nothing after its end time', 'untilMs=1', []],
])('a search %s', async (_, query, payloads) => {
  const { board, runtime, received } = await billing();
  for (const [index, key] of ['a', 'b'].entries()) await runtime.publisher(orders).publish(index + 1, { key });
  await expect.poll(() => received, { interval: 5 }).toHaveLength(2);

  const { messages } = (await callApi<FindResult>(board, `messages?${query}`)).body;

  expect(messages.map(({ payload }) => payload).toSorted()).toEqual(payloads.toSorted());
});

it('the session labels only the handlers whose names are not in the terms of the application', async () => {
  const { board } = await startWithDashboard(chargingService().config);

  expect((await callApi(board, 'session')).body).toMatchObject({
    handlerLabels: [{ name: 'pulsework-workflow-settle:priced', label: 'settle, from priced' }],
  });
});

it.each<[string, Plugin[]]>([
  ['without', []],
  ['with', [{ name: 'tenant', onCreate: () => ({ tenant: 'acme' }) }]],
])('a publish %s plugins that loses its connection is reported as unconfirmed', async (_, plugins) => {
  const handler = defineHandler({ name: 'charge', source: orders, subscription: 'billing', handle: () => success() });
  const inner = embedded();
  const lost = new TransportError('CONNECTION_LOST', 'the connection was lost', { retriable: true });
  const transport = transportWith(inner, {
    publisher: async (...args) =>
      Object.assign(await inner.publisher(...args), { publish: () => Promise.reject(lost) }),
  });
  const { board } = await startWithDashboard({ handlers: [handler], plugins, logger: recordedLog().logger }, transport);

  expect(
    await callApi(board, 'messages/publish', { topic: 'persistent://public/default/orders', payload: '7' }),
  ).toEqual({
    status: 504,
    body: { error: expect.stringMatching(/^The broker may have stored the message/) },
  });
});

it.each<[string, Plugin[]]>([
  ['without', []],
  ['with', [{ name: 'tenant', onCreate: () => ({ tenant: 'acme' }) }]],
])('a publish %s plugins to a frozen broker says that nothing was published', async (_, plugins) => {
  const broker = await switchableBroker();
  await broker.start();
  const time = steppingClock();
  const transport = wire({ serviceUrl: broker.serviceUrl, clock: time.clock, keepAliveMs: days(1) });
  const { board } = await startWithDashboard({ handlers: [charge], plugins, logger: recordedLog().logger }, transport);
  broker.freeze();
  time.stepMs = 5_000;

  const reply = await callApi(board, 'messages/publish', { topic: 'persistent://public/default/orders', payload: '7' });
  time.stepMs = 1;
  broker.thaw();

  expect(reply).toEqual({ status: 503, body: { error: 'Nothing was published: the broker did not answer' } });
});

it("the publish form runs the worker's own plugins, without starting them again", async () => {
  let starts = 0;
  const { board } = await billing([
    {
      name: 'tenant',
      onStart: () => {
        starts++;
      },
      onCreate: () => ({}),
    },
  ]);

  const { status } = await callApi(board, 'messages/publish', {
    topic: 'persistent://public/default/orders',
    payload: '7',
  });

  expect([status, starts]).toEqual([200, 1]);
});

it('the publish form refuses an empty string that would delete its key from a table', async () => {
  const notes = topic('notes', { codec: textCodec });
  const index = defineHandler({ name: 'index', source: notes, subscription: 'index', handle: () => success() });
  const { board } = await startWithDashboard({ handlers: [index], tables: [table(notes)] });
  const form = { topic: 'persistent://public/default/notes', payload: '""', key: 'tea' };

  expect(await callApi(board, 'messages/publish', form)).toEqual({
    status: 400,
    body: { error: expect.stringContaining('would delete its key') },
  });
});
