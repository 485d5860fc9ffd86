// Limits of docs/reference/known-limits.md, each with and without its remedy. If a limit ends, delete its entry too.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { minutes, retryAfter, seconds, topic, type PulseworkError } from 'pulsework';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

const ONE_WORKER = { workers: 1 };

async function outcomeOf(fleet: TestFleet, name: string, id: string) {
  const record = await fleet.workflows.describe(name, id);
  return record?.result ?? record?.status;
}

it.each([
  ['is taken by the replacement', false, 'published draft 2'],
  ['is ignored by a replacement that checks its revision', true, 'unapproved draft 2'],
])("a trigger's signal for a replaced run %s", async (_, checksRevision, expected) => {
  const approvals = topic('approvals', { payload: z.number() });
  const review = defineWorkflow({
    name: 'review',
    version: 1,
    input: z.number(),
    idReuse: 'after-end',
    signals: { approved: z.number() },
    triggers: [signalOn(approvals, { signal: 'approved', id: () => 'article' })],
    async run(flow, revision) {
      for (;;) {
        const approved = await flow.signal('approved', { timeoutMs: minutes(5) });
        if (approved === undefined) return `unapproved draft ${revision}`;
        if (checksRevision && approved !== revision) continue;
        await flow.sleep('embargo', minutes(1));
        return `published draft ${revision}`;
      }
    },
  });
  const fleet = await startFleet(running(review), ONE_WORKER);
  const client = await fleet.connectClient([review]);
  await client.start(review, { id: 'article', input: 1 });
  await fleet.advanceBy(seconds(10));

  await fleet.scale(0);
  await fleet.publish(approvals, 1, { key: 'article' });
  await fleet.advanceBy(seconds(30));
  await client.start(review, { id: 'article', input: 2, ifRunning: 'replace' });
  await fleet.advanceBy(seconds(30));
  await fleet.scale(1);
  await fleet.advanceBy(minutes(7));

  expect(await outcomeOf(fleet, 'review', 'article')).toBe(expected);
});

it.each([
  ['the workflow', 'cancelled'],
  ['the wait', 'shipped'],
])('after downtime that ends before the deadline, a paid order with a timeout on %s is %s', async (place, expected) => {
  const timeout = { timeoutMs: minutes(8) };
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    signals: { paid: z.boolean() },
    ...(place === 'the workflow' && timeout),
    async run(flow) {
      if ((await flow.signal('paid', place === 'the wait' ? timeout : { timeoutMs: minutes(60) })) !== true) {
        return 'unpaid';
      }
      await flow.step('confirm', () => undefined);
      await flow.sleep('time to withdraw', minutes(3));
      return flow.step('ship', () => 'shipped');
    },
  });
  const fleet = await startFleet(running(order), ONE_WORKER);
  const handle = await (await fleet.connectClient([order])).start(order, { id: 'A-1', input: null });
  await fleet.advanceBy(minutes(1));

  await fleet.scale(0);
  await fleet.advanceBy(minutes(1));
  await fleet.run(handle.signal('paid', true));
  await fleet.advanceBy(minutes(4));
  await fleet.scale(1);
  await fleet.advanceBy(minutes(5));

  expect(await outcomeOf(fleet, 'order', 'A-1')).toBe(expected);
});

it.each([
  ["the batch's idempotency key loses rows", false, ['row-001', 'row-002', 'row-003', 'row-006']],
  ["each row's id stores every row once", true, ids('row', 6)],
])('after a restore, a warehouse that deduplicates by %s', async (_, usesRowIds, expected) => {
  const warehouse = new Map<string, string[]>();
  const insert = (key: string, rows: string[]) => {
    if (!warehouse.has(key)) warehouse.set(key, rows);
  };
  const exporter = defineWorkflow({
    name: 'export',
    version: 1,
    input: z.null(),
    signals: { row: z.string() },
    async run(flow) {
      while (!flow.shouldContinue()) {
        const rows = await flow.collect('row', { maxItems: 100, maxWaitMs: seconds(10) });
        await flow.step('insert', ({ idempotencyKey }) =>
          usesRowIds ? rows.forEach((row) => insert(row, [row])) : insert(idempotencyKey, rows),
        );
      }
      return flow.continueAsNew(null);
    },
  });
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const startOnFolder = (name: string) =>
    startFleet(running(exporter), {
      ...ONE_WORKER,
      workflowStore: sqliteWorkflowStore({ path: join(dir, name, 'workflows.db') }),
    });
  async function send(fleet: TestFleet, rows: string[], gapMs: number) {
    for (const row of rows) {
      await fleet.workflows.signal('export', 'all', 'row', row, { eventId: row });
      await fleet.advanceBy(gapMs);
    }
    await fleet.advanceBy(seconds(20));
  }
  const rows = ids('row', 6);
  mkdirSync(join(dir, 'live'));
  const live = await startOnFolder('live');
  await live.workflows.start('export', { id: 'all', input: null });
  await live.advanceBy(minutes(1));
  cpSync(join(dir, 'live'), join(dir, 'backup'), { recursive: true });
  await send(live, rows.slice(0, 3), seconds(20));
  await live.close();

  const restored = await startOnFolder('backup');
  await restored.advanceBy(minutes(3));
  await send(restored, rows.slice(0, 3), 0);
  await send(restored, rows.slice(3), seconds(20));

  expect([...warehouse.values()].flat()).toEqual(expected);
});

