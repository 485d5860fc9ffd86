// The `tx` of one attempt on the memory effect store. It follows the rules of the SQLite store: it cannot commit, a late
// write is stored only if the attempt has committed, and a kept `tx` throws in a later handler or step.
import { keptTxError } from '../../ports/effect-errors.js';
import { MemoryOutboxTransaction, type StoredOutboxRow } from './memory-outbox-store.js';

export interface MemoryViewDependencies {
  readonly begin: () => MemoryOutboxTransaction;
  /** Whether the current call comes from a handler or step that began after the run of `tx` had ended. */
  readonly isKeptByCaller: (tx: object) => boolean;
}

export class MemoryTransactionView extends MemoryOutboxTransaction {
  readonly #real: MemoryOutboxTransaction;
  readonly #deps: MemoryViewDependencies;
  #state: 'open' | 'committed' | 'rolled back' = 'open';

  constructor(deps: MemoryViewDependencies) {
    super(() => undefined);
    this.#deps = deps;
    this.#real = deps.begin();
  }

  override append(row: StoredOutboxRow): void {
    this.#write((transaction) => transaction.append(row));
  }

  override onCommit(effect: () => void): void {
    this.#write((transaction) => transaction.onCommit(effect));
  }

  /** Does nothing, because the worker commits. */
  override commit(): void {}

  override rollback(): void {
    this.#checkNotKept();
    this.rollBackAttempt();
  }

  /** @returns false if the attempt was rolled back */
  commitAttempt(): boolean {
    if (this.#state !== 'open') return false;
    this.#real.commit();
    this.#state = 'committed';
    return true;
  }

  rollBackAttempt(): void {
    if (this.#state === 'open') this.#state = 'rolled back';
  }

  #checkNotKept(): void {
    if (this.#state !== 'open' && this.#deps.isKeptByCaller(this)) throw keptTxError('memory');
  }

  #write(act: (transaction: MemoryOutboxTransaction) => void): void {
    this.#checkNotKept();
    if (this.#state === 'open') act(this.#real);
    if (this.#state !== 'committed') return;
    const late = this.#deps.begin();
    act(late);
    late.commit();
  }
}
