// Every page of the dashboard masks with the `redact` of every handler.
import { defineHandler, poison, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DeadLetters } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { BulkPreview } from '../../../src/tools/dashboard/routes/bulk-preview.js';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import type { ReplayJob } from '../../../src/tools/dashboard/routes/replay.js';
import type { RedriveOrPurgeJob } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import { callApi } from '../../support/dashboard-api.js';
import { listAll } from '../../support/fixtures/dead-letter-world.js';
import { startWithDashboard } from '../charging-service.js';
import { startOrderService } from '../order-service.js';
import { recordedLog } from '../server-kit.js';

/** A command quotes the apostrophe, after which the pattern no longer matches. */
const TOKEN = "tok_it's_hunter2";
const WAIT = { timeout: 10_000 };
const orders = topic('orders', { payload: z.string() });

const handlers = [
  defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'charge',
    redact: [/tok_it's_\w+/],
    handle: () => success(),
  }),
  defineHandler({
    name: 'audit',
    source: orders,
    subscription: 'audit',
    handle: ({ payload }) => poison(`unknown card ${payload}`),
  }),
];

const refund = defineWorkflow({
  name: 'refund',
  version: 1,
  input: z.string(),
  triggers: [startOn(orders, { id: () => 'A' })],
  run: (_, card) => Promise.reject(new Error(`unknown card ${card}`)),
});

async function failedOrder() {
  const transport = embedded();
  const workflows = { store: memoryWorkflowStore(), definitions: [refund] };
  const { board } = await startWithDashboard({ handlers, workflows, logger: recordedLog().logger }, transport);
  const call = async <T>(path: string, body?: object): Promise<T> => (await callApi<T>(board, path, body)).body;
  await call('overview');
  await call('messages/publish', {
    topic: 'persistent://public/default/orders',
    payload: JSON.stringify(TOKEN),
    key: TOKEN,
  });
  await expect.poll(() => call('dead-letters/letters'), WAIT).toMatchObject({ total: 1 });
  await expect.poll(() => call('workflows/show?name=refund&id=A'), WAIT).toMatchObject({ status: 'failed' });
  return { call, transport };
}

it("the pages of another handler and of a workflow mask what one handler's rule hides", async () => {
  const { call } = await failedOrder();
  const [letter] = (await call<LettersResponse>('dead-letters/letters')).items;
  const paths = [
    'dead-letters/groups',
    'dead-letters/letters',
    `dead-letters/letter?id=${letter!.id}`,
    `dead-letters/letter?id=${letter!.id}&download=payload`,
    'handler?handler=audit',
    'messages',
    'workflows',
    'workflows/show?name=refund&id=A',
  ];

  for (const path of paths) {
    const page = JSON.stringify(await call(path));
    expect(page, path).toContain('[redacted]');
    expect(page, path).not.toContain('hunter2');
  }
  expect(JSON.stringify(await call('overview'))).not.toContain('hunter2');
});

it('the next command of a replay has its key masked', async () => {
  const { call } = await failedOrder();

  await call('replay', { handler: 'charge', sinceMs: 0, key: TOKEN, dryRun: true });
  await expect.poll(() => call('replay'), WAIT).toMatchObject({ isRunning: false });

  expect((await call<ReplayJob>('replay')).nextCommands).toEqual([expect.stringMatching(/ --key '\[redacted\]'$/)]);
  expect(JSON.stringify(await call('replay'))).not.toContain('hunter2');
});

it("a pattern for a field's name masks a property of that name, in a message and in its dead letter", async () => {
  const { call, orders: publisher, faults } = await startOrderService();
  faults.declined.add('k');
  await publisher.publish({}, { key: 'k', properties: { passport: 'PP-HEADER', tenant: 'acme' } });
  await expect.poll(() => call('dead-letters/letters'), WAIT).toMatchObject({ total: 1 });
  const [letter] = (await call<LettersResponse>('dead-letters/letters')).items;

  for (const path of ['messages?term=k', `dead-letters/letter?id=${letter!.id}`, 'messages/show?term=k']) {
    const page = JSON.stringify(await call(path));
    expect(page, path).toMatch(/"passport"[:,]"\[redacted\]"/);
    expect(page, path).toMatch(/"tenant"[:,]"acme"/);
  }
});

it("the dashboard selects letters by the text that it shows, and a script by the text of the letter's handler", async () => {
  const { call, transport } = await failedOrder();

  expect(await call('dead-letters/letters?search=hunter2')).toMatchObject({ total: 0 });
  const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action: 'purge', search: 'card [redacted]' });
  await expect.poll(() => call(`dead-letters/change?change=${id}`), WAIT).toMatchObject({ counted: { selected: 1 } });

  expect(await listAll(new DeadLetters({ transport, handlers }), { search: 'hunter2' })).toHaveLength(1);
});

it("one handler's pattern does not keep another's from matching a whole secret", async () => {
  const overlapping = [
    defineHandler({ name: 'text', source: 'texts', subscription: 'text', redact: [/\d{10}/], handle: () => success() }),
    defineHandler({
      name: 'charge',
      source: orders,
      subscription: 'charge',
      redact: [/key_\w+/],
      handle: () => poison('declined'),
    }),
  ];
  const { board } = await startWithDashboard({ handlers: overlapping, logger: recordedLog().logger }, embedded());
  const call = async <T>(path: string, body?: object): Promise<T> => (await callApi<T>(board, path, body)).body;
  const secret = 'key_a0123456789hunter2';
  const topicName = 'persistent://public/default/orders';
  await call('messages/publish', { topic: topicName, payload: JSON.stringify(secret), key: secret });
  await expect.poll(() => call('dead-letters/letters'), WAIT).toMatchObject({ total: 1 });
  const [letter] = (await call<LettersResponse>('dead-letters/letters')).items;

  for (const path of ['dead-letters/letters', `dead-letters/letter?id=${letter!.id}`, 'messages']) {
    const page = JSON.stringify(await call(path));
    expect(page, path).toContain('[redacted]');
    expect(page, path).not.toContain('hunter2');
  }
});

async function startFailedRun(redact: RegExp, input: string) {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.string(),
    async run(flow): Promise<void> {
      await flow.step('charge', () => 'paid');
      if (flow.id === 'A') await flow.step('ship', () => poison('closed'));
    },
  });
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions: [job], redact: [redact] },
    logger: recordedLog().logger,
  });
  const handle = await workflows.start(job, { id: 'A', input });
  await expect.poll(() => handle.describe(), WAIT).toMatchObject({ status: 'failed' });
  return { workflows, call: async <T>(path: string): Promise<T> => (await callApi<T>(board, path)).body };
}

it('a broad pattern does not mask why a bulk action leaves out a run', async () => {
  const { workflows, call } = await startFailedRun(/\w+/g, 'secret');
  await workflows.fork('job', 'A', { id: 'B' });
  const selection = 'workflows/selection?action=retry&name=job&from=charge';

  expect((await call<BulkPreview>(selection)).leftOut).toMatchObject([{ id: 'A', reason: 'fork' }]);
  expect((await call<BulkPreview>(`${selection}&id=A`)).workflows).toMatchObject([{ id: 'A', unasked: 'fork' }]);
});

it('a value that only looks like a cut error is shown and exported unchanged', async () => {
  const input = 'ribbon [cut] to size';
  const { call } = await startFailedRun(/tok_\w+/g, input);

  expect(await call('workflows/show?name=job&id=A')).toMatchObject({ input: { text: input, redacted: false } });
  expect(await call('workflows/export?name=job&id=A&download=history')).toContain(input);
});
