// The `tx` of one attempt of a handler or step. User code can outlive its call, as the other branches of a failed
// `Promise.all` do, and can keep `tx` or its statements for later messages.
//
// Once the attempt's transaction has ended, a statement belongs to the running handler or step that sends it. Any other
// statement is late, and is stored only if the attempt has committed.
//
// A kept statement that runs outside every handler may do the work of the open attempt, as in a shared timer. It
// therefore shares the fate of that attempt, like a statement on the database itself.
import { toError } from '../../../core/base/errors.js';
import { keptTxError } from '../../../ports/effect-errors.js';
import type { Logger } from '../../../ports/logger.js';
import { isInTransaction, type SqliteDatabase } from '../database/sqlite-driver.js';
import { createDatabaseView, type SqlCall, type ViewOwner } from './database-view.js';
import { SharedTransaction } from './shared-transaction.js';

export interface TransactionViewDependencies {
  readonly storeName: string;
  readonly logger: Logger;
  /** The `tx` of the handler or step that makes the current call, while it is running. */
  readonly txOfRunningCaller: () => object | undefined;
  /** Whether a handler or step has caused the current call, even if it has ended since. */
  readonly isCallerFromTransaction: () => boolean;
}

const viewByTx: WeakMap<object, TransactionView> = new WeakMap();

export class TransactionView implements ViewOwner {
  readonly tx: SqliteDatabase;
  readonly transaction: SharedTransaction;
  readonly #database: SqliteDatabase;
  readonly #deps: TransactionViewDependencies;
  #hasWarnedOfKeptStatement = false;

  /** Call directly after BEGIN. @param wasCommitted as in `SharedTransactionOptions` */
  constructor(database: SqliteDatabase, wasCommitted: () => boolean, deps: TransactionViewDependencies) {
    this.#database = database;
    this.#deps = deps;
    this.tx = createDatabaseView(database, this);
    this.transaction = new SharedTransaction(database, { tx: this.tx, wasCommitted });
    viewByTx.set(this.tx, this);
  }

  static isView(tx: SqliteDatabase): boolean {
    return viewByTx.has(tx);
  }

  /** The `tx` of the attempt that a statement on this database or view would belong to. */
  static ownerOf(databaseOrTx: SqliteDatabase): SqliteDatabase | undefined {
    const view = viewByTx.get(databaseOrTx);
    return view === undefined ? SharedTransaction.openOn(databaseOrTx)?.tx : view.#owner().tx;
  }

  get isOpen(): boolean {
    return this.transaction.state === 'open';
  }

  send(call: SqlCall): unknown {
    return this.#owner().#sendOwn(call);
  }

  #owner(): TransactionView {
    if (this.isOpen) return this;
    const running = viewByTx.get(this.#deps.txOfRunningCaller() ?? this.tx);
    return running !== undefined && running.#database === this.#database ? running : this;
  }

