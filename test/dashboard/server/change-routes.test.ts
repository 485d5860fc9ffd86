// Every change route of the server refuses a request whose subject has changed, and ignores a repeat.
import { randomUUID } from 'node:crypto';
import { consoleLogger, hours } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import type { BulkPreview } from '../../../src/tools/dashboard/routes/bulk-preview.js';
import type { ReplayJob } from '../../../src/tools/dashboard/routes/replay.js';
import type { ScheduleView } from '../../../src/tools/dashboard/routes/schedules.js';
import type { WorkflowView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import type { RedriveOrPurgeJob } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import type { HandlerDetail } from '../../../src/tools/operations/monitor/types.js';
import { callApi, listRoutes } from '../../support/dashboard-api.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { WAIT, startWithDashboard } from '../charging-service.js';
import {
  expectStatus,
  openCheckoutShop,
  orders,
  resumeWithLostAnswer,
  startCharged,
  startStuck,
} from '../checkout-shop.js';

type Shop = Awaited<ReturnType<typeof openShop>>;

interface Change {
  /** Prepares the subject, and returns the request of a dialog that shows it. */
  readonly open: (shop: Shop) => Promise<object>;
  /** What a second operator does. Absent if the dialog shows nothing that can change. */
  readonly interfere?: (shop: Shop, request: object) => Promise<unknown>;
  /** What the reply then contains. */
  readonly refusal?: RegExp;
}

const KEY = { name: 'checkout', id: 'A' };
const SCHEDULE = { name: 'report', id: 'yearly' };
const CHANGED = /has changed since it was shown/;

async function openShop(store = memoryWorkflowStore()) {
  const shop = await openCheckoutShop(store);
  const call = async <T = object>(path: string, body?: object): Promise<T> => {
    const reply = await callApi<T>(shop.board, path, body);
    expect(reply, path).toMatchObject({ status: 200 });
    return reply.body;
  };
  const publish = (payload: string) => shop.runtime.publisher(orders).publish(payload, { key: 'k' });
  return { ...shop, call, publish };
}

async function startCancelled(shop: Shop): Promise<void> {
  await startCharged(shop, 'A');
  await shop.workflows.handle('checkout', 'A').cancel();
  await expectStatus(shop, 'A', 'cancelled');
}

async function startFailedRefund(shop: Shop): Promise<void> {
  shop.providers.down.add('refund');
  await startCharged(shop, 'A');
  await shop.workflows.handle('checkout', 'A').cancel();
  await expectStatus(shop, 'A', 'stuck');
}

async function retryAndCancel(shop: Shop): Promise<void> {
  await shop.workflows.retry('checkout', 'A');
  await shop.workflows.handle('checkout', 'A').cancel();
  await expectStatus(shop, 'A', 'cancelled');
}

async function resumeInVain(shop: Shop): Promise<void> {
  await shop.workflows.resume('checkout', 'A');
  await expectStatus(shop, 'A', 'stuck');
}

interface Situation {
  readonly prepare: (shop: Shop) => Promise<unknown>;
  readonly interfere: (shop: Shop) => Promise<unknown>;
}

const HELD: Situation = {
  prepare: (shop) => startStuck(shop, 'A'),
  interfere: (shop) => resumeWithLostAnswer(shop, 'A'),
};
const FAILED_REFUND: Situation = { prepare: startFailedRefund, interfere: resumeInVain };
const CANCELLED: Situation = { prepare: startCancelled, interfere: retryAndCancel };
const RUNNING: Situation = {
  prepare: (shop) => startCharged(shop, 'A'),
  interfere: ({ workflows }) => workflows.pause('checkout', 'A'),
};
const PAUSED: Situation = {
  prepare: (shop) => RUNNING.prepare(shop).then(() => RUNNING.interfere(shop)),
  interfere: ({ workflows }) => workflows.handle('checkout', 'A').cancel(),
};

function onRun({ prepare, interfere }: Situation, fields: object = {}): Change {
  const open = async (shop: Shop): Promise<object> => {
    await prepare(shop);
    const { state } = await shop.call<{ state: string }>('workflows/show?name=checkout&id=A');
    return { ...KEY, state, ...fields };
  };
  return { open, interfere };
}

function onMatches({ prepare, interfere }: Situation, selection: string, fields: object = {}): Change {
  const open = async (shop: Shop): Promise<object> => {
    await prepare(shop);
    const { workflows } = await shop.call<BulkPreview>(`workflows/${selection}`);
    expect(workflows).toHaveLength(1);
    return { workflows: workflows.map(({ name, id, state }) => ({ name, id, state })), ...fields };
  };
  return { open, interfere };
}

function onType(isPaused: boolean): Change {
  return {
    async open({ workflows, call }) {
      if (isPaused) await workflows.pauseType('checkout');
      return { name: 'checkout', ...(await call('workflows/type?name=checkout')) };
    },
    interfere: ({ workflows }) => (isPaused ? workflows.resumeType('checkout') : workflows.pauseType('checkout')),
  };
}

const ON_SCHEDULE: Change = {
  async open({ workflows, call }) {
    await workflows.schedules.set('report', 'yearly', { cron: '0 0 29 2 *', input: null });
    const { state, shownMs } = await call<ScheduleView>('schedules/show?name=report&id=yearly');
    return { ...SCHEDULE, state, shownMs };
  },
  interfere: ({ workflows }) => workflows.schedules.set('report', 'yearly', { cron: '0 1 29 2 *', input: null }),
};

const ON_BLOCKED_KEY: Change = {
  async open({ publish, call }) {
    await publish('tok_1');
    const rows = async () => (await call<HandlerDetail>('handler?handler=book')).blockedKeys.rows;
    await expect.poll(rows, WAIT).toHaveLength(1);
    const { topic, messageId } = (await rows())[0]!;
    return { handler: 'book', topic, messageId };
  },
  interfere: ({ call }, request) => call('handler/skip', request),
  refusal: /no longer blocks its key/,
};

async function addLetter({ publish, call }: Shop, total: number): Promise<void> {
  await publish('fail declined');
  await expect.poll(() => call('dead-letters/letters?handler=charge'), WAIT).toMatchObject({ total });
}

async function countLetters({ call }: Shop): Promise<{ change: string }> {
  const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action: 'purge', handler: 'charge' });
  await expect.poll(() => call(`dead-letters/change?change=${id}`), WAIT).toMatchObject({ state: 'counted' });
  return { change: id };
}

