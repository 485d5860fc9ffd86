// On PostgreSQL, the starts of a parent's children share commits. The program sees the order of single starts.
import { Runtime, defineHandler, success, topic, type Plugin, type RuntimeOptions } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, defineWorkflow, type ExtendedFlow, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { problemLog } from '../../support/problem-log.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const range = (length: number) => Array.from({ length }, (_, n) => n);
const notes = topic('notes', { payload: z.string() });

interface Setup {
  readonly child?: Partial<Pick<Parameters<typeof defineWorkflow>[0], 'idReuse' | 'limits' | 'timeoutMs'>>;
  readonly input?: z.ZodType<number>;
  readonly runtime?: Partial<Pick<RuntimeOptions, 'plugins' | 'workflowCodec' | 'handlers'>>;
  readonly wrap?: (store: WorkflowStore) => WorkflowStore;
}

/** Starts one worker, which runs one workflow at a time. Each workflow's row notes the commit that has inserted it. */
async function startWorker(postgres: PostgresPlace, run: (flow: ExtendedFlow) => Promise<unknown>, setup: Setup = {}) {
  const { pool, schema } = postgres;
  const ran: number[] = [];
  const child = defineWorkflow({
    name: 'child',
    version: 1,
    input: setup.input ?? z.number(),
    ...setup.child,
    run: (flow, n) => flow.step('run', () => (ran.push(n), n)),
  });
  const parent = defineWorkflow({ name: 'parent', version: 1, input: z.null(), publishes: [notes], run });
  const waiter = define('waiter', (flow) => flow.signal('go'));
  const store = postgresWorkflowStore({ pool, schema });
  await store.open().then(() => store.close());
  await pool.query(`ALTER TABLE ${schema}.workflow ADD inserted_by bigint DEFAULT txid_current()`);
  const { logger, problems } = problemLog();
  const runtime = closedAfterTest(
    await Runtime.start({ transport: embedded(), handlers: [], logger, ...setup.runtime }),
  );
  const workflows = await Workflows.start({
    runtime,
    store: setup.wrap?.(store) ?? store,
    definitions: [parent, child, waiter],
    concurrency: 1,
    ...NO_SCANS,
  });
  const children = async () =>
    (
      await pool.query<{ id: string; inserted_by: string }>(
        `SELECT id, inserted_by FROM ${schema}.workflow WHERE name = 'child' ORDER BY number`,
      )
    ).rows;
  return {
    ran,
    problems,
    children,
    countStartCommits: async () => new Set((await children()).map((row) => row.inserted_by)).size,
    result: async () => (await workflows.start(parent, { id: 'A', input: null })).result(),
  };
}

const CHILD = define('child', async () => undefined);
const WAITER = define('waiter', async () => undefined);
const fanOut = (count: number) => (flow: ExtendedFlow) =>
  flow.all(range(count).map((n) => flow.child(CHILD, n, { id: String(n) })));

test.for<[string, Setup]>([
  ['plain', {}],
  ['encrypted', { runtime: { workflowCodec: testCodec() } }],
])('40 %s children start with two commits, and run in order', async ([, setup], { postgres }) => {
  const worker = await startWorker(postgres, fanOut(40), setup);

  expect(await worker.result()).toEqual(range(40));
  expect(worker.ran).toEqual(range(40));
  expect(await worker.countStartCommits()).toBe(2);
});

test('children with a timeout start one by one, so that they do not spend it in a queue', async ({ postgres }) => {
  const worker = await startWorker(postgres, fanOut(4), { child: { timeoutMs: 600_000 } });

  expect(await worker.result()).toEqual(range(4));
  expect(await worker.countStartCommits()).toBe(4);
});

test('a scan returns the children of one millisecond in the order of their starts', async ({
  postgres: { pool, schema },
}) => {
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema }));
  await store.open();
  const ids = range(12).map(String);
  for (const [at, id] of ids.entries()) {
    const parent = { name: 'parent', id: 'A', run: 1, at };
    await store.start({ name: 'child', id }, { version: 1, input: null, seed: id, attributes: {}, parent }, 1);
  }

  for (const options of [{}, { claim: { nowMs: 1, forMs: 1 } }]) {
    const due = await store.due({ names: ['child'], beforeMs: 1, limit: 11, ...options });
    expect(due.map(({ id }) => id)).toEqual(ids.slice(0, 11));
  }
});

test('a scan returns other workflows of one millisecond in the order of their ids', async ({
  postgres: { pool, schema },
}) => {
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema }));
  await store.open();
  const attributes = { parent: '"parent":{' };
  for (const id of 'dbac') {
    await store.start({ name: 'order', id }, { version: 1, input: null, seed: id, attributes }, 1);
  }

  for (const options of [{}, { claim: { nowMs: 1, forMs: 1 } }]) {
    const due = await store.due({ names: ['order'], beforeMs: 1, limit: 4, ...options });
    expect(due.map(({ id }) => id).join('')).toBe('abcd');
  }
});

