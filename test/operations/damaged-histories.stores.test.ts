// A row that is not valid JSON stops no command for other workflows, and no action that does not need the row.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { PulseworkError, hours, poison, retryAfter } from 'pulsework';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, expect } from 'vitest';
import { z } from 'zod';
import { runCli } from '../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../support/servers/dev-broker.js';
import { test } from '../support/servers/postgres/postgres-test.js';
import { Fleet, eventually, isPostgresRun, onEveryStore } from '../support/workflow/every-store.js';
import { define } from '../support/workflow/fleet-tools.js';
import { storeWith } from '../support/workflow/store-with.js';

let broker: DevBroker;
beforeAll(async () => void (broker = await startDevBroker()));
afterAll(() => broker.close());

const item = defineWorkflow({
  name: 'item',
  version: 1,
  input: z.enum(['waits', 'fails', 'backs off']),
  idReuse: 'after-end',
  run: (flow, mode) =>
    mode === 'waits'
      ? flow.signal('go')
      : flow.step('work', () => (mode === 'fails' ? poison('no') : retryAfter(hours(1)))),
});
const order = define('order', async (flow, mode) => {
  await flow.step('begin', () => 1);
  return flow.child('item', mode, { id: `of-${flow.id}` });
});
const held = define('held', (flow) =>
  flow.step('pay', () => Promise.reject(new Error('closed')), {
    redelivery: { maxDeliveries: 1 },
    onExhausted: 'hold',
  }),
);
const batch = define('batch', (flow) => Promise.all(['a', 'b', 'c'].map((id) => flow.child('order', 'waits', { id }))));
const patient = define('patient', (flow) => flow.child('item', 'waits', { id: 'of-a' }).catch(() => flow.signal('go')));
const definitions = [item, order, held, batch, patient];

type Table = 'entry' | 'event';

/** @param execute runs a statement, in which `@` stands for the prefix of the tables */
async function openShop(fleet: Fleet, execute: (sql: string) => unknown) {
  const { runtime, store, workflows } = await fleet.worker(definitions, { scanIntervalMs: 100 });
  const statusOf = async (name: string, id: string) => (await workflows.describe(name, id))?.status;
  const start = async (name: string, id: string, input: string) => {
    const handle = await workflows.start(name, { id, input });
    const leaf = name === 'item' ? handle : workflows.handle('item', `of-${id}`);
    if (input === 'fails') await eventually(() => statusOf(name, id)).toBe('failed');
    else await fleet.waitsFor(leaf, input === 'waits' ? 'go' : 'work');
  };
  const damage = async (id: string, table: Table = 'entry', condition = 'true') => {
    await execute(
      `UPDATE @workflow_${table} SET ${table} = '{bad' WHERE workflow IN (SELECT number FROM @workflow WHERE id = '${id}' AND ${condition})`,
    );
  };
  const run = (line: string, ownStore = fleet.newStore()) =>
    runCli(['workflows', ...line.split(' ')], {
      env: { PULSAR_URL: broker.serviceUrl },
      config: { workflows: { store: ownStore, definitions } },
    });
  return { fleet, runtime, store, workflows, statusOf, start, damage, run };
}

function onRealStores(title: string, body: (shop: Awaited<ReturnType<typeof openShop>>) => Promise<void>): void {
  const run = (newStore: () => WorkflowStore, execute: (sql: string) => unknown) =>
    new Fleet(newStore).run(async (fleet) => body(await openShop(fleet, execute)));
  if (isPostgresRun()) {
    test(`${title} (PostgreSQL)`, ({ postgres: { pool, schema } }) =>
      run(
        () => postgresWorkflowStore({ pool, schema }),
        (sql) => pool.query(sql.replaceAll('@', `${schema}.`)),
      ));
  } else {
    test(`${title} (SQLite)`, ({ onTestFinished }) => {
      const dir = mkdtempSync(join(tmpdir(), 'pulsework-damaged-'));
      onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
      const path = join(dir, 'workflows.db');
      return run(
        () => sqliteWorkflowStore({ path, driver: Database }),
        (sql) => {
          const database = new Database(path, { timeout: 10_000 });
          database.exec(sql.replaceAll('@', 'pulsework_'));
          database.close();
        },
      );
    });
  }
}