async function openPurge(shop: Shop): Promise<object> {
  await addLetter(shop, 1);
  return countLetters(shop);
}

async function countReplay({ call }: Shop): Promise<{ id: string }> {
  const { id } = await call<ReplayJob>('replay', { handler: 'charge', sinceMs: 1, again: true, dryRun: true });
  await expect.poll(() => call('replay'), WAIT).toMatchObject({ isRunning: false });
  return { id };
}

async function openReplay(shop: Shop): Promise<object> {
  await shop.publish('paid');
  await expect.poll(() => shop.charged, WAIT).toHaveLength(1);
  return countReplay(shop);
}

const CHANGE_BY_PATH: Readonly<Record<string, Change>> = {
  'workflows/start': {
    open: async () => ({ ...KEY, input: 'null' }),
    interfere: (shop) => startCharged(shop, 'A'),
    refusal: /already exists/,
  },
  'workflows/signal': onRun(HELD, { signal: 'order' }),
  'workflows/retry': onRun(CANCELLED),
  'workflows/fork': {
    ...onRun(CANCELLED, { forkId: 'B', from: 'charge' }),
    interfere: ({ workflows }) => workflows.fork('checkout', 'A', { id: 'C' }),
  },
  'workflows/mark-done': onRun(FAILED_REFUND, { step: 'charge' }),
  'workflows/mark-failed': onRun(HELD, { step: 'charge' }),
  'workflows/cancel': onRun(HELD),
  'workflows/pause': onRun(HELD),
  'workflows/unpause': onRun(PAUSED),
  'workflows/resume': onRun(HELD),
  'workflows/retry-now': onRun(RUNNING),
  'workflows/wake': {
    async open({ workflows, call }) {
      await workflows.start('checkout', { id: 'A', input: null, startAt: new Date(Date.now() + hours(1)) });
      const { state, sleeps } = await call<WorkflowView>('workflows/show?name=checkout&id=A');
      return { ...KEY, state, start: true, dueMs: sleeps[0]?.dueMs };
    },
    interfere: ({ workflows }) =>
      workflows.wake('checkout', 'A', { start: true }, { until: new Date(Date.now() + hours(2)) }),
  },
  'workflows/terminate': onRun(HELD),
  'workflows/delete': onRun(CANCELLED),
  'workflows/resume-all': onMatches(HELD, 'selection?action=resume'),
  'workflows/retry-all': onMatches(CANCELLED, 'selection?action=retry&status=cancelled'),
  'workflows/cancel-all': onMatches(HELD, 'selection?action=cancel'),
  'workflows/retry-now-all': onMatches(RUNNING, 'selection?action=cancel'),
  'workflows/mark-done-all': onMatches(FAILED_REFUND, 'mark-done-selection?allSteps=true', { allSteps: true }),
  'workflows/mark-failed-all': onMatches(HELD, 'mark-failed-selection?allSteps=true', { allSteps: true }),
  'workflows/pause-type': onType(false),
  'workflows/resume-type': onType(true),
  'workflows/query': { open: (shop) => startCharged(shop, 'A').then(() => ({ ...KEY, query: 'id' })) },
  'schedules/pause': ON_SCHEDULE,
  'schedules/resume': ON_SCHEDULE,
  'schedules/trigger': ON_SCHEDULE,
  'schedules/delete': ON_SCHEDULE,
  'handler/pause': {
    open: async () => ({ handler: 'charge', state: '' }),
    interfere: ({ call }) => call('handler/pause', { handler: 'charge', reason: 'a bad release' }),
  },
  'handler/resume': {
    async open({ call }) {
      await call('handler/pause', { handler: 'charge' });
      return { handler: 'charge', state: (await call<HandlerDetail>('handler?handler=charge')).pause!.id };
    },
    async interfere({ call }) {
      await call('handler/resume', { handler: 'charge' });
      await call('handler/pause', { handler: 'charge', reason: 'a bad release' });
    },
  },
  'handler/release': ON_BLOCKED_KEY,
  'handler/skip': ON_BLOCKED_KEY,
  'messages/publish': { open: async () => ({ topic: 'persistent://public/default/orders', payload: '"paid"' }) },
  'retries/run': { open: async () => ({ handler: 'charge' }) },
  replay: { open: async () => ({ handler: 'charge', sinceMs: 1 }) },
  'replay/confirm': { open: openReplay, interfere: countReplay, refusal: /another has replaced it/ },
  'replay/cancel': { open: openReplay, interfere: countReplay, refusal: /another replay has begun/ },
  'dead-letters/prepare': { open: (shop) => addLetter(shop, 1).then(() => ({ action: 'purge', handler: 'charge' })) },
  'dead-letters/confirm': {
    open: openPurge,
    interfere: ({ call }, request) => call('dead-letters/cancel', request),
    refusal: /no letters were counted/,
  },
  'dead-letters/cancel': { open: openPurge },
};

