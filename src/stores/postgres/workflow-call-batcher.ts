// Runs the frequent workflow operations, grouped with those of other workflows.
import { createHash } from 'node:crypto';
import { CallBatcher } from './call-batcher.js';
import type { PostgresRow } from './postgres-client.js';
import { BEGIN_SHORT_TRANSACTION_SQL } from './postgres-connection.js';
import type { PostgresDatabase } from './postgres-database.js';
import type { WorkflowCall } from './workflow-calls.js';
import { WorkflowBatchStatements, type BatchableOperation, type LockedRowPolicy } from './workflow-batch-statements.js';

/** A group of starts waits this long for a locked key. Then each start runs alone. */
const SET_BATCH_LOCK_TIMEOUT_SQL = "SET LOCAL lock_timeout = '200ms';";

const SETTINGS_BY_OPERATION: Readonly<
  Record<BatchableOperation, { readonly doing: string; readonly skipsLocked: boolean }>
> = {
  start: { doing: 'starting a workflow', skipsLocked: false },
  append: { doing: 'storing a workflow event', skipsLocked: true },
  acquire: { doing: 'acquiring a workflow', skipsLocked: true },
  write: { doing: 'writing a workflow', skipsLocked: true },
  inbox: { doing: 'reading workflow events', skipsLocked: false },
  read: { doing: 'reading a workflow', skipsLocked: false },
  readSince: { doing: 'reading a workflow', skipsLocked: false },
  stream: { doing: 'reading a workflow stream', skipsLocked: false },
  get: { doing: 'reading a workflow', skipsLocked: false },
};

type Rows = readonly PostgresRow[];

export class WorkflowCallBatcher {
  readonly #database: PostgresDatabase;
  readonly #schema: string;
  readonly #nextTick: () => Promise<void>;
  readonly #statements: WorkflowBatchStatements;
  readonly #batcherByOperation: Partial<Record<BatchableOperation, CallBatcher<WorkflowCall, Rows>>> = {};

  /** @param turn resolves in the next turn of the real event loop */
  constructor(database: PostgresDatabase, schema: string, turn: () => Promise<void>) {
    this.#database = database;
    this.#schema = schema;
    this.#nextTick = turn;
    this.#statements = new WorkflowBatchStatements(schema);
  }

  /** Resolves after the commit, with the call's row if the statement returned one. */
  run(operation: BatchableOperation, call: WorkflowCall): Promise<Rows> {
    const groups = (this.#batcherByOperation[operation] ??= new CallBatcher<WorkflowCall, Rows>({
      clock: this.#database.clock,
      nextTick: this.#nextTick,
      runBatch: (calls) => this.#runBatch(operation, calls),
      runSingle: (single) => this.#query(operation, [single], 'wait'),
    }));
    return groups.run(call);
  }

  /** For a call whose result may be too large to share a statement. */
  runAlone(operation: BatchableOperation, call: WorkflowCall): Promise<Rows> {
    return this.#query(operation, [call], 'wait');
  }

  async #runBatch(
    operation: BatchableOperation,
    calls: readonly WorkflowCall[],
  ): Promise<readonly (Rows | undefined)[]> {
    const byKey = new Map((await this.#query(operation, calls, 'skip')).map((row) => [row['key'], [row]]));
    const missing = SETTINGS_BY_OPERATION[operation].skipsLocked ? undefined : [];
    return calls.map(({ key }) => byKey.get(key) ?? missing);
  }

  async #query(operation: BatchableOperation, calls: readonly WorkflowCall[], locked: LockedRowPolicy): Promise<Rows> {
    const text = this.#statements.sqlFor(operation, calls, locked);
    const values = [`[${calls.map(({ argumentsJson }) => argumentsJson).join()}]`];
    const begin = operation === 'start' ? this.#beginWithStartLocksSql(calls, locked) : undefined;
    return (await this.#database.preparedQuery(SETTINGS_BY_OPERATION[operation].doing, text, values, begin)).rows;
  }

  #beginWithStartLocksSql(calls: readonly WorkflowCall[], locked: LockedRowPolicy): string {
    const keys = calls.map(({ key }) => key);
    return beginWithLocksSql(this.#schema, keys, locked === 'skip' ? SET_BATCH_LOCK_TIMEOUT_SQL : '');
  }
}

/**
 * Begins a transaction with advisory locks, sorted to prevent deadlocks. READ COMMITTED lets the transaction see commits
 * made while it waited.
 */
export function beginWithLocksSql(schema: string, names: readonly string[], settings: string = ''): string {
  const locks = names
    .toSorted()
    .map((name) => createHash('sha256').update(`pulsework workflow of ${schema} ${name}`).digest().readBigInt64BE());
  return `${BEGIN_SHORT_TRANSACTION_SQL} ${settings}
    SELECT count(pg_advisory_xact_lock(n)) FROM unnest('{${locks.join()}}'::bigint[]) n`;
}