onRealStores(
  '`cancel-all` cancels the other runs, and warns of the damaged one',
  async ({ start, damage, run, statusOf }) => {
    for (const id of ['a', 'b', 'c']) await start('item', id, 'waits');
    await damage('b');

    const { code, stderr } = await run('cancel-all item --yes');

    expect(stderr).toContain('warning: 1 workflow could not be checked');
    expect(code).toBe(0);
    for (const id of ['a', 'c']) await eventually(() => statusOf('item', id)).toBe('cancelled');
  },
);

onRealStores('`cancel` reaches the parent of a damaged child', async ({ start, damage, run, statusOf }) => {
  await start('order', 'a', 'waits');
  await damage('of-a');

  expect(await run('show order a')).toMatchObject({ code: 0 });
  expect(await run('cancel order a --terminate --children --dry-run')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('"item" "of-a" is damaged'),
  });
  expect(await run('cancel order a --yes')).toMatchObject({ code: 0 });
  await eventually(() => statusOf('order', 'a')).toBe('cancelled');
});

for (const caller of ['client', 'command']) {
  onRealStores(
    `the ${caller} terminates the healthy children, and names the damaged one`,
    async ({ fleet, store, workflows, damage, run }) => {
      await workflows.start('batch', { id: 'all', input: null });
      for (const id of ['a', 'b', 'c']) await fleet.waitsFor(workflows.handle('item', `of-${id}`), 'go');
      await damage('of-a');

      const error =
        caller === 'client'
          ? await workflows.terminate('batch', 'all', { children: true }).catch(String)
          : (await run('cancel batch all --terminate --children --yes')).stderr;

      expect(error).toMatch(/children may still run: "item" "of-a" is damaged.*pulsework workflows purge/);
      const terminated = (await workflows.list({ status: 'terminated' })).map(({ id }) => id);
      expect(terminated).toEqual(expect.arrayContaining(['all', 'a', 'b', 'c', 'of-b', 'of-c']));
      // A worker that has the run in its cache can still end it.
      const isRequested = (await store.inbox({ name: 'item', id: 'of-a' }, 0)).some(({ kind }) => kind === 'terminate');
      expect(isRequested || (await store.get({ name: 'item', id: 'of-a' }))?.status === 'terminated').toBe(true);
    },
  );
}

onRealStores('a termination with children names a damaged parent', async ({ workflows, start, damage, run }) => {
  await start('order', 'a', 'waits');
  await damage('a');

  await expect(workflows.terminate('order', 'a', { children: true })).rejects.toThrow('"order" "a" is damaged');
  for (const flag of ['--dry-run', '--yes']) {
    expect(await run(`cancel order a --terminate --children ${flag}`)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('nothing was terminated, because a history in this family is unreadable'),
    });
  }
});

onRealStores(
  'a termination spares a damaged run that has taken the id of a child',
  async ({ workflows, store, start, damage, statusOf }) => {
    await start('item', 'of-a', 'waits');
    await workflows.start('patient', { id: 'a', input: null });
    await eventually(async () => (await workflows.describe('patient', 'a'))?.waits).toMatchObject([{ name: 'go' }]);
    await damage('of-a');

    await workflows.terminate('patient', 'a', { children: true });

    expect((await store.inbox({ name: 'item', id: 'of-a' }, 0)).map(({ kind }) => kind)).not.toContain('terminate');
    expect(await statusOf('item', 'of-a')).toBe('running');
  },
);

