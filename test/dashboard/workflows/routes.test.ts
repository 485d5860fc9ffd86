// The workflow routes, without a browser.
import { days } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import type { TimelineView, WorkflowView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import { ReadCache } from '../../../src/tools/dashboard/read-cache.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { callApi } from '../../support/dashboard-api.js';
import { startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { openShop, type Shop } from '../../support/workflow/dashboard-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';

const READS = ['workflows', 'workflows/show', 'workflows/timeline', 'workflows/span', 'schedules/show'].map(
  (path) => `${path}?name=order&id=a&run=1&index=1`,
);

async function failOrder({ workflows, reaches }: Shop, input: string): Promise<void> {
  await workflows.schedules.set('order', 'a', { everyMs: days(10_000), input });
  await workflows.start('order', { id: 'a', input, attributes: { pin: 'hidden', note: input.slice(0, 20) } });
  await reaches('order', 'a', 'failed');
}

async function timeline({ board }: Shop, name: string): Promise<string[]> {
  const { spans } = (await callApi<TimelineView>(board, `workflows/timeline?name=${name}&id=a`)).body;
  return spans.map(
    (span) => `${span.kind} ${span.name}: ${span.state} [${span.attempts.map(({ state }) => state).join()}]`,
  );
}

test('the workflow timeline shows children, attempts and compensations', async (context) => {
  const shop = await openShop(context);
  await failOrder(shop, 'tea');
  expect(await timeline(shop, 'order')).toEqual([
    'child parcel: completed []',
    'step charge tea: completed [failed,completed]',
    'step ship: failed [failed]',
    'compensate charge tea: completed [completed]',
  ]);
});

test('the workflow timeline shows a signal wait as abandoned if it lost a race, timed out if it expired, and waiting while it is open', async (context) => {
  const waits = defineWorkflow({
    name: 'waits',
    version: 1,
    input: z.null(),
    updates: { ping: { input: z.null() } },
    async run(flow) {
      flow.onUpdate('ping', () => 'pong');
      await flow.race({ go: flow.signal('go'), nap: flow.sleep('nap', 1) });
      await flow.signal('brief', { timeoutMs: 1 });
      await flow.signal('go');
    },
  });
  const shop = await openShop(context, { definitions: [waits] });
  const handle = await shop.workflows.start(waits, { id: 'a', input: null });
  const earlier = ['signal go: abandoned []', 'sleep nap: completed []', 'signal brief: timed out []'];
  await expect.poll(() => timeline(shop, 'waits')).toEqual([...earlier, 'signal go: waiting []']);
  await handle.update('ping', null);
  await handle.cancel();
  await shop.reaches('waits', 'a', 'cancelled');
  expect(await timeline(shop, 'waits')).toEqual([
    ...earlier,
    'signal go: abandoned []',
    'update ping: completed []',
    'event cancelled: completed []',
  ]);
});

test('the timeline labels a flow.condition() wait as a condition, and does not list it among the signals to send', async (context) => {
  const waits = defineWorkflow({
    name: 'waits',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.sleep('nap', 1);
      await flow.all([flow.condition('paid', () => false), flow.sleep('brief', 1), flow.signal('go')]);
    },
  });
  const shop = await openShop(context, { definitions: [waits] });
  await shop.workflows.start(waits, { id: 'a', input: null });
  await expect
    .poll(async () => (await timeline(shop, 'waits')).slice(1))
    .toEqual(['condition paid: waiting []', 'sleep brief: completed []', 'signal go: waiting []']);
  expect((await callApi<WorkflowView>(shop.board, 'workflows/show?name=waits&id=a')).body.signals).toEqual(['go']);
});

test('the workflow routes redact every read and download, and truncate large values', async (context) => {
  const shop = await openShop(context, { redact: [/secret/, /"pin":"\w+"/] });
  await failOrder(shop, 'secret');
  for (const path of READS) {
    const text = JSON.stringify((await callApi(shop.board, path)).body);
    expect(text).toContain('[redacted]');
    expect(text).not.toMatch(/secret|hidden/);
  }
  const filler = 'x'.repeat(50_000);
  await shop.workflows.start('parcel', { id: 'large', input: `${filler}secret` });
  const { input } = (await callApi<WorkflowView>(shop.board, 'workflows/show?name=parcel&id=large')).body;
  expect(input!.truncated).toBe(true);
  expect((await callApi(shop.board, input!.download)).body).toBe(`${filler}[redacted]`);
});

test('the dashboard API still returns workflow data while the broker is down', async (context) => {
  const broker = await startDevBroker();
  const shop = await openShop(context, { transport: wire({ serviceUrl: broker.serviceUrl }) });
  await failOrder(shop, 'tea');
  await broker.close();
  for (const path of READS) expect(JSON.stringify((await callApi(shop.board, path)).body)).toContain('tea');
});

test('the stored cancellation of a blocked workflow is a success, and shows as pending', async (context) => {
  const { board, store } = await openShop(context);
  const record = storedRecord('approval', 1, { status: 'blocked', endedMs: undefined, input: 'go' });
  const journal = [{ kind: 'command', at: 0, atMs: record.createdMs, command: 'step', name: 'removed' }] as const;
  await store.restore({ record, journal });

  expect(await callApi(board, 'workflows/cancel', { name: 'approval', id: 'w-1' })).toMatchObject({ status: 200 });

  const show = async () => (await callApi(board, 'workflows/show?name=approval&id=w-1')).body;
  await expect.poll(show).toMatchObject({ status: 'blocked', cancellation: expect.any(String) });
});

test('the workflow routes reject an action on an unknown workflow or one in the wrong status, and log actions without payloads', async (context) => {
  const shop = await openShop(context);
  await failOrder(shop, 'tea');
  await shop.workflows.start('approval', { id: 'a', input: 'go' });
  const post = async (verb: string, body: object) =>
    (await callApi(shop.board, `workflows/${verb}`, { name: 'order', id: 'a', ...body })).status;
  expect(await post('signal', { id: 'typo', signal: 'go' })).toBe(404);
  expect(await post('terminate', { name: 'pulsework/schedule/order' })).toBe(404);
  expect(await post('cancel', {})).toBe(409);
  expect(await post('retry', { status: 'stuck' })).toBe(409);
  expect(await post('signal', { name: 'approval', signal: 'go', payload: 'private' })).toBe(400);
  expect(await post('signal', { name: 'approval', signal: 'go', payload: '"private"' })).toBe(200);
  expect(shop.logs.join('\n')).toMatch(/"workflow":"approval","id":"a","signal":"go"/);
  expect(shop.logs.join('\n')).not.toContain('private');
});

test('the overview groups failed workflows by name, redacts their error and stops counting a group at 20', async (context) => {
  const { runtime, store } = await openShop(context, { redact: [/secret/] });
  const failed = { status: 'failed', error: { name: 'Error', message: 'bad secret' } } as const;
  for (let n = 0; n < 40; n++) {
    await store.restore({ record: storedRecord(n < 2 ? 'parcel' : 'order', n, failed), journal: [] });
  }
  expect(await new WorkflowOperations(runtime).listProblemGroups()).toMatchObject([
    { workflow: 'order', status: 'failed', count: 20, isCapped: true, reason: 'bad [redacted]' },
    { workflow: 'parcel', status: 'failed', count: 2, isCapped: false },
  ]);
});

test('ReadCache reuses a result for 50 times the duration of the read, or until it is cleared', async () => {
  const clock = new FakeClock();
  const reads = new ReadCache(clock);
  let count = 0;
  const poll = async (thenMs: number): Promise<number> => {
    const result = reads.get(
      ['key'],
      () => new Promise<number>((resolve) => clock.setTimer(100, () => resolve(++count))),
    );
    await clock.advanceBy(thenMs);
    return result;
  };
  expect([await poll(5_000), await poll(200), await poll(200)]).toEqual([1, 1, 2]);
  reads.clear();
  expect(await poll(200)).toBe(3);
});

test('`pulsework dashboard` shows a redacted error for a workflow that failed in another process, and can retry that workflow', async (context) => {
  const broker = await startDevBroker();
  context.onTestFinished(() => broker.close());
  const shop = await openShop(context, { transport: wire({ serviceUrl: broker.serviceUrl }) });
  await failOrder(shop, 'secret');
  const definitions = [
    defineWorkflow({ name: 'order', version: 1, input: z.string(), run: async () => 'wrong process' }),
  ];
  const workflows = { store: storeWith(shop.store, { name: 'shared' }), definitions, redact: [/secret/] };
  const cli = startCli(['dashboard', '--port', '0'], { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows } });
  context.onTestFinished(async () => {
    cli.signal();
    await cli.done;
  });
  await expect.poll(() => cli.output.stdout).toContain('Dashboard at');
  const board = { signInUrl: /Dashboard at (\S+)/.exec(cli.output.stdout)?.[1] };
  await expect.poll(async () => JSON.stringify(await callApi(board, 'workflows'))).toContain('no courier [redacted]');
  shop.faults.shipping = false;
  expect((await callApi(board, 'workflows/retry', { name: 'order', id: 'a' })).body).toEqual({ action: 'retried' });
  expect(await shop.workflows.handle('order', 'a').result()).toBe('shipped secret');
});

test('a stuck run needs force to go forward once it has an unread cancellation', async (context) => {
  const trip = defineWorkflow({
    name: 'trip',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.step('charge', () => null, { compensate: () => undefined });
      await flow.step('book', () => Promise.reject(new Error('connection reset')), {
        redelivery: { maxDeliveries: 1 },
      });
    },
  });
  const shop = await openShop(context, { definitions: [trip] });
  await shop.workflows.start(trip, { id: 'a', input: null });
  await shop.reaches('trip', 'a', 'stuck');
  const show = async () => (await callApi<WorkflowView>(shop.board, 'workflows/show?name=trip&id=a')).body;
  expect((await show()).stuck?.forwardRetry).toBe('plain');

  await shop.workflows.cancel('trip', 'a');

  await expect.poll(show).toMatchObject({ cancellation: 'unread', stuck: { forwardRetry: 'forced' } });
});