test('an event that is not JSON fails alone', async ({ postgres: { pool, schema } }) => {
  const store = postgresWorkflowStore({ pool, schema });
  await store.open();
  const key = { name: 'parent', id: 'A' };
  await store.start(key, { version: 1, input: null, seed: 'A', attributes: {} }, 1);
  const answers: string[] = [];

  for (const payload of [1, 2n, 3]) {
    void store
      .append(key, { kind: 'signal', name: 'go', eventId: String(payload), payload }, { nowMs: 1, keepMs: 1 })
      .catch(() => 'failed')
      .then((answer) => answers.push(answer));
  }

  await eventually(() => answers).toEqual(['added', 'failed', 'added']);
  await store.close();
});

test('detached children are confirmed in order, with one commit for a group', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const worker = await startWorker(postgres, async (flow) => {
    const confirmed: number[] = [];
    await flow.all(range(40).map(async (n) => (await flow.startChild(CHILD, n), confirmed.push(n))));
    return confirmed;
  });
  await pool.query(`CREATE TABLE ${schema}.commits (id bigint DEFAULT txid_current());
    CREATE FUNCTION ${schema}.note() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN INSERT INTO ${schema}.commits DEFAULT VALUES; RETURN NULL; END';
    CREATE TRIGGER note AFTER INSERT ON ${schema}.workflow_event
      FOR EACH ROW WHEN (NEW.event_id LIKE '/reply/started/%') EXECUTE FUNCTION ${schema}.note()`);

  expect(await worker.result()).toEqual(range(40));
  await eventually(() => worker.ran).toEqual(range(40));
  expect((await pool.query(`SELECT DISTINCT id FROM ${schema}.commits`)).rowCount).toBe(2);
});

test('after an error in a group of confirmations, detached children are confirmed in order', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const worker = await startWorker(postgres, async (flow) => {
    const confirmed: number[] = [];
    await flow.all(range(6).map(async (n) => (await flow.startChild(CHILD, n), confirmed.push(n))));
    return confirmed;
  });
  await pool.query(`CREATE SEQUENCE ${schema}.faults;
    CREATE FUNCTION ${schema}.fail() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN IF nextval(''${schema}.faults'') = 1 THEN RAISE EXCEPTION ''rejected''; END IF; RETURN NEW; END';
    CREATE TRIGGER fail BEFORE INSERT ON ${schema}.workflow_event
      FOR EACH ROW WHEN (NEW.event_id LIKE '/reply/started/%') EXECUTE FUNCTION ${schema}.fail()`);

  expect(await worker.result()).toEqual(range(6));
  expect((await pool.query(`SELECT FROM ${schema}.faults WHERE last_value > 6`)).rowCount).toBe(1);
});

const passThrough: Plugin = { name: 'pass', aroundPublish: (request, next) => next(request) };

test.for<[string, Setup]>([
  ['a limit', { child: { limits: { concurrency: 1 } } }],
  ['reusable ids', { child: { idReuse: 'after-end' } }],
  ['a publish plugin', { runtime: { plugins: [passThrough] } }],
  ['a wrapped store', { wrap: (store) => storeWith(store, {}) }],
])('with %s, children start one at a time', async ([, setup], { postgres }) => {
  const worker = await startWorker(postgres, fanOut(5), setup);

  expect(await worker.result()).toEqual(range(5));
  expect(worker.ran).toEqual(range(5));
  expect(await worker.countStartCommits()).toBe(5);
});

test('children are created in order, although their schema takes longer for the first', async ({ postgres }) => {
  const input = z.number().refine(async (n) => {
    for (let turn = n; turn < 5; turn++) await new Promise(setImmediate);
    return true;
  });
  const worker = await startWorker(postgres, fanOut(5), { input });

  expect(await worker.result()).toEqual(range(5));
  expect((await worker.children()).map(({ id }) => Number(id))).toEqual(range(5));
});

test('a publish waits for the starts before it', async ({ postgres }) => {
  const counts: number[] = [];
  const count = defineHandler({
    name: 'count',
    source: notes,
    subscription: 'count',
    handle: async () => (counts.push((await worker.children()).length), success()),
  });
  const worker = await startWorker(
    postgres,
    (flow) => flow.all([...range(40).map((n) => flow.child(CHILD, n)), flow.publish(notes, 'started')]),
    { runtime: { handlers: [count] } },
  );
  await worker.result();

  await eventually(() => counts).toEqual([40]);
});

test('the signals and cancellations that follow a group of starts reach their children', async ({ postgres }) => {
  const worker = await startWorker(postgres, async (flow) => {
    const children = range(3).map((n) => flow.child(WAITER, n, { id: String(n) }).catch(() => 'cancelled'));
    const [first, second, third] = range(3).map((n) => flow.handle(WAITER, String(n)));
    await flow.all([first!.signal('go', 0), second!.cancel(), third!.signal('go', 2)]);
    return flow.all(children);
  });

  expect(await worker.result()).toEqual([0, 'cancelled', 2]);
});

