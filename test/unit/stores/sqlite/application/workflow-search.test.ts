// The query plans of SQLite's workflow list, and searches that span several windows.
import Database from 'libsql';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { WorkflowFilter } from '../../../../../src/ports/workflow/workflow-store.js';
import { toSqliteConnection, type SqliteStatement } from '../../../../../src/stores/sqlite/database/sqlite-driver.js';
import { searchWorkflowPage } from '../../../../../src/stores/sqlite/application/workflow-search.js';
import { FIRST_MS, storedRecord } from '../../../../support/workflow/stored-workflows.js';

const database = new Database(':memory:');
const connection = toSqliteConnection(database);
const store = sqliteWorkflowStore({ database });
const records = Array.from({ length: 2_300 }, (_, n) =>
  storedRecord('order', 1_000 + n, {
    createdMs: FIRST_MS + Math.floor(n / 7),
    attributes: { even: `${n % 2 === 0}`, odd: `${n % 2 === 1}`, customer: `${n}` },
  }),
);

beforeAll(async () => {
  await store.open();
  await Promise.all(records.map((record) => store.restore({ record, journal: [] })));
});
afterAll(() => store.close().then(() => void database.close()));

/** The plan of the last query, without the outer part that loads and sorts the page. */
function planOf(filter: Partial<WorkflowFilter>): string {
  let plan = '';
  const explained = (sql: string): SqliteStatement => ({
    ...connection.prepare(sql),
    all: (...values) => {
      const steps = connection.prepare(`EXPLAIN QUERY PLAN ${sql}`).all(...values);
      expect(steps[0]?.['detail']).toContain('(rowid=?)');
      plan = steps.flatMap(({ parent, detail }) => (parent === 0 ? [] : String(detail))).join('\n');
      return connection.prepare(sql).all(...values);
    },
  });
  searchWorkflowPage(explained, { ...filter, limit: 51 }, 1);
  return plan;
}

describe.each([
  ['newest', 'created_ms<?'],
  ['oldest', 'created_ms>?'],
] as const)('a SQLite query that lists workflows %s first', (order, beyond) => {
  it.each([
    [{}, 'created ('],
    [{ name: 'order' }, 'name (name=? AND '],
    [{ status: 'completed' }, 'status (status=? AND '],
    [{ name: 'order', status: 'completed' }, 'status_name (status=? AND name=? AND '],
  ] as const)('uses an index range scan and no temporary sort for the filter %o', (filter, range) => {
    const page = { ...filter, order, after: records[1_150] };
    const plans = [planOf(page), planOf({ ...page, attributes: { even: 'true' } }), planOf({ ...filter, order })];
    expect(plans[0]).toContain(`pulsework_workflow_${range}${beyond})`);
    expect(plans[1]).toContain(`pulsework_workflow_${range}created_ms>? AND created_ms<?)`);
    expect(plans.join()).not.toContain('TEMP B-TREE');
    expect(planOf({ ...page, attributes: { even: 'true', customer: '8' } })).toContain('(rowid=?)');
  });

  it('returns 1,100 matches in order for an attribute that half of the workflows have', async () => {
    const found = await store.list({ attributes: { odd: 'true' }, order, limit: 1_100 });
    const odd = records.filter((_, n) => n % 2 === 1).map(({ id }) => id);
    expect(found.map(({ id }) => id)).toEqual((order === 'newest' ? odd.toReversed() : odd).slice(0, 1_100));
  });
});

it('a long SQLite workflow search yields to the event loop', async () => {
  let hasYielded = false;
  setImmediate(() => (hasYielded = true));
  expect(await store.list({ attributes: { even: 'true', odd: 'true' }, limit: 1 })).toEqual([]);
  expect(hasYielded).toBe(true);
});

it('a long SQLite count of waits yields to the event loop, and counts each workflow once', async () => {
  const workflow = { version: 1, seed: 'seed', attributes: {}, input: null };
  const own = new Database(':memory:');
  onTestFinished(() => void own.close());
  const opened = sqliteWorkflowStore({ database: own });
  await opened.open();
  // Pages end among workflows with the same creation time.
  await Promise.all(records.map(({ name, id, createdMs }) => opened.start({ name, id }, workflow, createdMs)));
  let hasYielded = false;
  setImmediate(() => (hasYielded = true));

  const waiting = { worker: { count: 2_300, oldestMs: 5_000 }, limit: { count: 0, oldestMs: 0 } };
  expect(await opened.count(['order'], FIRST_MS + 5_000)).toEqual([
    { name: 'order', status: 'running', count: 2_300, waiting },
  ]);
  expect(hasYielded).toBe(true);
  await opened.close();
});

it('a SQLite scan for no workflow names finds nothing due', async () => {
  expect(await store.due({ names: [], beforeMs: Number.MAX_SAFE_INTEGER, limit: 1 })).toEqual([]);
});

describe('a SQLite workflow whose id was reused', () => {
  const first = storedRecord('order', 1);
  const other = storedRecord('order', 2);
  const reused = { ...first, seed: 'next', run: 2, runOffset: 1, createdMs: FIRST_MS + 10 };

  async function storeWithReusedId() {
    const own = new Database(':memory:');
    onTestFinished(() => void own.close());
    const opened = sqliteWorkflowStore({ database: own });
    await opened.open();
    for (const record of [first, other]) await opened.restore({ record, journal: [] });
    await opened.restore({ record: reused, journal: [], replacesSeed: first.seed });
    const idsOf = async (filter: Partial<WorkflowFilter>) =>
      (await opened.list({ limit: 5, ...filter })).map(({ id }) => id);
    return { own, opened, idsOf };
  }

  it('is sorted, filtered and paged by the creation time of its new run', async () => {
    const { idsOf } = await storeWithReusedId();
    expect(await idsOf({})).toEqual([other.id, reused.id]);
    expect(await idsOf({ after: other })).toEqual([reused.id]);
    expect(await idsOf({ createdFromMs: reused.createdMs })).toEqual([reused.id]);
  });

  it('gets the creation time of its new run when a database of 1.0.0 is migrated', async () => {
    const { own, opened, idsOf } = await storeWithReusedId();
    await opened.close();
    own.exec(`UPDATE pulsework_workflow SET created_ms = ${first.createdMs} WHERE id = '${first.id}';
      DELETE FROM pulsework_addition WHERE name = 'pulsework_workflow_created_repair'`);
    await opened.open();
    expect(await idsOf({})).toEqual([other.id, reused.id]);
  });
});