it.each([
  ['one map makes eleven times as many calls as', 100, 55],
  ['a map for each slice makes as many calls as', 5, 5],
])('while a provider asks to wait, %s its concurrency', async (_, sliceSize, expected) => {
  const customers = ids('customer', 100);
  let callCount = 0;
  const send = () => (callCount++, retryAfter(minutes(1)));
  const sync = defineWorkflow({
    name: 'sync',
    version: 1,
    input: z.null(),
    async run(flow) {
      for (let from = 0; from < customers.length; from += sliceSize) {
        await flow.map('send', customers.slice(from, from + sliceSize), send, { concurrency: 5 });
      }
    },
  });
  const fleet = await startFleet(running(sync), ONE_WORKER);
  await fleet.workflows.start('sync', { id: 'all', input: null });
  await fleet.advanceBy(seconds(50));

  expect(callCount).toBe(expected);
});

describe('a deploy that renames an item of a finished map', () => {
  async function signAfterRename(readTeams: (flow: ExtendedFlow, teams: string[]) => Promise<string[]>) {
    const release = (teams: string[]) =>
      running(
        defineWorkflow({
          name: 'contract',
          version: 1,
          input: z.null(),
          async run(flow: ExtendedFlow) {
            await flow.map('notify', await readTeams(flow, teams), () => undefined);
            await flow.signal('signed');
          },
        }),
      );
    const first = release(['legal', 'sales']);
    const fleet = await startFleet(first, ONE_WORKER);
    await fleet.workflows.start('contract', { id: 'A-1', input: null });
    await fleet.advanceBy(seconds(10));
    await fleet.deploy(release(['legal', 'sales-emea']));
    await fleet.workflows.signal('contract', 'A-1', 'signed', null);
    await fleet.advanceBy(minutes(1));
    return { fleet, first };
  }

  it('blocks the run until the old list is back', async () => {
    const { fleet, first } = await signAfterRename((_, teams) => Promise.resolve(teams));
    expect(await outcomeOf(fleet, 'contract', 'A-1')).toBe('blocked');

    await fleet.deploy(first);
    await fleet.advanceBy(minutes(5));
    expect(await outcomeOf(fleet, 'contract', 'A-1')).toBe('completed');
  });

  it('does not affect a run that read the list in a step', async () => {
    const { fleet } = await signAfterRename((flow, teams) => flow.step('list teams', () => teams));

    expect(await outcomeOf(fleet, 'contract', 'A-1')).toBe('completed');
  });
});

it.each([
  ['loses its result if the next request reuses the id', 'first', 'WORKFLOW_NOT_FOUND'],
  ['gets its result if the next request has its own id', 'second', 'quote for 1'],
])('a waiting caller %s', async (_, nextId, expected) => {
  const quote = defineWorkflow({
    name: 'quote',
    version: 1,
    input: z.number(),
    idReuse: 'after-end',
    async run(flow, amount) {
      await flow.sleep('calculate', seconds(5));
      return `quote for ${amount}`;
    },
  });
  // If the report of the end is lost or late, as behind a pooler, a caller learns of it at its next read.
  const changes = { watch: () => () => undefined, announce: () => undefined };
  const workflowStore = new Proxy(memoryWorkflowStore(), {
    get(store, name) {
      const member: unknown = name === 'changes' ? changes : Reflect.get(store, name);
      return typeof member === 'function' ? (member.bind(store) as unknown) : member;
    },
  });
  const fleet = await startFleet(running(quote), { ...ONE_WORKER, workflowStore });
  const client = await fleet.connectClient([quote]);
  const first = await client.start(quote, { id: 'first', input: 1 });
  const nextRequest = fleet.workflows
    .handle(quote, 'first')
    .result()
    .then(() => fleet.workflows.start(quote, { id: nextId, input: 2 }));

  const answer = await fleet.run(first.result()).catch((error: unknown) => (error as PulseworkError).code);
  await fleet.run(nextRequest);

  expect(answer).toBe(expected);
});