test('a repeated id and an invalid input fail only their own starts', async ({ postgres }) => {
  const starts = [
    { id: 'a', input: 1 },
    { id: 'b', input: 2 },
    { id: 'a', input: 3 },
    { id: 'c', input: 'text' },
    { id: 'd', input: 5 },
    { id: 'e', input: 6 },
  ];
  const worker = await startWorker(postgres, (flow) =>
    flow.all(starts.map(({ id, input }) => flow.child(CHILD, input, { id }).catch(() => 'rejected'))),
  );

  expect(await worker.result()).toEqual([1, 2, 'rejected', 'rejected', 5, 6]);
  expect(worker.ran).toEqual([1, 2, 5, 6]);
  expect(worker.problems().match(/child workflow could not be started/g)).toHaveLength(2);
});

test.for([
  { fault: 'an error', action: `RAISE EXCEPTION ''rejected''`, times: 2 },
  { fault: 'a lost connection', action: 'PERFORM pg_terminate_backend(pg_backend_pid())', times: 1 },
])('after $fault in a group, each child runs once and in order', async ({ action, times }, { postgres }) => {
  const { pool, schema } = postgres;
  const worker = await startWorker(postgres, fanOut(6));
  // A rollback does not undo the count of a sequence.
  await pool.query(`CREATE SEQUENCE ${schema}.faults;
    CREATE FUNCTION ${schema}.fail() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN IF nextval(''${schema}.faults'') <= ${times} THEN ${action}; END IF; RETURN NEW; END';
    CREATE TRIGGER fail BEFORE INSERT ON ${schema}.workflow
      FOR EACH ROW WHEN (NEW.id = '2') EXECUTE FUNCTION ${schema}.fail()`);

  expect(await worker.result()).toEqual(range(6));
  expect(worker.ran).toEqual(range(6));
  expect((await pool.query(`SELECT FROM ${schema}.faults WHERE last_value > ${times}`)).rowCount).toBe(1);
});

test.for([
  { outage: 'a full disk', state: '53100' },
  { outage: 'a read-only server', state: '25006' },
])('after $outage in the middle of a group, children are created in order', async ({ state }, { postgres }) => {
  const { pool, schema } = postgres;
  const worker = await startWorker(postgres, fanOut(6));
  // The first fault fails the group, and the second fails the single start.
  await pool.query(`CREATE SEQUENCE ${schema}.faults;
    CREATE FUNCTION ${schema}.fail() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN IF nextval(''${schema}.faults'') <= 2 THEN RAISE SQLSTATE ''${state}''; END IF; RETURN NEW; END';
    CREATE TRIGGER fail BEFORE INSERT ON ${schema}.workflow
      FOR EACH ROW WHEN (NEW.id = '2') EXECUTE FUNCTION ${schema}.fail()`);

  expect(await worker.result()).toEqual(range(6));
  expect((await worker.children()).map(({ id }) => Number(id))).toEqual(range(6));
  expect(worker.ran).toEqual(range(6));
  expect((await pool.query(`SELECT FROM ${schema}.faults WHERE last_value > 2`)).rowCount).toBe(1);
});

test('after an error in a group, a slow start is not overtaken by the later ones', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const worker = await startWorker(postgres, fanOut(4));
  await pool.query(`CREATE SEQUENCE ${schema}.inserts;
    CREATE FUNCTION ${schema}.fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
      IF NEW.id = ''0'' THEN PERFORM pg_sleep(0.1); END IF;
      NEW.inserted_by := nextval(''${schema}.inserts'');
      IF NEW.inserted_by = 1 THEN RAISE EXCEPTION ''rejected''; END IF;
      RETURN NEW; END';
    CREATE TRIGGER fail BEFORE INSERT ON ${schema}.workflow
      FOR EACH ROW WHEN (NEW.name = 'child') EXECUTE FUNCTION ${schema}.fail()`);

  expect(await worker.result()).toEqual(range(4));
  expect((await worker.children()).map(({ id, inserted_by }) => [id, inserted_by])).toEqual([
    ['0', '2'],
    ['1', '3'],
    ['2', '4'],
    ['3', '5'],
  ]);
});

test('other starts at the same moment do not split a group of children over two commits', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema }));
  await store.open();
  await pool.query(`ALTER TABLE ${schema}.workflow ADD inserted_by bigint DEFAULT txid_current()`);
  const start = (name: string, n: number, parentId?: string) => {
    const parent = parentId === undefined ? undefined : { name: 'parent', id: parentId, run: 1, at: n };
    return store.start({ name, id: String(n) }, { version: 1, input: n, seed: 'seed', attributes: {}, parent }, 0);
  };

  await Promise.all([
    ...range(3).map((n) => start('other', n)),
    ...range(32).map((n) => start('child-of-a', n, 'A')),
    ...range(32).map((n) => start('child-of-b', n, 'B')),
    ...range(40).map((n) => start('later', n)),
  ]);

  const { rows } = await pool.query(`SELECT name, count(DISTINCT inserted_by)::int AS commits,
    array_agg(id::int ORDER BY number) AS ids FROM ${schema}.workflow GROUP BY name ORDER BY name`);
  expect(rows).toMatchObject([
    { name: 'child-of-a', commits: 1, ids: range(32) },
    { name: 'child-of-b', commits: 1, ids: range(32) },
    { name: 'later', commits: 2 },
    { name: 'other', commits: 1 },
  ]);
});
