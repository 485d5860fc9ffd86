// Runs the frequent workflow operations, grouped with those of other workflows.
import { PulseworkError } from '../../../core/base/errors.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import { CallBatcher } from '../database/call-batcher.js';
import type { PostgresRow } from '../database/postgres-client.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import type { Riders } from '../database/prepared-statements.js';
import type { WorkflowCall } from './workflow-calls.js';
import {
  WorkflowBatchStatements,
  type BatchableOperation,
  type LockedRowPolicy,
  type ValueSource,
} from './workflow-batch-statements.js';

/** A group waits this long for a locked key. Then each call runs alone. */
const GROUP_LOCK_TIMEOUT_MS = 200;
/** Further renewals would only wait for a pool of the default size, ahead of the writes. */
const MAX_SINGLE_RENEWALS = 10;
/** One hung connection must not cost a whole group its leases. A renewal begins within the first third of a lease. */
const GROUP_WAIT_LEASE_RATIO = 1 / 3;
/** lz4 needs a fraction of the CPU time of the default method, but not every server has it. */
const FIND_LZ4_SQL = `SELECT 1 FROM pg_catalog.pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals)`;
const READS: readonly BatchableOperation[] = [
  'inbox',
  'read',
  'readSince',
  'readIfSmall',
  'stream',
  'get',
  'getWithoutInput',
];

const SETTINGS_BY_OPERATION: Readonly<
  Record<BatchableOperation, { readonly doing: string; readonly skipsLocked: boolean }>
> = {
  start: { doing: 'starting a workflow', skipsLocked: false },
  append: { doing: 'storing a workflow event', skipsLocked: true },
  buffer: { doing: 'buffering an early signal', skipsLocked: false },
  acquire: { doing: 'acquiring a workflow', skipsLocked: true },
  renew: { doing: 'renewing a lease', skipsLocked: true },
  write: { doing: 'writing a workflow', skipsLocked: true },
  inbox: { doing: 'reading workflow events', skipsLocked: false },
  read: { doing: 'reading a workflow', skipsLocked: false },
  readSince: { doing: 'reading a workflow', skipsLocked: false },
  readIfSmall: { doing: 'reading a workflow', skipsLocked: false },
  stream: { doing: 'reading a workflow stream', skipsLocked: false },
  get: { doing: 'reading a workflow', skipsLocked: false },
  getWithoutInput: { doing: 'reading a workflow', skipsLocked: false },
};

type Rows = readonly PostgresRow[];

export class WorkflowCallBatcher {
  readonly #database: PostgresDatabase;
  readonly #nextTick: () => Promise<void>;
  readonly #statements: WorkflowBatchStatements;
  readonly #batcherByOperation: Partial<Record<BatchableOperation, CallBatcher<WorkflowCall, Rows>>> = {};
  #renewalCount = 0;
  #hasLz4: boolean | undefined;

  /** @param turn resolves in the next turn of the real event loop */
  constructor(database: PostgresDatabase, schema: string, turn: () => Promise<void>) {
    this.#database = database;
    this.#nextTick = turn;
    this.#statements = new WorkflowBatchStatements(schema);
  }

