// Queries with an input, from a worker and from a client without the workflow code, on every store.
import { Runtime, consoleLogger, hours } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { WorkflowClient, defineWorkflow, workflowContract, type ExtendedFlow } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore, type Fleet } from '../../support/workflow/every-store.js';

const stock = workflowContract({
  name: 'stock',
  version: 1,
  input: z.null(),
  signals: { added: z.string(), close: z.null() },
  queries: { count: { input: z.string(), result: z.bigint() }, broken: {} },
});

async function run(flow: ExtendedFlow<typeof stock>): Promise<void> {
  const items: string[] = [];
  flow.query('count', (item) => BigInt(items.filter((each) => each === item).length));
  flow.query('broken', () => Promise.reject(new Error('no answer')));
  for (;;) {
    const next = await flow.race({ added: flow.signal('added'), close: flow.signal('close') });
    if (next.winner === 'close') return;
    items.push(next.value);
  }
}

async function clientOf(fleet: Fleet) {
  const transport = embedded({ broker: fleet.broker });
  const runtime = await Runtime.start({ transport, handlers: [], logger: consoleLogger({ level: 'silent' }) });
  onTestFinished(async () => {
    await runtime.close();
  });
  const store = fleet.newStore();
  const client = await WorkflowClient.connect({ runtime, store, contracts: [stock] });
  return { client, requests: () => store.list({ name: 'pulsework/query/stock', limit: 10 }) };
}

onEveryStore('a client queries a running and an ended workflow without changing its history', async (fleet) => {
  // Without scans, only the client's wake-up can start the work.
  const { workflows } = await fleet.worker([defineWorkflow({ ...stock, run })], { scanIntervalMs: hours(1) });
  const { client, requests } = await clientOf(fleet);
  const handle = await client.start(stock, { id: 'a', input: null });
  for (const item of ['tea', 'jam', 'tea']) await handle.signal('added', item);
  expect(await Promise.all(['tea', 'jam', 'oil'].map((item) => handle.query('count', item)))).toEqual([2n, 1n, 0n]);
  expect(await workflows.query(stock, 'a', 'count', 'tea')).toBe(2n);

  await handle.signal('close', null);
  await handle.result();
  const history = await handle.history();
  expect(await handle.query('count', 'jam')).toBe(1n);
  for (const caller of [client, workflows]) {
    await expect(caller.query('stock', 'a', 'count', 5)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
    await expect(caller.query('stock', 'a', 'other')).rejects.toThrow('registered queries: count, broken');
    await expect(caller.query(stock, 'a', 'broken')).rejects.toThrow('cannot be answered: no answer');
    await expect(caller.query(stock, 'b', 'broken')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  }
  expect(await handle.history()).toEqual(history);
  expect(await requests()).toEqual([]);
  expect(fleet.logs.filter((line) => !line.includes('the broker is in memory'))).toEqual([]);
});

onEveryStore("a client's query waits for a worker that has the workflow's version", async (fleet) => {
  await fleet.worker([defineWorkflow({ ...stock, version: 2, run })], { scanIntervalMs: 20 });
  const { client, requests } = await clientOf(fleet);
  const handle = await client.start(stock, { id: 'a', input: null });
  const unanswered = handle.query('count', 'tea', { timeoutMs: 50 });
  await expect(unanswered).rejects.toMatchObject({
    code: 'CALL_TIMED_OUT',
    message: expect.stringContaining('a worker with version 1') as unknown,
  });
  await expect(unanswered).rejects.not.toHaveProperty('cause');

  const answer = handle.query('count', 'tea');
  await fleet.worker([defineWorkflow({ ...stock, run })], { scanIntervalMs: 20 });
  expect(await answer).toBe(0n);
  await eventually(requests).toEqual([]);
});