  #sendOwn(call: SqlCall): unknown {
    switch (this.transaction.state) {
      case 'open':
        return this.transaction.run(call, this);
      case 'committed':
        if (this.#deps.txOfRunningCaller() !== undefined) return this.#sendOnConnection(call);
        return isKeptWrite(call) && !this.#deps.isCallerFromTransaction() ? this.#sendKept(call) : this.#sendLate(call);
      case 'rolled back':
        // A handler with another database would commit without this write.
        if ((this.#deps.txOfRunningCaller() ?? this.tx) !== this.tx) throw keptTxError(this.#deps.storeName);
        // A route or a shared timer that has kept a statement would lose all its writes.
        if (!call.isReadOnly && !this.#deps.isCallerFromTransaction()) throw keptTxError(this.#deps.storeName);
        if (isKeptWrite(call) && this.#openAttempt !== undefined) this.#warnOfKeptStatement();
        return this.#discard(call);
    }
  }

  /** Like a call on the database itself, except that it cannot end the transaction of an attempt. */
  #sendOnConnection(call: SqlCall): unknown {
    const host = SharedTransaction.openOn(this.#database);
    return host === undefined || call.control === 'begin' ? call.run() : host.run(call, this);
  }

  get #openAttempt(): SharedTransaction | undefined {
    const host = SharedTransaction.openOn(this.#database);
    return host?.tx === undefined ? undefined : host;
  }

  #sendKept(call: SqlCall): unknown {
    const attempt = this.#openAttempt;
    // The statements of a late transaction stay together.
    if (attempt === undefined || attempt.hasOpenJoinedOf(this)) return this.#sendLate(call);
    const result = attempt.run({ ...call, run: () => call.runToEnd() }, this);
    attempt.addGuest({ sender: this, isBegin: false, sendAgain: () => this.#warnOfKeptStatement() });
    return result;
  }

  #warnOfKeptStatement(): void {
    if (this.#hasWarnedOfKeptStatement) return;
    this.#hasWarnedOfKeptStatement = true;
    this.#deps.logger.warn(
      "a write through a statement of an earlier tx was not stored; if it belongs to another message, prepare it on that message's tx",
      { store: this.#deps.storeName },
    );
  }

  #sendLate(call: SqlCall): unknown {
    const host = SharedTransaction.openOn(this.#database) ?? this.#beginLateTransaction(call);
    const isEnd = call.control === 'commit' || call.control === 'rollback';
    if (isEnd && host?.hasOpenJoinedOf(this) !== true) return call.skip();
    if (host === undefined) return call.runToEnd();
    const result = host.run({ ...call, run: () => call.runToEnd() }, this);
    if (!call.isReadOnly && call.control !== 'rollback') {
      host.addGuest({ sender: this, isBegin: call.control === 'begin', sendAgain: () => this.#sendAgain(call) });
    }
    if (isEnd && host.tx === undefined && !host.hasOpenJoined) this.#endLateTransaction(host);
    return result;
  }

  #sendAgain(call: SqlCall): void {
    try {
      this.#sendLate(call);
    } catch (error) {
      const fields = { store: this.#deps.storeName, error: toError(error) };
      this.#deps.logger.error('a statement that outlived its handler or step was lost; await every statement', fields);
    }
  }

  #beginLateTransaction(call: SqlCall): SharedTransaction | undefined {
    if (call.control !== 'begin') return undefined;
    call.run();
    return new SharedTransaction(this.#database, { wasCommitted: () => false });
  }

  #endLateTransaction(transaction: SharedTransaction): void {
    try {
      if (transaction.mayCommit) transaction.commit();
    } catch (error) {
      transaction.forgetJoinedOf(this);
      throw error;
    } finally {
      transaction.rollback();
    }
  }

  /** Gives the caller a result where it can, because an error in code that nobody awaits would end the process. */
  #discard(call: SqlCall): unknown {
    if (call.control !== undefined || call.returns === 'nothing') return call.skip();
    if (call.isReadOnly) return call.runToEnd();
    try {
      return this.#runAndUndo(call);
    } catch (error) {
      // The write may conflict with the row that a later attempt has stored.
      if (call.returns === 'changes') return call.skip();
      throw error;
    }
  }

  #runAndUndo(call: SqlCall): unknown {
    const database = this.#database;
    const host = SharedTransaction.openOn(database);
    const undo = isInTransaction(database) ? 'ROLLBACK TO pulsework_late; RELEASE pulsework_late' : 'ROLLBACK';
    database.exec('SAVEPOINT pulsework_late');
    try {
      return call.runToEnd();
    } finally {
      if (isInTransaction(database)) database.exec(undo);
      else host?.noticeEnd();
    }
  }
}

function isKeptWrite({ isPreparedInTransaction, isReadOnly, control }: SqlCall): boolean {
  return isPreparedInTransaction === true && !isReadOnly && control === undefined;
}
