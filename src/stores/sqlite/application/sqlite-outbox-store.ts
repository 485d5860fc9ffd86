// An OutboxStore in the user's SQLite database, shared by processes on one host. The relay leader holds a lease and
// checks it in every transaction. A dead process's lease is ignored.
import { PulseworkError } from '../../../core/base/errors.js';
import type { OutboxRecord } from '../../../core/formats/outbox-record.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import { noOpenTransactionError } from '../../../ports/outbox-errors.js';
import type { ClaimedRow, OutboxLead, OutboxStore, OutboxSummary, RefusedRow } from '../../../ports/outbox-store.js';
import type { ProcessTable } from '../../../ports/process-table.js';
import { isInTransaction, toSqliteConnection, type SqliteDatabase } from '../database/sqlite-driver.js';
import { SqliteFile, type SqliteFileOptions } from '../database/sqlite-file.js';
import { SqliteOutboxStatements, type RelayLeaderLease } from './sqlite-outbox-statements.js';
import { TransactionView } from './transaction-view.js';

/** Ten times the relay's polling interval, to tolerate short pauses. */
const LEADER_LEASE_MS = 10_000;
/** Renew only when less than this remains, so that most calls need no write. */
const LEASE_RENEWAL_THRESHOLD_MS = 7_000;

/** Leader tokens held by this process. The stored PID is not enough, because PIDs are reused. */
const localLeaderTokens = new Set<string>();

export interface SqliteOutboxSettings extends SqliteFileOptions {
  readonly processes: ProcessTable;
}

export class SqliteOutboxStore implements OutboxStore<SqliteDatabase> {
  readonly name: string;
  readonly #settings: SqliteOutboxSettings;
  readonly #file: SqliteFile;
  readonly #statementsByDatabase = new WeakMap<SqliteDatabase, SqliteOutboxStatements>();
  #cachedStatements: SqliteOutboxStatements | undefined;
  #leader: SqliteOutboxLeader | undefined;
  #isLeaderWakeUpScheduled = false;

  constructor(settings: SqliteOutboxSettings) {
    this.name = settings.storeName;
    this.#settings = settings;
    this.#file = new SqliteFile(settings);
  }

  async open(): Promise<void> {
    const connection = await this.#file.open();
    this.#cachedStatements ??= new SqliteOutboxStatements(connection);
  }

  append(tx: SqliteDatabase, records: readonly OutboxRecord[]): void {
    // The view of an effect store discards a late message, or stores it if its attempt has committed.
    if (!TransactionView.isView(tx) && !isInTransaction(tx)) throw noOpenTransactionError();
    let statements = this.#statementsByDatabase.get(tx);
    if (statements === undefined) {
      statements = new SqliteOutboxStatements(toSqliteConnection(tx));
      this.#statementsByDatabase.set(tx, statements);
    }
    this.#file.checkFileNotMoved();
    statements.append(records);
    this.#scheduleLeaderWakeUp();
  }

  async lead(): Promise<OutboxLead | undefined> {
    const { host, processId } = this.#settings.processes;
    // Another process is usually the leader, so check before taking the write lock.
    if (await this.#read((statements) => this.#isActiveLeader(statements.readLeaderLease()))) return undefined;
    const given = await this.#write((statements) => {
      const leader = statements.readLeaderLease();
      if (this.#isActiveLeader(leader)) return undefined;
      return { outboxId: leader.outboxId, token: statements.acquireLeadership(host, processId, LEADER_LEASE_MS) };
    });
    if (given === undefined) return undefined;
    const { outboxId, token } = given;
    localLeaderTokens.add(token);
    const write = <T>(act: (statements: SqliteOutboxStatements) => T): Promise<T> => this.#write(act);
    const read = <T>(act: (statements: SqliteOutboxStatements) => T): Promise<T> => this.#read(act);
    this.#leader = new SqliteOutboxLeader(outboxId, token, { storeName: this.name, write, read });
    return this.#leader;
  }

  summary(): Promise<OutboxSummary> {
    return this.#read((statements) => statements.readSummary());
  }

  refused(limit: number): Promise<readonly RefusedRow[]> {
    return this.#read((statements) => statements.listRejected(limit));
  }

  async release(id: number): Promise<boolean> {
    const released = await this.#write((statements) => statements.requeueRejected(id));
    this.#leader?.notifyNewRows();
    return released;
  }

  async skip(id: number): Promise<boolean> {
    const skipped = await this.#write((statements) => statements.deleteRejected(id));
    this.#leader?.notifyNewRows();
    return skipped;
  }

