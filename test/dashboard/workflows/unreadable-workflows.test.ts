// A workflow or schedule whose key is lost can be listed, found and deleted from the CLI and the dashboard.
import { aesGcmCodec } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { withPayloadCodec } from '../../../src/workflow/storage/encoded-store.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { openShop } from '../../support/workflow/dashboard-shop.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';

const base = { version: 1, input: z.string(), run: async () => undefined };
const definitions = [
  defineWorkflow({ ...base, name: 'once' }),
  defineWorkflow({ ...base, name: 'reused', idReuse: 'after-end' }),
];

/** A deletion leaves only this record, which keeps a replay from starting the workflow again. */
const tombstoneOf = (name: string) => ({ name: `pulsework/deleted/${name}`, input: null });

async function storeWithLostKey(name: string): Promise<WorkflowStore> {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const lost = withPayloadCodec(store, aesGcmCodec({ keys: { k1: new Uint8Array(32) }, encryptWith: 'k1' }));
  await store.open();
  await lost.restore({ record: storedRecord(name, 1, { input: 'tea' }), journal: [] });
  const schedule = { version: 1, seed: 'controller', input: {}, attributes: { 'pulsework.controller': 'schedule' } };
  await lost.start({ name: `pulsework/schedule/${name}`, id: 'nightly' }, schedule, Date.now());
  return store;
}

test.for(['once', 'reused'])('the CLI lists and deletes the unreadable records of "%s"', async (name) => {
  const store = await storeWithLostKey(name);
  const options = {
    config: { workflows: { store, definitions } },
  };
  const print = (line: string): Promise<string> =>
    runCli(line.split(' '), options).then(({ stdout, stderr }) => stdout + stderr);

  expect(await print('workflows list')).toContain('w-1');
  expect(await print('schedules list')).toMatch(/nightly.*unreadable/);
  expect(await print(`schedules delete ${name} nightly --yes`)).toContain('Deleted');
  expect(await print(`workflows delete ${name} w-1 --yes`)).toContain('deleted');
  expect(await store.list({ limit: 9 })).toMatchObject([tombstoneOf(name)]);
});

test.for(['once', 'reused'])(
  'the dashboard finds and deletes the unreadable records of "%s"',
  async (name, context) => {
    const store = await storeWithLostKey(name);
    const { board } = await openShop(context, { store, definitions });
    const call = async (path: string, body?: object): Promise<unknown> => (await callApi(board, path, body)).body;
    const reason = expect.stringContaining('workflowCodec');

    expect(await call('workflows')).toMatchObject({ rows: [{ id: 'w-1' }] });
    expect(await call('schedules')).toMatchObject([{ id: 'nightly', error: reason }]);
    expect(await call('schedules/delete', { name, id: 'nightly' })).toEqual({});
    expect(await call('workflows?id=w-1')).toMatchObject({ rows: [{ id: 'w-1' }] });
    expect(await call(`workflows/show?name=${name}&id=w-1`)).toMatchObject({ status: 'completed', detail: reason });
    expect(await call('workflows/delete', { name, id: 'w-1', status: 'completed' })).toEqual({ action: 'deleted' });
    const left = (await store.list({ limit: 99 })).filter(
      (record) => !/^pulsework\/(namespaces|seeds)\//.test(record.name),
    );
    expect(left).toMatchObject([tombstoneOf(name)]);
  },
);

test('a bulk retry skips an unreadable workflow and retries the others', async (context) => {
  const store = await storeWithLostKey('once');
  const lost = withPayloadCodec(store, aesGcmCodec({ keys: { k1: new Uint8Array(32) }, encryptWith: 'k1' }));
  const failed = { input: 'tea', status: 'failed', error: { name: 'Error', message: 'declined' } } as const;
  await store.restore({ record: storedRecord('once', 2, failed), journal: [] });
  await lost.restore({ record: storedRecord('once', 3, failed), journal: [] });
  const { board, reaches } = await openShop(context, { store, definitions });
  const { body: selection } = await callApi(board, 'workflows/selection?action=retry');

  expect((await callApi(board, 'workflows/retry-all', selection)).body).toEqual({
    completed: 1,
    skipped: [{ name: 'once', id: 'w-3', reason: expect.stringMatching(/w-3.*workflowCodec/) }],
  });
  await reaches('once', 'w-2', 'completed');
});