onRealStores(
  'a termination is stored although the waiting starts cannot be read',
  async ({ store, workflows, start, damage, run }) => {
    await start('item', 'a', 'waits');
    await workflows.pause('item', 'a');
    await workflows.start('item', { id: 'a', input: 'fails', ifRunning: 'replace' });
    await damage('a');

    const { code, stderr } = await run('cancel item a --terminate --yes');

    expect(stderr).toContain('warning: waiting starts could not be checked');
    expect(stderr).toContain('workflow termination could not check for accepted starts');
    expect(code).toBe(0);
    expect((await store.inbox({ name: 'item', id: 'a' }, 0)).map(({ kind }) => kind)).toContain('terminate');
  },
);

onEveryStore('a lost connection does not silence the warning of a dropped start', async (fleet) => {
  const inner = fleet.newStore();
  const faults: Error[] = [];
  const read: WorkflowStore['read'] = (key, limits) => {
    const fault = key.name === 'item' ? faults.pop() : undefined;
    return fault ? Promise.reject(fault) : inner.read(key, limits);
  };
  const { workflows } = await fleet.worker(definitions, { store: storeWith(inner, { read }) });
  await fleet.waitsFor(await workflows.start('item', { id: 'a', input: 'waits' }), 'go');
  await workflows.pause('item', 'a');
  await workflows.start('item', { id: 'a', input: 'fails', ifRunning: 'replace' });
  faults.push(new PulseworkError('STORE_UNREACHABLE', 'connection reset'));

  await workflows.terminate('item', 'a');

  await eventually(() => fleet.logs.join('\n')).toContain('workflow termination drops an accepted start');
  expect(faults).toEqual([]);
});

onRealStores('`list` and `run-retries` pass over a damaged run', async ({ start, damage, run }) => {
  for (const id of ['a', 'b']) await start('item', id, 'backs off');
  await damage('b');

  expect((await run('list --json')).json()).toHaveLength(2);
  expect(await run('run-retries item --yes')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('of 1 workflow'),
  });
});

onRealStores(
  '`retry-all` retries the other runs, and names the damaged one',
  async ({ workflows, start, damage, run }) => {
    for (const id of ['a', 'b', 'c']) await start('item', id, 'fails');
    await damage('b');

    const { code, stdout, stderr } = await run('retry-all item --yes');

    expect(stdout + stderr).toMatch(/"item" "b": .*JSON/);
    expect(code).toBe(1);
    expect((await workflows.list({})).map(({ retries = 0 }) => retries)).toEqual([1, 0, 1]);
  },
);

onRealStores(
  'a retry names its damaged child, and succeeds after the purge',
  async ({ workflows, start, damage, run }) => {
    await start('order', 'a', 'fails');
    expect(await run('retry order a --dry-run')).toMatchObject({ code: 0 });
    await damage('of-a');

    expect(await run('retry order a --dry-run')).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('incomplete, because child "item" "of-a" cannot be read'),
    });
    await expect(workflows.retry('order', 'a')).rejects.toMatchObject({
      code: 'STORE_FAILED',
      message: expect.stringMatching(/child "item" "of-a" is damaged.*pulsework workflows purge/),
    });
    expect(await run('purge item of-a --yes')).toMatchObject({ code: 0 });
    expect(await run('retry order a --yes')).toMatchObject({ code: 1, stderr: expect.stringContaining('is gone') });
    expect(await run('retry order a --from item --yes')).toMatchObject({ code: 0 });
  },
);

onRealStores('`purge` removes a damaged run that has not ended', async ({ start, damage, run, statusOf }) => {
  await start('item', 'a', 'waits');
  await damage('a');

  expect(await run('purge item a --yes')).toMatchObject({ code: 0 });
  expect(await statusOf('item', 'a')).toBeUndefined();
});

onRealStores('`fork-all` and a fork copy the parent of a damaged child', async ({ start, damage, run, statusOf }) => {
  for (const id of ['a', 'b']) await start('order', id, 'fails');
  await damage('of-a');

  expect(await run('fork-all order --status failed --from begin --yes')).toMatchObject({ code: 0 });
  expect((await run('retry order a --fork copy --yes')).stderr).toContain('its history cannot be read');
  expect(await run('retry order a --fork copy --from item --yes')).toMatchObject({ code: 0 });
  for (const id of ['a-fork', 'b-fork', 'copy']) expect(await statusOf('order', id)).toBeDefined();
});