  /** Resolves after the commit, with the call's row if the statement returned one. */
  run(operation: BatchableOperation, call: WorkflowCall): Promise<Rows> {
    if (call.largeValue !== undefined) return this.runAlone(operation, call);
    const groups = (this.#batcherByOperation[operation] ??= new CallBatcher<WorkflowCall, Rows>({
      clock: this.#database.clock,
      nextTick: this.#nextTick,
      sharesResults: READS.includes(operation),
      runBatch: (calls) => this.#runBatch(operation, calls),
      runSingle: (single) => this.#query(operation, [single], 'wait'),
    }));
    return groups.run(call);
  }

  /** For a call whose value or result may be too large to share a statement. */
  runAlone(operation: BatchableOperation, call: WorkflowCall): Promise<Rows> {
    return this.#query(operation, [call], 'wait');
  }

  /** Groups only the renewals that pile up, because a group waits for the next turn, which user code may block. */
  renew(call: WorkflowCall, leaseMs: number): Promise<Rows> {
    this.#renewalCount += 1;
    const renewal =
      this.#renewalCount > MAX_SINGLE_RENEWALS
        ? this.run('renew', { ...call, maxGroupWaitMs: leaseMs * GROUP_WAIT_LEASE_RATIO })
        : this.runAlone('renew', call);
    return renewal.finally(() => (this.#renewalCount -= 1));
  }

  async #runBatch(
    operation: BatchableOperation,
    calls: readonly WorkflowCall[],
  ): Promise<readonly (Rows | undefined)[]> {
    const answer = this.#query(operation, calls, 'skip');
    const limitMs = calls[0]?.maxGroupWaitMs;
    if (limitMs !== undefined && !(await endsWithin(this.#database.clock, Promise.allSettled([answer]), limitMs))) {
      return [];
    }
    const byKey = new Map((await answer).map((row) => [row['key'], [row]]));
    const missing = SETTINGS_BY_OPERATION[operation].skipsLocked ? undefined : [];
    return calls.map(({ key }) => byKey.get(key) ?? missing);
  }

  async #query(operation: BatchableOperation, calls: readonly WorkflowCall[], locked: LockedRowPolicy): Promise<Rows> {
    const { doing } = SETTINGS_BY_OPERATION[operation];
    const values = [toJsonArray(calls)];
    const largeValue = calls[0]?.largeValue;
    let source: ValueSource = 'calls';
    if (largeValue !== undefined) {
      values.push(largeValue);
      this.#hasLz4 ??= await this.#findLz4(doing);
      source = this.#hasLz4 ? 'lz4Parameter' : 'parameter';
    }
    const text = this.#statements.sqlFor(operation, calls, locked, source);
    const lockNames = calls.filter(({ locksKey }) => locksKey === true).map(({ key }) => key);
    const notification = calls.length === 1 ? calls[0]?.notification : undefined;
    const followUp = this.#earlyLeasesOf(calls);
    if (lockNames.length === 0) {
      const { rows } = await (notification === undefined && followUp === undefined
        ? this.#database.preparedQuery(doing, text, values)
        : this.#database.queryWithRiders(doing, text, values, { notification, followUp }));
      return rows;
    }
    const lockTimeoutMs = locked === 'skip' ? GROUP_LOCK_TIMEOUT_MS : undefined;
    const settings = source === 'lz4Parameter' ? ['default_toast_compression = lz4'] : [];
    const statement = { text, values, lockNames, lockTimeoutMs, settings, isPrepared: true, notification, followUp };
    return (await this.#database.lockedQuery(doing, statement)).rows;
  }

  #earlyLeasesOf(calls: readonly WorkflowCall[]): Riders['followUp'] {
    const leases = calls.flatMap(({ earlyLease }) => earlyLease ?? []);
    if (leases.length === 0) return undefined;
    return {
      text: this.#statements.earlyLeaseSql,
      values: [toJsonArray(leases)],
      onRows(rows) {
        for (const row of rows) calls.find(({ key }) => key === row['key'])?.earlyLease?.onRow(row);
      },
    };
  }

  async #findLz4(doing: string): Promise<boolean> {
    try {
      return (await this.#database.query(doing, FIND_LZ4_SQL)).rows.length > 0;
    } catch (error) {
      // The role may lack the right to read the server's settings.
      if (error instanceof PulseworkError && error.code === 'STORE_NOT_WRITABLE') return false;
      throw error;
    }
  }
}

function toJsonArray(calls: readonly Pick<WorkflowCall, 'argumentsJson'>[]): string {
  return `[${calls.map(({ argumentsJson }) => argumentsJson).join()}]`;
}
