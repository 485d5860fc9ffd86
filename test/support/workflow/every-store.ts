// Runs a workflow test on the memory, SQLite and PostgreSQL stores, in real time. Name its file `NAME.stores.test.ts`.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Runtime, type RuntimeOptions } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import {
  Workflows,
  memoryWorkflowStore,
  type ExtendedHandle,
  type WorkflowStore,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, inject, type ExpectStatic } from 'vitest';
import { systemClock } from '../../../src/system/system-clock.js';
import { test } from '../servers/postgres/postgres-test.js';

type WorkerOptions = Partial<WorkflowsOptions & Pick<RuntimeOptions, 'handlers' | 'transport'>>;

/** `expect.poll` with a timeout that only guards against hangs. */
export const eventually = <T>(read: () => T, expectOfTest: ExpectStatic = expect) =>
  expectOfTest.poll(read, { timeout: 60_000, interval: isPostgresRun() ? 20 : 2 });

/** Workers that share one broker and one database. */
export class Fleet {
  readonly broker = new EmbeddedBroker({ clock: systemClock });
  /** The warnings and errors of all workers. */
  readonly logs: string[] = [];
  /** The lines of every level. In an outage, only the first call that fails is a warning. */
  readonly allLogs: string[] = [];
  readonly newStore: () => WorkflowStore;
  readonly expect: ExpectStatic;
  readonly #runtimes: Runtime[] = [];

  /** @param expectOfTest required in a concurrent test, where the global `expect.poll` fails once another test has ended */
  constructor(newStore: () => WorkflowStore, expectOfTest: ExpectStatic = expect) {
    this.newStore = newStore;
    this.expect = expectOfTest;
  }

  async worker(definitions: WorkflowsOptions['definitions'], options: WorkerOptions = {}) {
    const { handlers = [], transport = embedded({ broker: this.broker }), store = this.newStore(), ...rest } = options;
    const log = (message: string): void => void this.allLogs.push(message);
    const warn = (message: string): void => void (log(message), this.logs.push(message));
    const logger = { debug: log, info: log, warn, error: warn };
    const runtime = await Runtime.start({ transport, handlers, logger });
    this.#runtimes.push(runtime);
    return { runtime, store, workflows: await Workflows.start({ runtime, store, definitions, ...rest }) };
  }

  /** Resolves once the workflow waits for the step, sleep or signal `name`. */
  async waitsFor(handle: Pick<ExtendedHandle, 'describe'>, name: string): Promise<void> {
    const names = async () => (await handle.describe())?.waits.map((wait) => wait.name);
    await eventually(names, this.expect).toContain(name);
  }

  async run(body: (fleet: Fleet) => Promise<void>): Promise<void> {
    try {
      await body(this);
    } finally {
      await Promise.all(this.#runtimes.map((runtime) => runtime.close()));
    }
  }
}

/** Two projects load each file that uses `onEveryStore`. Guard its other tests with this, so that they run once. */
export const isPostgresRun = () => (inject('postgres') as unknown) !== undefined;

export function onEveryStore(title: string, body: (fleet: Fleet) => Promise<void>): void {
  describe(title, () => {
    if (isPostgresRun()) {
      test('PostgreSQL', ({ postgres }) =>
        new Fleet(() => postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema })).run(body));
      return;
    }
    test('memory', () => {
      const store = memoryWorkflowStore();
      return new Fleet(() => store).run(body);
    });
    test('SQLite', ({ onTestFinished }) => {
      const dir = mkdtempSync(join(tmpdir(), 'pulsework-workflows-'));
      onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
      return new Fleet(() => sqliteWorkflowStore({ path: join(dir, 'workflows.db') })).run(body);
    });
  });
}
