// Wakes one worker with NOTIFY. A worker listens on a channel of its own, and holds an advisory lock for each of its
// workflow types. Senders find the workers by those locks, and check the lock again when they send.
import { hash, randomInt } from 'node:crypto';
import { seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { WakeUpChannel } from '../../../ports/workflow/wake-up-channel.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { MAX_PAYLOAD_BYTES, type ChannelSubscription, type NotificationListener } from './notification-listener.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import type { TrailingNotification } from '../database/prepared-statements.js';
import { UnconfirmedWakeUps } from './unconfirmed-wake-ups.js';

/** By default, the server's lock table has 64 places for each connection. Further types rely on the broker. */
const MAX_TYPES_PER_WORKER = 60;
const MAX_REMEMBERED_TYPES = 1_000;
const MAX_WORKER_LIST_AGE_MS = seconds(2);
/** A wake-up goes through the broker if its statement, or the one before it, takes longer. */
const MAX_STATEMENT_WAIT_MS = seconds(1);
const CHANNEL_PREFIX = 'pulsework_wake_';
const FIND_WORKERS_SQL = `SELECT objid::text AS worker FROM pg_catalog.pg_locks
  WHERE locktype = 'advisory' AND classid = $1::integer::oid AND objsubid = 2 AND mode = 'ExclusiveLock' AND granted
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()) ORDER BY objid`;
const WAKE_SQL = `SELECT payload, pg_notify('${CHANNEL_PREFIX}' || worker, payload)
  FROM json_to_recordset($1::json) AS calls (lock integer, worker integer, payload text)
  WHERE NOT pg_try_advisory_xact_lock_shared(lock, worker)`;

interface WorkerList {
  /** The first key of the locks for one workflow type. The second key is the worker. */
  readonly lock: number;
  workers: readonly number[];
  /** Infinity during a read. */
  nextReadMs: number;
}

/** A row of `WAKE_SQL`. */
interface WakeCall {
  readonly lock: number;
  readonly worker: number;
  readonly payload: string;
}

/** The wake-ups that share a statement. */
interface Batch {
  readonly callByPayload: Map<string, WakeCall>;
  /** The payloads whose workers still listen. */
  readonly sent: Promise<ReadonlySet<unknown>>;
}

export class WorkerWakeUps implements WakeUpChannel {
  readonly #database: PostgresDatabase;
  readonly #schema: string;
  readonly #listener: NotificationListener;
  readonly #turn: () => Promise<void>;
  readonly #listByName: Map<string, WorkerList> = new Map();
  /** Whether each expected start has told its worker. */
  readonly #expectedStartByPayload: Map<string, { hasToldWorker: boolean }> = new Map();
  #nextBatch: Batch | undefined;
  #isNotifying = false;
  #lastStatement: Promise<unknown> = Promise.resolve();
  /** Undefined while the store is closed. */
  #unconfirmed: UnconfirmedWakeUps | undefined;

  /** @param turn resolves in the next turn of the real event loop */
  constructor(database: PostgresDatabase, schema: string, listener: NotificationListener, turn: () => Promise<void>) {
    this.#database = database;
    this.#schema = schema;
    this.#listener = listener;
    this.#turn = turn;
  }

  open(): void {
    this.#unconfirmed = new UnconfirmedWakeUps(this.#database, this.#schema);
  }

  close(): void {
    this.#unconfirmed?.close();
    this.#unconfirmed = undefined;
  }

  async send(key: WorkflowKey, nowMs: number, fallBack: (isLate: boolean) => Promise<void>): Promise<void> {
    const unconfirmed = this.#unconfirmed;
    if (unconfirmed?.hasRoom === true && (await this.#tellWorker(key))) unconfirmed.add(key, nowMs, fallBack);
    else await fallBack(false);
  }

  expectStart(key: WorkflowKey): () => void {
    const payload = payloadOf(key);
    this.#expectedStartByPayload.set(payload, { hasToldWorker: false });
    return () => void this.#expectedStartByPayload.delete(payload);
  }

  /**
   * Offers an expected start its wake-up.
   * @param start returns whether it has created the workflow
   */
  async runStart(
    key: WorkflowKey,
    start: (notification: TrailingNotification | undefined) => Promise<boolean>,
  ): Promise<boolean> {
    const expected = this.#expectedStartByPayload.get(payloadOf(key));
    // A running statement may be blocked, and the next one takes all wake-ups that have piled up.
    const mayTell = expected !== undefined && !this.#isNotifying && this.#unconfirmed?.hasRoom === true;
    const call = mayTell ? this.#callFor(key) : undefined;
    if (expected === undefined || call === undefined) return start(undefined);
    let wasHeard = false;
    const values = [JSON.stringify([call])];
    const isNew = await start({ text: WAKE_SQL, values, onSent: (hasRows) => (wasHeard = hasRows) });
    // For an existing workflow, the caller may go on to store an event, which needs a wake-up of its own.
    expected.hasToldWorker = isNew && wasHeard;
    return isNew;
  }

  receive(names: readonly string[], listener: (key: WorkflowKey) => void): () => void {
    const worker = randomInt(2 ** 31);
    const locks = names.slice(0, MAX_TYPES_PER_WORKER).map((name) => this.#lockOf(name));
    const forEachLock = (call: string): string =>
      `SELECT ${call}(lock, ${worker}) FROM unnest('{${locks.join()}}'::integer[]) lock`;
    const subscription: ChannelSubscription = {
      channel: `${CHANNEL_PREFIX}${worker}`,
      lockSql: forEachLock('pg_advisory_lock'),
      unlockSql: forEachLock('pg_advisory_unlock'),
      onPayload: (payload) => {
        const [name, id] = payload as [string, unknown];
        if (names.includes(name) && typeof id === 'string') listener({ name, id });
      },
    };
    if (names.length > 0) this.#listener.add(subscription);
    return () => this.#listener.remove(subscription);
  }

  #callFor(key: WorkflowKey): WakeCall | undefined {
    const { lock, workers } = this.#workersOf(key.name);
    // The events of one workflow go to one worker, which may be running it or have it cached.
    const worker = workers[workers.length > 1 ? hashOf(key.id) % workers.length : 0];
    const payload = payloadOf(key);
    return worker === undefined || Buffer.byteLength(payload) > MAX_PAYLOAD_BYTES
      ? undefined
      : { lock, worker, payload };
  }

  async #tellWorker(key: WorkflowKey): Promise<boolean> {
    if (this.#expectedStartByPayload.get(payloadOf(key))?.hasToldWorker === true) return true;
    const call = this.#callFor(key);
    if (call === undefined) return false;
    const callByPayload = this.#nextBatch?.callByPayload ?? new Map<string, WakeCall>();
    this.#nextBatch ??= { callByPayload, sent: this.#notifyInTurn(callByPayload) };
    callByPayload.set(call.payload, call);
    return (await this.#nextBatch.sent).has(call.payload);
  }

  /** One statement runs at a time, because a slow commit in any database of the server blocks every NOTIFY. */
  async #notifyInTurn(callByPayload: Batch['callByPayload']): Batch['sent'] {
    const { clock } = this.#database;
    await this.#turn();
    const isFree = await endsWithin(clock, this.#lastStatement, MAX_STATEMENT_WAIT_MS);
    this.#nextBatch = undefined;
    if (!isFree) return new Set();
    const values = [JSON.stringify([...callByPayload.values()])];
    const statement = this.#database.preparedQuery('waking a worker', WAKE_SQL, values).catch(() => undefined);
    this.#isNotifying = true;
    this.#lastStatement = statement.then(() => (this.#isNotifying = false));
    const answer = (await endsWithin(clock, statement, MAX_STATEMENT_WAIT_MS)) ? await statement : undefined;
    return new Set(answer?.rows.map((row) => row['payload']));
  }

  /** Never waits for the list, so the first wake-up of a type goes through the broker. */
  #workersOf(name: string): WorkerList {
    if (this.#listByName.size > MAX_REMEMBERED_TYPES) this.#listByName.clear();
    const list = this.#listByName.getOrInsertComputed(name, () => ({
      lock: this.#lockOf(name),
      workers: [],
      nextReadMs: -Infinity,
    }));
    if (this.#database.clock.elapsedMs() >= list.nextReadMs) void this.#readWorkers(list);
    return list;
  }

  async #readWorkers(list: WorkerList): Promise<void> {
    list.nextReadMs = Infinity;
    const found = await this.#database
      .preparedQuery('finding workers', FIND_WORKERS_SQL, [list.lock])
      .catch(() => undefined);
    list.workers = found?.rows.map((row) => Number(row['worker'])) ?? [];
    list.nextReadMs = this.#database.clock.elapsedMs() + MAX_WORKER_LIST_AGE_MS;
  }

  #lockOf(name: string): number {
    return hashOf(`pulsework workers of ${this.#schema} ${name}`);
  }
}

function payloadOf({ name, id }: WorkflowKey): string {
  return JSON.stringify([name, id]);
}

/** Fits a PostgreSQL integer, and is not negative. */
function hashOf(text: string): number {
  return hash('sha256', text, 'buffer').readUInt32BE() >>> 1;
}