onRealStores('a retry needs --from if the list of forks is damaged', async ({ workflows, start, damage, run }) => {
  await start('item', 'a', 'fails');
  await workflows.fork('item', 'a', { id: 'copy' });
  // The list is in an internal record with the same id.
  await damage('a', 'event', `name <> 'item'`);

  expect(await run('retry item a --dry-run')).toMatchObject({ code: 1 });
  const stderr = expect.stringContaining('its forks cannot be read');
  expect(await run('retry item a --yes')).toMatchObject({ code: 1, stderr });
  expect(await run('retry item a --from 0 --yes')).toMatchObject({ code: 0, stderr });
});

const DELETE_ALL = 'delete-all order --until 2999-01-01T00:00Z --yes';

onRealStores(
  '`delete-all` deletes the other runs, and keeps a damaged one',
  async ({ workflows, start, damage, run }) => {
    for (const id of ['a', 'b', 'c']) await start('order', id, 'fails');
    await damage('a');
    await damage('of-c');

    const { code, stderr } = await run(DELETE_ALL);

    expect(stderr).toMatch(/"order" "a" is kept, because its descendants are not known; "pulsework workflows delete"/);
    expect(code).toBe(1);
    expect((await workflows.list({})).map(({ id }) => id)).toEqual(['a', 'of-a', 'c', 'of-c']);
    expect(await run('delete order a --yes')).toMatchObject({ code: 0 });
  },
);

onRealStores(
  '`delete-all` passes over a child with a damaged list of forks',
  async ({ workflows, start, damage, run }) => {
    for (const id of ['a', 'b']) await start('order', id, 'fails');
    await workflows.fork('item', 'of-a', { id: 'copy' });
    await damage('of-a', 'event', `name <> 'item'`);

    await run(DELETE_ALL);

    expect((await workflows.list({})).map(({ id }) => id)).toEqual(['a', 'of-a', 'copy']);
  },
);

onRealStores(
  'a repeated `delete-all` finds the children after a garbled reply of a store',
  async ({ fleet, workflows, start, run }) => {
    await start('order', 'a', 'fails');
    const inner = fleet.newStore();
    const read: WorkflowStore['read'] = (key, limits) =>
      key.id === 'a' ? (new Response('<html>Bad gateway').json() as Promise<never>) : inner.read(key, limits);

    expect(await run(DELETE_ALL, storeWith(inner, { read }))).toMatchObject({ code: 1 });
    expect(await run(DELETE_ALL)).toMatchObject({ code: 0 });
    expect(await workflows.list({})).toEqual([]);
  },
);

onRealStores('`retry-all` names the damaged parent of a healthy child', async ({ start, damage, run }) => {
  await start('order', 'a', 'fails');
  await damage('a');

  expect((await run('retry-all item --yes')).stderr).toContain('it is a child');
});

onRealStores('`purge` removes a run with a damaged inbox', async ({ runtime, start, damage, run }) => {
  await start('item', 'a', 'waits');
  await runtime.drain();
  await run('cancel item a --yes');
  await damage('a', 'event');

  expect(await run('purge item a --yes')).toMatchObject({ code: 0, stdout: 'Workflows deleted: 1.\n' });
});

onRealStores(
  'a damaged run does not fail the lease of another run in the same turn',
  async ({ fleet, runtime, start, damage }) => {
    for (const id of ['a', 'b']) await start('item', id, 'waits');
    await runtime.drain();
    await damage('b');
    const store = fleet.newStore();
    await store.open();
    const lease = { owner: 'test', nowMs: Date.now(), leaseMs: 1_000 };

    const leases = await Promise.allSettled(['a', 'b'].map((id) => store.acquire({ name: 'item', id }, lease)));
    await store.close();

    expect(leases).toMatchObject([{ value: { record: { id: 'a' } } }, { status: 'rejected' }]);
  },
);
