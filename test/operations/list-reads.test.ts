// A list reads its small workflows together, and its large ones one at a time.
import { DatabaseSync } from 'node:sqlite';
import { hours, retryAfter, seconds } from 'pulsework';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { expect, it } from 'vitest';
import { sleep } from '../../src/core/base/async/waits.js';
import { listWorkflowRows } from '../../src/tools/dashboard/routes/workflow-list.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { sqliteFileForTest } from '../support/fixtures/sqlite-file.js';
import { ids, running, startFleet } from '../stories/support/story.js';
import { define } from '../support/workflow/fleet-tools.js';
import { storeWith } from '../support/workflow/store-with.js';

const PAGE_SIZE = 50;
const READ_MS = 1;
const MAX_READS_IN_A_ROW = 10;
const FAILURE = 'step "charge" failed once: declined';

const order = define('order', async (flow, kind) => {
  await flow.step('quote', () => 'x'.repeat(kind === 'large' ? 300_000 : 1));
  if (kind === 'waiting') await flow.signal('paid');
  else if (kind !== 'ended') await flow.step('charge', () => retryAfter(hours(1), 'declined'));
});

/** `reads.pause` delays each read of an order. A read that only measures a workflow does not count as loading it. */
async function startOrders(kinds: readonly string[]) {
  // A store in memory has loaded every history anyway, and does not measure one.
  const inner = sqliteWorkflowStore(sqliteFileForTest(DatabaseSync).file);
  const reads = { pause: (): Promise<unknown> => Promise.resolve(), count: 0, loading: 0, mostLoading: 0 };
  const workflowStore = storeWith(inner, {
    name: 'shared',
    async read(key, limits) {
      if (key.name !== 'order') return inner.read(key, limits);
      const loads = limits?.maxJournalBytes === 0 ? 0 : 1;
      reads.count += 1;
      reads.loading += loads;
      reads.mostLoading = Math.max(reads.mostLoading, reads.loading);
      await reads.pause();
      reads.loading -= loads;
      return inner.read(key, limits);
    },
  });
  const fleet = await startFleet(running(order), { workers: 1, workflowStore });
  for (const [index, id] of ids('order', kinds.length).entries()) {
    await fleet.workflows.start(order, { id, input: kinds[index] });
    await fleet.advanceBy(1);
  }
  await fleet.advanceBy(seconds(1));
  Object.assign(reads, { pause: () => sleep(fleet.clock, READ_MS), count: 0, mostLoading: 0 });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  async function list(hasFailingStep = false) {
    const startedMs = fleet.clock.now();
    const { rows } = await listWorkflowRows(operations, { name: 'order', limit: PAGE_SIZE, hasFailingStep });
    return { rows: rows.toReversed(), readsInARow: (fleet.clock.now() - startedMs) / READ_MS };
  }
  return { fleet, reads, list, workflowStore };
}

const pageOf = (kind: string): string[] => Array.from({ length: PAGE_SIZE }, () => kind);

it.each(['waiting', 'failing'])('a page of %s runs takes at most ten reads in a row', async (kind) => {
  const { fleet, list } = await startOrders(pageOf(kind));

  const { rows, readsInARow } = await fleet.run(list());

  expect(rows.map(({ id }) => id)).toEqual(ids('order', PAGE_SIZE));
  expect(readsInARow).toBeLessThanOrEqual(MAX_READS_IN_A_ROW);
});

it('the search for failing steps reads its runs together too', async () => {
  const { fleet, list } = await startOrders(pageOf('failing'));

  const { rows, readsInARow } = await fleet.run(list(true));

  expect(rows).toHaveLength(PAGE_SIZE);
  expect(readsInARow).toBeLessThanOrEqual(2 * MAX_READS_IN_A_ROW);
});

it('a page of ended runs reads none of them', async () => {
  const { fleet, reads, list } = await startOrders(pageOf('ended'));

  await fleet.run(list());

  expect(reads.count).toBe(0);
});

it('each row of a mixed page has the facts of its own run', async () => {
  const { fleet, list } = await startOrders(['ended', 'failing', 'waiting', 'large', 'ended', 'waiting']);
  await fleet.run(fleet.workflows.pause(order, ids('order', 6)[5]!));

  const { rows } = await fleet.run(list());

  expect(rows.map(({ hasFailingStep = false }) => hasFailingStep)).toEqual([false, true, false, true, false, false]);
  expect(rows.map(({ isPaused }) => isPaused)).toEqual([false, false, false, false, false, true]);
});

it.each([false, true])('a page loads one large history at a time (failing steps only: %s)', async (hasFailingStep) => {
  const { fleet, reads, list } = await startOrders(['large', 'large', 'large']);

  const { rows } = await fleet.run(list(hasFailingStep));

  expect(rows.map(({ detail }) => detail)).toEqual(Array(3).fill(expect.stringContaining(FAILURE)));
  expect(reads.mostLoading).toBe(1);
});

it.each([
  { kind: 'failing', mostLoading: 3 },
  { kind: 'large', mostLoading: 1 },
])('`workflows list` loads $mostLoading of three $kind runs at a time', async ({ kind, mostLoading }) => {
  const { reads, workflowStore } = await startOrders([kind, kind, kind]);
  reads.pause = () => new Promise(setImmediate);
  const config = { workflows: { store: workflowStore, definitions: [order] } };

  const { stdout } = await runCli(['workflows', 'list'], { config });

  expect(stdout.split('\n').filter((line) => line.includes(FAILURE))).toHaveLength(3);
  expect(reads.mostLoading).toBe(mostLoading);
});
