// Environments that share a workflow database, and `workflows claim`.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Runtime, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { rehearse, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { WorkflowClient, defineWorkflow, startOn } from 'pulsework/workflow';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { removeRecord } from '../../../src/workflow/storage/stored-records.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { problemLog } from '../../support/problem-log.js';

const placed = topic('placed', { payload: z.string() });
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  triggers: [startOn(placed, { id: ({ payload }) => payload })],
  run: (flow) => flow.sleep('pack', 3_600_000),
});
const refund = defineWorkflow({ name: 'refund', version: 1, input: z.string(), run: async () => undefined });
const LIVE = { namespace: 'shop/live' };
const STAGING = { namespace: 'shop/staging' };
const REFUSAL = { code: 'START_FAILED', message: expect.stringContaining('"order" workflows belong to shop/live') };
const WARNING = 'run "pulsework workflows claim"';

type Environment = Pick<PulseworkConfig, 'namespace' | 'topics'>;

let path: string;
beforeEach(() => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-claim-'));
  path = join(folder, 'shop.db');
  return () => rmSync(folder, { recursive: true, force: true });
});

const configOf = (environment: Environment, definitions: readonly (typeof order | typeof refund)[] = [order]) => ({
  ...environment,
  workflows: { store: sqliteWorkflowStore({ path }), definitions },
});
const cli = (environment: Environment, ...args: string[]) =>
  runCli(['workflows', ...args], { config: configOf(environment) });

/** Runs a worker for the duration of `work`, and returns its warnings. */
async function runWorker(
  config: PulseworkConfig,
  work?: (application: Awaited<ReturnType<typeof startApplication>>) => Promise<unknown>,
): Promise<string> {
  const { logger, problems } = problemLog();
  const application = await startApplication({ ...config, logger }, embedded());
  try {
    await work?.(application);
  } finally {
    await application.runtime.drain();
  }
  return problems();
}

async function connectClient(environment: Environment): Promise<WorkflowClient> {
  const runtime = await Runtime.start({
    ...environment,
    transport: embedded(),
    handlers: [],
    logger: problemLog().logger,
  });
  onTestFinished(async () => {
    await runtime.close();
  });
  return WorkflowClient.connect({ runtime, store: sqliteWorkflowStore({ path }), contracts: [order] });
}

/** Leaves the store as a release without claims does. */
async function forgetClaim(): Promise<void> {
  const store = sqliteWorkflowStore({ path });
  await store.open();
  const connection = { plain: store, now: Date.now } as Parameters<typeof removeRecord>[0];
  expect(await removeRecord(connection, { name: 'pulsework/namespaces/order', id: 'namespaces' })).toBe(true);
  await store.close();
}

