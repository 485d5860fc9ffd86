// The `tx` of one attempt on the memory effect store. It follows the rules of the SQLite store: it cannot commit, a late
// write is stored only if the attempt has committed, and a kept `tx` writes for the running handler or step.
import { MemoryOutboxTransaction, type StoredOutboxRow } from './memory-outbox-store.js';

export interface MemoryViewDependencies {
  readonly begin: () => MemoryOutboxTransaction;
  /** The `tx` of the handler or step that makes the current call, while it is running. */
  readonly txOfRunningCaller: () => object | undefined;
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

  override get owner(): MemoryTransactionView {
    const running = this.#deps.txOfRunningCaller();
    return this.#state !== 'open' && running instanceof MemoryTransactionView ? running : this;
  }

  override append(row: StoredOutboxRow): void {
    this.owner.#write((transaction) => transaction.append(row));
  }

  override onCommit(effect: () => void): void {
    this.owner.#write((transaction) => transaction.onCommit(effect));
  }

  /** Does nothing, because the worker commits. */
  override commit(): void {}

  override rollback(): void {
    this.owner.rollBackAttempt();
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

  #write(act: (transaction: MemoryOutboxTransaction) => void): void {
    if (this.#state === 'open') act(this.#real);
    if (this.#state !== 'committed') return;
    const late = this.#deps.begin();
    act(late);
    late.commit();
  }
}
