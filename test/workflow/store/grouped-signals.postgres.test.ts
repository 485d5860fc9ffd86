// Signals that reach no inbox share statements too. Receipts are such signals, and come in bursts after an outage.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished, vi } from 'vitest';
import { beginWithLocksSql } from '../../../src/stores/postgres/database/locked-statement.js';
import { toWorkflowIndexKey } from '../../../src/stores/postgres/workflows/workflow-rows.js';
import {
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { isBuffered } from '../../../src/workflow/storage/stored-records.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

const SIGNAL = { kind: 'signal', name: 'paid', eventId: 'paid' } as const;
const TIMES = { nowMs: 1, keepMs: 1_000 };
const NEW = { version: 1, input: null, seed: 's', attributes: {} };
const ORDER = { name: 'order', id: 'a' };
const RECEIPTS = Array.from({ length: 64 }, (_, n) => ({ name: 'pulsework/receipt', id: `call-${n}` }));

async function openStore(postgres: PostgresPlace, max = 1) {
  const pool = postgres.newPool({ max, idleTimeoutMillis: 0 });
  const store = postgresWorkflowStore({ pool, schema: postgres.schema, clock: new FakeClock() });
  await store.open();
  onTestFinished(() => store.close());
  const client = await pool.connect();
  client.release();
  const countRows = async () => (await postgres.pool.query(`SELECT FROM ${postgres.schema}.workflow_signal`)).rowCount;
  return { store, countRows, query: vi.spyOn(client, 'query') };
}

test('64 receipts take four round trips to store, and two to find', async ({ postgres }) => {
  const { store, query } = await openStore(postgres);

  await Promise.all(RECEIPTS.map((key) => store.append(key, SIGNAL, TIMES)));
  expect(query).toHaveBeenCalledTimes(4);

  expect(await Promise.all(RECEIPTS.map((key) => isBuffered(store, key, SIGNAL)))).not.toContain(false);
  expect(query).toHaveBeenCalledTimes(6);
});

test('lookups of missing receipts write one row for each group, which no later lookup finds', async ({ postgres }) => {
  const { store, countRows } = await openStore(postgres);

  for (let round = 0; round < 2; round++) {
    expect(await Promise.all(RECEIPTS.map((key) => isBuffered(store, key, SIGNAL)))).not.toContain(true);
  }

  expect(await countRows()).toBe(4);
});

test('a receipt that three processes add at once is stored once', async ({ postgres }) => {
  const all = [await openStore(postgres), await openStore(postgres), await openStore(postgres)] as const;

  const answers = await Promise.all(
    all.flatMap(({ store }) => RECEIPTS.map((key) => store.append(key, SIGNAL, TIMES))),
  );

  expect(answers.filter((answer) => answer === 'added')).toHaveLength(64);
  expect(await all[0].countRows()).toBe(64);
});

test('a signal with the times of a lookup reaches a workflow that exists', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  await store.start(ORDER, NEW, 0);

  expect(await store.append(ORDER, SIGNAL, { nowMs: 0, keepMs: 0 })).toBe('added');
  expect(await store.inbox(ORDER, 0)).toMatchObject([SIGNAL]);
});

test('a signal that waits for a start reaches its inbox, and lets the rest of its group pass', async ({ postgres }) => {
  const { store } = await openStore(postgres, 4);
  await store.start({ ...ORDER, id: 'template' }, NEW, 0);
  const starter = await postgres.pool.connect();
  await starter.query(beginWithLocksSql(postgres.schema, [toWorkflowIndexKey(ORDER)]));
  await starter.query(`UPDATE ${postgres.schema}.workflow SET key = $1`, [toWorkflowIndexKey(ORDER)]);

  const waiting = store.append(ORDER, SIGNAL, TIMES);
  expect(await store.append({ ...ORDER, id: 'other' }, SIGNAL, TIMES)).toBe('added');
  await starter.query('COMMIT');
  starter.release();

  expect(await waiting).toBe('added');
  expect(await store.inbox(ORDER, 0)).toMatchObject([SIGNAL]);
});

test('repeated signals and signals for ended workflows share one round trip', async ({ postgres }) => {
  const { store, query } = await openStore(postgres);
  const ended = { ...ORDER, id: 'ended' };
  const change = { status: 'completed', result: 1 } as const;
  await store.write(ended, createWorkflowWrite(await startAndAcquireLease(store, ended), { change }));
  await store.start(ORDER, NEW, 0);
  await store.append(ORDER, SIGNAL, TIMES);
  query.mockClear();

  expect(await Promise.all([ORDER, ended].map((key) => store.append(key, SIGNAL, TIMES)))).toEqual(['known', 'ended']);
  expect(query).toHaveBeenCalledTimes(1);
});
