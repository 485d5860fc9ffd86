// Workers of the last release and current workers exchange events through one database and one broker.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { WorkflowClient, defineWorkflow, type ExtendedFlow, type WorkflowStore } from 'pulsework/workflow';
import { beforeAll, beforeEach, describe } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { Fleet, eventually } from '../../support/workflow/every-store.js';
import { withOutage } from '../../support/workflow/fleet-tools.js';
import { hasCommit, releasedPackage, type Package } from '../../support/workflow/released-package.js';

const OPTIONS = { scanIntervalMs: 200 };
const IDS = Array.from({ length: 6 }, (_, n) => `w${n}`);

let released: Package;

const echo = { name: 'echo', version: 1, input: z.string(), run: async (_: ExtendedFlow, text: string) => text };
const account = {
  name: 'account',
  version: 1,
  input: z.null(),
  idReuse: 'after-end',
  async run(flow: ExtendedFlow) {
    const received: unknown[] = [];
    for (const name of ['paid', 'paid/late']) flow.onSignal(name, (payload) => void received.push(payload));
    await flow.signal('close');
    const remote = await flow.step('ask', { topic: 'jobs', input: 'remote' });
    return [...received, remote, await flow.child('echo', 'child')];
  },
} as const;

async function upgradeSideBySide(fleet: Fleet, oldStore: () => WorkflowStore): Promise<void> {
  const { expect } = fleet;
  const service = released.defineHandler({
    name: 'jobs',
    source: released.topic<string>('jobs'),
    subscription: 'jobs',
    handle: (delivery) => released.stepResult(delivery, delivery.payload),
  });
  const logger = released.consoleLogger({ level: 'silent' });
  const runtime = await released.Runtime.start({
    transport: embedded({ broker: fleet.broker }),
    handlers: [service],
    logger,
  });
  try {
    const definitions = [released.defineWorkflow(account), released.defineWorkflow(echo)];
    const old = await released.Workflows.start({ runtime, store: oldStore(), definitions, ...OPTIONS });
    const current = [defineWorkflow(account), defineWorkflow(echo)];
    const outage = withOutage(fleet.newStore());
    const { runtime: own } = await fleet.worker([defineWorkflow({ ...echo, name: 'unrelated' })]);
    const client = await WorkflowClient.connect({ runtime: own, store: outage.store, contracts: current });
    const pay = async (caller: WorkflowClient, id: string): Promise<void> => {
      for (const name of ['paid', 'paid/late']) await caller.signal('account', id, name, name, { eventId: 'a/1' });
    };

    // Only the old worker runs, so it reads the starts that the new client publishes during the outage.
    await fleet.waitsFor(await old.start('account', { id: 'old', input: null }), 'close');
    await pay(old, 'old');
    outage.isDown = true;
    const published = await client.start('account', { id: 'published', input: null });
    const stopped = await client.start('account', { id: 'stopped', input: null });
    const calls = Promise.all([published.signal('paid', 'published'), stopped.terminate()]);
    await fleet.waitsFor(old.handle('account', 'published'), 'close');
    outage.isDown = false;
    await calls;
    await eventually(() => old.describe('account', 'stopped'), expect).toMatchObject({ status: 'terminated' });
    await pay(client, 'old');
    await published.signal('close');
    expect(await published.result({ timeoutMs: 60_000 })).toEqual(['published', 'remote', 'child']);

    // Either release may now store an event, run a workflow or relay a child's result.
    const { workflows } = await fleet.worker(current, OPTIONS);
    for (const [at, id] of IDS.entries()) {
      const [one, other] = at % 2 === 0 ? [old, workflows] : [workflows, old];
      await fleet.waitsFor(await one.start('account', { id, input: null, eventId: id }), 'close');
      await other.start('account', { id, input: null, eventId: id });
      await pay(old, id);
      await pay(workflows, id);
    }
    for (const id of ['old', ...IDS]) await client.signal('account', id, 'close');
    for (const id of ['old', ...IDS]) {
      expect(await workflows.handle('account', id).result({ timeoutMs: 60_000 }), id).toEqual([
        'paid',
        'paid/late',
        'remote',
        'child',
      ]);
    }
    expect(fleet.broker.topics().filter((name) => name.endsWith('-DLQ'))).toEqual([]);
  } finally {
    await runtime.close();
  }
}

describe('beside a worker of the last release, every event takes effect once', () => {
  beforeAll(async () => {
    if (hasCommit(LAST_RELEASE)) released = await releasedPackage(LAST_RELEASE);
  }, 180_000);
  beforeEach(({ skip }) => skipWithoutCommit({ skip }, LAST_RELEASE));

  test.concurrent('on SQLite', ({ expect, onTestFinished }) => {
    const dir = mkdtempSync(join(tmpdir(), 'pulsework-mixed-'));
    onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
    const options = { path: join(dir, 'workflows.db') };
    return new Fleet(() => sqliteWorkflowStore(options), expect).run((fleet) =>
      upgradeSideBySide(fleet, () => released.sqliteWorkflowStore(options)),
    );
  });

  test.concurrent('on PostgreSQL', ({ expect, postgres }) => {
    const options = { pool: postgres.pool, schema: postgres.schema };
    return new Fleet(() => postgresWorkflowStore(options), expect).run((fleet) =>
      upgradeSideBySide(fleet, () => released.postgresWorkflowStore(options)),
    );
  });
});