const CHANGES = Object.entries(CHANGE_BY_PATH).map(([path, change]) => ({ path, ...change }));

it('the table has every change route of the server', async () => {
  const { board } = await openShop();

  expect(Object.keys(CHANGE_BY_PATH).toSorted()).toEqual(listRoutes(board, 'POST').toSorted());
});

const CHANGES_WITH_SUBJECT = CHANGES.filter(({ interfere }) => interfere !== undefined);

describe.for(CHANGES_WITH_SUBJECT)('$path', ({ path, open, interfere, refusal = CHANGED }) => {
  it('is refused after a second operator has changed its subject', async () => {
    const shop = await openShop();
    const request = await open(shop);
    await interfere!(shop, request);

    const { status, body } = await callApi(shop.board, path, request);

    expect(JSON.stringify(body)).toMatch(refusal);
    expect({ status, body }).toMatchObject(path.endsWith('-all') ? { body: { completed: 0 } } : { status: 409 });
  });
});

describe.for(CHANGES)('$path', ({ path, open }) => {
  it('makes one change if it is sent twice', async () => {
    const shop = await openShop();
    const request = { ...(await open(shop)), requestId: randomUUID().slice(0, 8) };
    const changesBefore = shop.loggedChanges().length;

    const first = await shop.call(path, request);
    const second = await shop.call(path, request);

    expect(JSON.stringify(first)).not.toContain('"completed":0');
    expect(second).toEqual(first);
    expect(shop.loggedChanges()).toHaveLength(changesBefore + 1);
  });
});

it('a dialog cannot send a second change with other values', async () => {
  const shop = await openShop();
  await startCharged(shop, 'A');
  const request = { ...KEY, signal: 'order', requestId: 'dialog1' };
  await shop.call('workflows/signal', request);

  expect(await callApi(shop.board, 'workflows/signal', { ...request, payload: '1' })).toMatchObject({ status: 409 });
});

