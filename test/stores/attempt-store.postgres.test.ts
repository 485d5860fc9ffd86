// The PostgreSQL attempt store: the conformance cases, and concurrent processes.
import type { AttemptStore } from 'pulsework';
import { postgresAttemptStore } from 'pulsework/postgres';
import { describe, expect } from 'vitest';
import {
  A,
  attemptStoreCases,
  B,
  runAttemptStoreCase,
  type AttemptMachine,
} from '../conformance/attempt-store-cases.js';
import { SimulatedProcess } from '../support/servers/postgres/mortal-processes.js';
import { POSTGRES_SETUPS } from '../support/servers/postgres/hosted-postgres.js';
import { test as base, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';

function machineOn(place: PostgresPlace): AttemptMachine {
  const stores: AttemptStore[] = [];
  let process = new SimulatedProcess(place, 'process');
  return {
    newStore: (maxRecords) => {
      const store = postgresAttemptStore({ pool: process.pool, schema: place.schema, maxRecords });
      stores.push(store);
      return store;
    },
    processDies: async () => {
      await process.die();
      process = new SimulatedProcess(place, 'process');
    },
    end: async () => {
      // Those of the dead cannot.
      await Promise.allSettled(stores.map((store) => store.close()));
    },
  };
}

describe.each(POSTGRES_SETUPS)('a store of delivery attempt counts ($setup)', ({ test: inSetup }) => {
  for (const each of attemptStoreCases) {
    inSetup(each.title, async ({ postgres }) => runAttemptStoreCase(() => machineOn(postgres), each));
  }
});

interface Living {
  readonly process: SimulatedProcess;
  readonly store: AttemptStore;
}

const opened: AttemptStore[] = [];

/** A process that has the store open. */
async function living(place: PostgresPlace, name: string): Promise<Living> {
  const process = new SimulatedProcess(place, name);
  const store = postgresAttemptStore({ pool: process.pool, schema: place.schema });
  await store.open();
  opened.push(store);
  return { process, store };
}

const test = base.extend<{ readonly live: (name: string) => Promise<Living> }>({
  live: async ({ postgres }, use) => {
    await use((name) => living(postgres, name));
    await Promise.allSettled(opened.splice(0).map((store) => store.close()));
  },
});

describe('a store of delivery attempt counts shared by several processes', () => {
  test('other processes read the attempt count of a message that a live process is handling, and do not suspect it of a crash', async ({
    live,
  }) => {
    const one = await live('one');
    const other = await live('other');
    await one.store.begin(A, { attempt: 3, alone: true });

    expect(await other.store.find(A)).toEqual({ attempts: 2, notBeforeMs: undefined, suspect: false, deaths: 0 });
    await one.store.end(A, { attempts: 3 });
    expect(await other.store.find(A)).toMatchObject({ attempts: 3 });
  });

  test('when a process dies, live processes immediately mark the messages it was handling as possible causes of the crash', async ({
    live,
  }) => {
    const one = await live('one');
    const other = await live('other');
    await one.store.begin(A, { attempt: 3, alone: true });
    await one.store.begin(B, { attempt: 1, alone: false });
    await other.store.begin('lives', { attempt: 1, alone: true });
    await one.process.die();

    expect(await other.store.find(A)).toMatchObject({ attempts: 3, suspect: true, deaths: 1 });
    expect(await other.store.find(B)).toMatchObject({ attempts: 0, suspect: true, deaths: 0 });
    expect(await (await live('third')).store.find('lives')).toMatchObject({ suspect: false, deaths: 0 });
  });

  test('concurrent find() calls after a crash all return the same attempt count and count the crash once', async ({
    live,
  }) => {
    const [one, ...others] = await Promise.all(['one', 'two', 'three', 'four'].map(live));
    await one?.store.begin(A, { attempt: 1, alone: true });
    await one?.process.die();
    const found = await Promise.all(others.map(async ({ store }) => store.find(A)));

    const verdict = { attempts: 1, notBeforeMs: undefined, suspect: true, deaths: 1 };
    expect(found).toEqual([verdict, verdict, verdict]);
  });

  test('find() waits while another process is recording a crash, and then returns the updated counts', async ({
    live,
    postgres: { pool, schema },
  }) => {
    const one = await live('one');
    const other = await live('other');
    await one.store.begin(A, { attempt: 1, alone: true });
    await one.process.die();
    const judging = await pool.connect();
    const lock = `pg_advisory_xact_lock(hashtext('pulsework attempts of ${schema}')`;
    await judging.query(`BEGIN; SELECT ${lock}, 0), ${lock}, process) FROM ${schema}.attempt`);
    const found = other.store.find(A);
    const waits = `SELECT 1 FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE NOT granted AND application_name = $1`;
    await expect.poll(async () => (await pool.query(waits, [other.process.name])).rowCount).toBe(1);
    await judging.query(`UPDATE ${schema}.attempt SET state = 'suspect', attempts = 1, deaths = 1; COMMIT`);
    judging.release();

    expect(await found).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: true, deaths: 1 });
  });

  test('the in-flight messages of a process that only lost its connection are not suspected of a crash after it reconnects', async ({
    live,
  }) => {
    const one = await live('one');
    await one.store.begin(A, { attempt: 2, alone: true });
    await one.store.begin(B, { attempt: 2, alone: false });
    await one.process.cutOff();
    // A new process may find it gone, or back already.
    const other = await live('other');
    await one.store.begin('next', { attempt: 1, alone: false });

    for (const key of [A, B]) {
      expect(await other.store.find(key)).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: false, deaths: 0 });
    }
    await one.store.end(A, { attempts: 2 });
    expect(await other.store.find(A)).toEqual({ attempts: 2, notBeforeMs: undefined, suspect: false, deaths: 0 });
    await one.process.die();
    expect(await other.store.find(B)).toMatchObject({ attempts: 1, suspect: true });
  });

  test('a crash recorded for a process that only lost its connection is reverted when that process reconnects', async ({
    live,
  }) => {
    const one = await live('one');
    const other = await live('other');
    await one.store.begin(A, { attempt: 2, alone: true });
    await one.process.cutOff({ rejectsNewConnections: true });
    expect(await other.store.find(A)).toMatchObject({ attempts: 2, suspect: true, deaths: 1 });
    one.process.allowConnections();
    await one.store.begin(B, { attempt: 1, alone: false });

    expect(await other.store.find(A)).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: false, deaths: 0 });
  });

  test('the in-flight messages of a process that closes the store are not suspected of a crash', async ({ live }) => {
    const one = await live('one');
    const other = await live('other');
    await one.store.begin(A, { attempt: 2, alone: true });
    await one.store.close();

    expect(await other.store.find(A)).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: false, deaths: 0 });
  });

  test('the store reconnects automatically, and calls fail with STORE_UNREACHABLE meanwhile', async ({
    live,
    postgres,
  }) => {
    const one = await live('one');
    await one.process.cutOff({ rejectsNewConnections: true });
    await expect(one.store.begin(A, { attempt: 1, alone: false })).rejects.toMatchObject({ code: 'STORE_UNREACHABLE' });
    one.process.allowConnections();

    const connections = 'SELECT count(*)::integer FROM pg_stat_activity WHERE application_name = $1';
    await expect
      .poll(async () => (await postgres.pool.query<{ count: number }>(connections, [one.process.name])).rows[0]?.count)
      .toBe(1);
    await one.store.begin(A, { attempt: 1, alone: false });
    expect(await one.store.find(A)).toMatchObject({ attempts: 0 });
  });

  test("close() releases the store's locks", async ({ live, postgres }) => {
    const one = await live('one');
    await one.store.close();

    const locks = `SELECT count(*)::integer FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE application_name = $1`;
    await expect
      .poll(async () => (await postgres.pool.query<{ count: number }>(locks, [one.process.name])).rows[0]?.count)
      .toBe(0);
  });
});
