// `status` and `doctor` read the application's stores without disturbing the application.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PulseworkError, aesGcmCodec, consoleLogger, defineHandler, success } from 'pulsework';
import { diagnose, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { sqliteOutbox, sqliteWorkflowStore } from 'pulsework/sqlite';
import { wire } from 'pulsework/wire';
import { defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import Database from 'libsql';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { switchableBroker } from '../../dashboard/switchable-broker.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const WAIT = { timeout: 60_000, interval: 200 };
const logger = consoleLogger({ level: 'silent' });
const handlers = [
  defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() }),
];
const payment = defineWorkflow({ name: 'payment', version: 1, input: z.null(), run: async () => 'paid' });
const workflowCodec = aesGcmCodec({ keys: { k1: new Uint8Array(32) }, encryptWith: 'k1' });

async function setUp() {
  const broker = await switchableBroker();
  await broker.start();
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-stores-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return { serviceUrl: broker.serviceUrl, path: join(folder, 'application.db') };
}

function encryptedWorkflows(store: WorkflowStore) {
  return { logger, workflowCodec, workflows: { store, definitions: [payment] } };
}

it('`status` reads the outbox without calling `onStart` or `onStop`', async () => {
  const { serviceUrl, path } = await setUp();
  const hook = vi.fn<() => void>();
  const outbox = sqliteOutbox({ database: closedAfterTest(new Database(path)) });
  const config = { handlers, logger, outbox, status: true, onStart: hook, onStop: hook };

  const result = await runCli(['status'], { config, env: { PULSAR_URL: serviceUrl } });

  expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining('Outbox: 0 waiting') });
  expect(hook).not.toHaveBeenCalled();
});

it('`status --strict` fails for a relay that is behind, although the table on this machine is empty', async () => {
  const { serviceUrl, path } = await setUp();
  const config = { handlers, logger, status: true };
  const outbox = sqliteOutbox({ database: closedAfterTest(new Database(path)) });
  const lead = outbox.store.lead.bind(outbox.store);
  vi.spyOn(outbox.store, 'lead').mockImplementation(async () => {
    const leader = await lead();
    if (leader !== undefined) leader.summary = async () => ({ waiting: 324, refused: 0, oldestMs: 0 });
    return leader;
  });
  closedAfterTest((await startApplication({ ...config, outbox }, wire({ serviceUrl }))).runtime);
  const local = sqliteOutbox({ database: closedAfterTest(new Database(':memory:')) });
  const status = async (): Promise<string> => {
    const options = { config: { ...config, outbox: local }, env: { PULSAR_URL: serviceUrl } };
    const { code, stdout } = await runCli(['status', '--strict'], options);
    return `${code} ${stdout}`;
  };

  await expect.poll(status, WAIT).toMatch(/^1 [^]*The outbox is behind: 324 messages are waiting/);
});

it('an application starts after `diagnose` has checked its config', async () => {
  const { serviceUrl, path } = await setUp();
  const config = encryptedWorkflows(sqliteWorkflowStore({ path }));

  await diagnose(config, closedAfterTest(wire({ serviceUrl })));
  const { runtime, workflows } = await startApplication(config, closedAfterTest(wire({ serviceUrl })));
  closedAfterTest(runtime);

  expect(await workflows?.list()).toEqual([]);
});

it.for([
  [undefined, /^0 [^]*ok +database: .*only the current "workflowCodec" key/],
  ['STORE_FAILED', /^1 [^]*error +database: the workflow keys could not be checked/],
  ['STORE_NOT_WRITABLE', /^0 [^]*skipped +database: the workflow keys could not be checked/],
] as const)('`doctor` reports the check of the workflow keys when the store answers %s', async ([code, expected]) => {
  const { serviceUrl, path } = await setUp();
  const store = sqliteWorkflowStore({ path });
  if (code !== undefined) vi.spyOn(store, 'list').mockRejectedValue(new PulseworkError(code, 'no answer'));

  const result = await runCli(['doctor'], { config: encryptedWorkflows(store), env: { PULSAR_URL: serviceUrl } });

  expect(`${result.code} ${result.stdout}`).toMatch(expected);
});

it('`doctor --strict` does not require the checks of the producer limit and the workflow keys', async () => {
  const { serviceUrl, path } = await setUp();
  const store = sqliteWorkflowStore({ path });
  vi.spyOn(store, 'list').mockRejectedValue(new PulseworkError('STORE_NOT_WRITABLE', 'no rights'));
  const outbox = sqliteOutbox({ database: closedAfterTest(new Database(':memory:')) });
  const doctor = (config: PulseworkConfig) =>
    runCli(['doctor', '--strict', '--json'], { config, env: { PULSAR_URL: serviceUrl } });

  const relay = await doctor({ logger, outbox });
  const workflows = await doctor(encryptedWorkflows(store));

  const skipped = (text: string) => ({
    findings: expect.arrayContaining([
      expect.objectContaining({ status: 'skipped', isOptional: true, message: expect.stringContaining(text) }),
    ]),
  });
  expect(relay.json()).toMatchObject([skipped("the outbox's producers")]);
  expect(relay.code).toBe(0);
  expect(workflows.json()).toMatchObject([skipped('the workflow keys')]);
  // The policies of the event topic are required, and need the admin API.
  expect(workflows.code).toBe(1);
});