describe('a new workflow type', () => {
  it('belongs to its first worker, and no worker, client or command of another namespace starts', async () => {
    expect(await runWorker(configOf(LIVE))).not.toContain(WARNING);

    await expect(runWorker(configOf(STAGING))).rejects.toMatchObject(REFUSAL);
    await expect(connectClient(STAGING)).rejects.toMatchObject(REFUSAL);
    for (const args of [
      ['workflows', 'list'],
      ['schedules', 'list'],
    ]) {
      expect(await runCli(args, { config: configOf(STAGING) })).toMatchObject({ code: 1, stderr: REFUSAL.message });
    }
    expect(await runWorker(configOf(LIVE))).not.toContain(WARNING);
  });

  it('is not shared by an environment that only renames its topics', async () => {
    await runWorker(configOf(LIVE));

    await expect(runWorker(configOf({ ...LIVE, topics: (name) => `${name}-staging` }))).rejects.toMatchObject(REFUSAL);
  });

  it('belongs to a client that starts a run before the first worker', async () => {
    await (await connectClient(LIVE)).start(order, { id: 'A-1', input: 'A-1' });

    await expect(runWorker(configOf(STAGING))).rejects.toMatchObject(REFUSAL);
  });

  it('is claimed neither by a command nor by a worker that is refused', async () => {
    expect(await cli(STAGING, 'list')).toMatchObject({ code: 0 });
    await runWorker(configOf(LIVE));
    await expect(runWorker(configOf(STAGING, [refund, order]))).rejects.toMatchObject(REFUSAL);

    expect(await runWorker(configOf(LIVE, [refund, order]))).not.toContain(WARNING);
  });

  it('goes to one of two environments that start at once', async () => {
    const starts = await Promise.allSettled([LIVE, STAGING].map((each) => runWorker(configOf(each))));

    expect(starts.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected']);
  });
});

describe('a workflow type from a release without claims', () => {
  it.each<[string, Parameters<typeof runWorker>[1]]>([
    ['a run', ({ workflows }) => workflows!.start(order, { id: 'A-1', input: 'A-1' })],
    ['a schedule', ({ workflows }) => workflows!.schedules.set('order', 'rare', { cron: '0 2 29 2 *', input: 'A' })],
  ])('stays unclaimed if it has %s, until a command claims it', async (_, work) => {
    await runWorker(configOf(LIVE), work);
    await forgetClaim();

    expect(await runWorker(configOf(STAGING))).toContain(WARNING);
    expect(await runWorker(configOf(LIVE))).toContain(WARNING);
    expect(await cli(LIVE, 'claim')).toMatchObject({
      code: 0,
      stdout: 'order belongs to shop/live (before: unclaimed).\n',
    });
    await expect(runWorker(configOf(STAGING))).rejects.toMatchObject(REFUSAL);
  });

  it('stays unclaimed if a run is damaged, and its workers and clients start', async () => {
    await runWorker(configOf(LIVE), ({ workflows }) => workflows!.start(order, { id: 'A-1', input: 'A-1' }));
    await forgetClaim();
    const database = new DatabaseSync(path);
    database.exec(`UPDATE pulsework_workflow SET state = '{' WHERE name = 'order'`);
    database.close();

    expect(await runWorker(configOf(LIVE))).toContain(WARNING);
    await expect(connectClient(LIVE)).resolves.toBeDefined();
  });

  it('goes to the namespace whose messages started all its runs, although staging upgrades first', async () => {
    await runWorker(configOf(LIVE), async ({ runtime, workflows }) => {
      await runtime.publisher(placed).publish('A-1');
      await expect.poll(() => workflows!.describe(order, 'A-1')).toBeDefined();
    });
    await forgetClaim();

    expect(await runWorker(configOf(STAGING))).toContain(WARNING);
    expect(await runWorker(configOf(LIVE))).not.toContain(WARNING);
    await expect(runWorker(configOf(STAGING))).rejects.toMatchObject(REFUSAL);
  });
});

describe('a rehearsal', () => {
  async function rehearsalIn(environment: Environment, accept: readonly string[] = []) {
    const transport = embedded();
    onTestFinished(() => transport.close());
    return rehearse(configOf(environment), transport, { accept });
  }

  beforeEach(async () => {
    await runWorker(configOf(LIVE));
  });

  it.each([
    { name: 'has another namespace', environment: STAGING },
    { name: 'renames its topics', environment: { ...LIVE, topics: (name: string) => `${name}-staging` } },
  ])('fails a release that $name, because its workers would not start', async ({ environment }) => {
    const { ok, findings } = await rehearsalIn(environment);

    expect(ok).toBe(false);
    expect(findings[0]).toMatchObject({ message: REFUSAL.message, fix: expect.stringContaining('workflows claim') });
  });

  it('passes a release of the recorded namespace, and a move that is accepted', async () => {
    expect(await rehearsalIn(LIVE)).toMatchObject({ ok: true });
    expect(await rehearsalIn(STAGING, ['namespace:shop/live'])).toMatchObject({ ok: true });
  });
});

describe('`workflows claim`', () => {
  beforeEach(async () => {
    await runWorker(configOf(LIVE));
  });

  it('moves a type after a confirmation, and can be repeated', async () => {
    expect(await cli(STAGING, 'claim')).toMatchObject({ code: 2, stderr: expect.stringContaining('from shop/live') });
    expect((await cli(STAGING, 'claim', '--dry-run', '--json')).json()).toEqual([
      { name: 'order', namespaces: ['shop/staging'], before: ['shop/live'], dryRun: true },
    ]);
    await expect(runWorker(configOf(STAGING))).rejects.toMatchObject(REFUSAL);

    expect(await cli(STAGING, 'claim', 'order', '--yes')).toMatchObject({ code: 0 });
    expect(await cli(STAGING, 'claim')).toMatchObject({ code: 0 });
    await runWorker(configOf(STAGING));
    await expect(runWorker(configOf(LIVE))).rejects.toThrow('belong to shop/staging, not to shop/live');
  });

  it('with --share lets two regions use a type, but no third', async () => {
    expect(await cli({ namespace: 'shop/west' }, 'claim', '--share')).toMatchObject({ code: 0 });

    await runWorker(configOf({ namespace: 'shop/west' }));
    await runWorker(configOf(LIVE));
    await expect(runWorker(configOf(STAGING))).rejects.toThrow('belong to shop/live and shop/west');
  });

  it('rejects a name that the config lacks', async () => {
    expect(await cli(LIVE, 'claim', 'oder')).toMatchObject({ code: 2, stderr: expect.stringContaining('are order') });
  });
});
