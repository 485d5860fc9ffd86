// Lets a shutdown wait for the statements that a worker's handlers and steps have sent after their transactions ended.
import type { EffectTransaction } from '../../ports/effect-store.js';
import type { Logger } from '../../ports/logger.js';

export class TransactionMonitor {
  readonly #logger: Logger;
  readonly #lateStatements: Set<Promise<void>> = new Set();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Call before user code receives the transaction. */
  watch(transaction: EffectTransaction<object>): void {
    transaction.onLateStatement?.((ended) => {
      this.#lateStatements.add(ended);
      void ended.then(() => this.#lateStatements.delete(ended));
    });
  }

  /** Resolves once no late statement is waiting or running. */
  async whenIdle(): Promise<void> {
    while (this.#lateStatements.size > 0) await Promise.all(this.#lateStatements);
  }

  /** Call when a shutdown has stopped waiting. */
  warnOfRunningStatements(): void {
    const count = this.#lateStatements.size;
    if (count === 0) return;
    this.#logger.warn('late statements were still running when the runtime closed, and may be lost', { count });
  }
}