  #isActiveLeader({ leaderToken, host, processId, leaseRemainingMs }: RelayLeaderLease): boolean {
    if (leaderToken === undefined || leaseRemainingMs <= 0) return false;
    const { processes } = this.#settings;
    if (host !== processes.host) return true;
    return processId === processes.processId ? localLeaderTokens.has(leaderToken) : processes.isAlive(processId);
  }

  /** Wakes the relay next turn, when most user transactions have ended. Polling finds the rest. */
  #scheduleLeaderWakeUp(): void {
    if (this.#isLeaderWakeUpScheduled) return;
    this.#isLeaderWakeUpScheduled = true;
    this.#settings.clock.nextTurn(() => {
      this.#isLeaderWakeUpScheduled = false;
      this.#leader?.notifyNewRows();
    });
  }

  #write<T>(act: (statements: SqliteOutboxStatements) => T): Promise<T> {
    return this.#file.write(() => act(this.#cachedStatements as SqliteOutboxStatements));
  }

  #read<T>(act: (statements: SqliteOutboxStatements) => T): Promise<T> {
    return this.#file.read(() => act(this.#cachedStatements as SqliteOutboxStatements));
  }
}

interface LeaderDependencies {
  readonly storeName: string;
  readonly write: <T>(act: (statements: SqliteOutboxStatements) => T) => Promise<T>;
  readonly read: <T>(act: (statements: SqliteOutboxStatements) => T) => Promise<T>;
}

class SqliteOutboxLeader implements OutboxLead {
  readonly outboxId: string;
  readonly #leaderToken: string;
  readonly #deps: LeaderDependencies;
  #onNewRows: () => void = () => undefined;

  constructor(outboxId: string, leaderToken: string, deps: LeaderDependencies) {
    this.outboxId = outboxId;
    this.#leaderToken = leaderToken;
    this.#deps = deps;
  }

  notifyNewRows(): void {
    this.#onNewRows();
  }

  claimed(): Promise<readonly ClaimedRow[]> {
    return this.#writeAsLeader((statements) => statements.listClaimed());
  }

  async claim(options: Parameters<OutboxLead['claim']>[0]): Promise<readonly ClaimedRow[]> {
    const mayHaveSome = await this.#deps.read((statements) => {
      this.#requireLeaseRemainingMs(statements);
      return statements.hasUnclaimedRows();
    });
    return mayHaveSome ? this.#writeAsLeader((statements) => statements.claim(options)) : [];
  }

  delete(ids: readonly number[]): Promise<void> {
    return this.#writeAsLeader((statements) => statements.delete(ids));
  }

  refuse(id: number, { reason }: { readonly reason: string }): Promise<void> {
    return this.#writeAsLeader((statements) => statements.markRejected(id, toStorableText(reason)));
  }

  async summary(): Promise<OutboxSummary> {
    const { summary, remainingMs } = await this.#deps.read((statements) => ({
      summary: statements.readSummary(),
      remainingMs: this.#requireLeaseRemainingMs(statements),
    }));
    if (remainingMs < LEASE_RENEWAL_THRESHOLD_MS) await this.#writeAsLeader(() => undefined);
    return summary;
  }

  onNews(report: () => void): void {
    this.#onNewRows = report;
  }

  async end(): Promise<void> {
    this.#onNewRows = () => undefined;
    localLeaderTokens.delete(this.#leaderToken);
    // If this write fails, the lease expires by itself.
    await this.#deps.write((statements) => statements.releaseLeadership(this.#leaderToken)).catch(() => undefined);
  }

  #writeAsLeader<T>(act: (statements: SqliteOutboxStatements) => T): Promise<T> {
    return this.#deps.write((statements) => {
      if (this.#requireLeaseRemainingMs(statements) < LEASE_RENEWAL_THRESHOLD_MS) {
        statements.renewLeaderLease(LEADER_LEASE_MS);
      }
      return act(statements);
    });
  }

  /** Verifies leadership. An expired lease is valid until another process takes it. @returns the milliseconds left */
  #requireLeaseRemainingMs(statements: SqliteOutboxStatements): number {
    const { leaderToken, leaseRemainingMs } = statements.readLeaderLease();
    if (leaderToken === this.#leaderToken) return leaseRemainingMs;
    throw new PulseworkError(
      'OUTBOX_LEAD_LOST',
      `outbox "${this.#deps.storeName}": another process has taken over as relay leader`,
    );
  }
}