it('a restarted dashboard recognises a repeated signal and trigger', async () => {
  const store = memoryWorkflowStore();
  const first = await openShop(store);
  await startCharged(first, 'A');
  const signal = { ...KEY, signal: 'order', requestId: 'dialog1' };
  const trigger = { ...(await ON_SCHEDULE.open(first)), requestId: 'dialog2' };
  await first.call('workflows/signal', signal);
  const triggered = await first.call('schedules/trigger', trigger);
  await expect.poll(() => first.providers.effectsOf('A'), WAIT).toEqual(['charge', 'top up']);
  await first.runtime.drain();

  const second = await openShop(store);
  await second.call('workflows/signal', signal);

  expect(await second.call('schedules/trigger', trigger)).toEqual(triggered);
  await second.workflows.handle('checkout', 'A').signal('order', 'close');
  await expectStatus(second, 'A', 'completed');
  expect(second.providers.effectsOf('A')).toEqual([]);
});

it.for([{ failing: 'true' }, { 'attribute.region': 'eu' }])(
  'a bulk change skips a run that no longer has %j',
  async (filters) => {
    const shop = await openShop();
    const request = await onMatches(RUNNING, 'selection?action=cancel').open(shop);

    expect(await shop.call('workflows/cancel-all', { ...request, filters })).toMatchObject({
      completed: 0,
      skipped: [{ id: 'A', reason: expect.stringContaining('no longer matches the filter') }],
    });
  },
);

async function startJob(job: ReturnType<typeof define>) {
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions: [job], scanIntervalMs: 100 },
    logger: consoleLogger({ level: 'silent' }),
  });
  return { board, handle: await workflows.start(job, { id: 'A', input: null }) };
}

/** Blocks the run "A", reads its `path`, and then repairs the run. */
async function readBeforeRepair(path: string) {
  let isFixed = false;
  const job = define('job', async (flow) => {
    await flow.sleep('wait', isFixed ? 1 : flow.now() + hours(1));
    await flow.signal('packed');
  });
  const { board, handle } = await startJob(job);
  await expect.poll(() => handle.describe(), WAIT).toMatchObject({ status: 'blocked' });
  const shown = (await callApi<BulkPreview & { state: string }>(board, path)).body;
  isFixed = true;
  await handle.resume();
  await expect.poll(() => handle.describe(), WAIT).toMatchObject({ status: 'running', waits: [{ name: 'packed' }] });
  return { board, shown };
}

it("a cancellation from a blocked run's page is refused after its repair", async () => {
  const { board, shown } = await readBeforeRepair('workflows/show?name=job&id=A');

  const reply = await callApi(board, 'workflows/cancel', { name: 'job', id: 'A', state: shown.state });

  expect(reply).toMatchObject({ status: 409, body: { error: expect.stringMatching(CHANGED) } });
});

it('a bulk cancellation skips a blocked run that was repaired, even without its state, as in the CLI', async () => {
  const { board, shown } = await readBeforeRepair('workflows/selection?action=cancel&status=blocked');
  const workflows = shown.workflows.map(({ name, id, status }) => ({ name, id, status }));

  expect((await callApi(board, 'workflows/cancel-all', { workflows })).body).toMatchObject({
    completed: 0,
    skipped: [{ id: 'A', reason: expect.stringContaining('is now running') }],
  });
});

it('a stuck run can be terminated although another branch has read a signal since', async () => {
  const job = define('job', async (flow) => {
    const options = { redelivery: { maxDeliveries: 1 }, compensate: () => undefined };
    const charge = flow.step('charge', () => Promise.reject(new Error('no answer')), options);
    await Promise.all([charge, flow.signal('moved').then(() => flow.signal('arrived'))]);
  });
  const { board, handle } = await startJob(job);
  await expect.poll(() => handle.describe(), WAIT).toMatchObject({ status: 'stuck' });
  const { state } = (await callApi<{ state: string }>(board, 'workflows/show?name=job&id=A')).body;

  await handle.signal('moved');
  await expect.poll(() => handle.timeline(), WAIT).toContain('arrived');

  expect(await callApi(board, 'workflows/terminate', { name: 'job', id: 'A', state })).toMatchObject({ status: 200 });
});

it('a purge leaves a letter that a second operator has redriven, and that has failed again', async () => {
  const shop = await openShop();
  const { call } = shop;
  const request = (await openPurge(shop)) as { change: string };
  const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action: 'redrive', handler: 'charge' });
  for (const change of [id, request.change]) {
    await expect.poll(() => call(`dead-letters/change?change=${change}`), WAIT).toMatchObject({ state: 'counted' });
    await call('dead-letters/confirm', { change });
    await expect.poll(() => call(`dead-letters/change?change=${change}`), WAIT).toMatchObject({ state: 'done' });
  }

  expect(await call(`dead-letters/change?change=${request.change}`)).not.toMatchObject({ progress: { completed: 1 } });
  await expect.poll(() => call('dead-letters/letters?handler=charge'), WAIT).toMatchObject({ total: 1 });
});
