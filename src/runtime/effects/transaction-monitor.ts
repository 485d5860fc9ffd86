// Watches the database transactions of a worker's handlers and steps. Warns of the code that breaks their promise to write
// once, and lets a shutdown wait for late statements.
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import type { EffectTransaction } from '../../ports/effect-store.js';
import type { LogFields, Logger } from '../../ports/logger.js';

/** The names of steps can contain ids, so their number has no other limit. */
const MAX_WARNINGS = 1_000;

const NO_GUARD_WARNING =
  'postgresEffects has no "guardTransactions", so a statement that outlives its handler or step, for example in a failed Promise.all, can be written twice, be lost or join another transaction; set guardTransactions: true, or false to silence this warning';

/** Names a handler or a step in the log. */
export interface TransactionOwner {
  readonly store: string;
  readonly handler?: string;
  readonly workflow?: string;
  readonly step?: string;
}

export class TransactionMonitor {
  readonly #logger: Logger;
  readonly #loggedWarnings: Set<string> = new Set();
  readonly #lateStatements: Set<Promise<void>> = new Set();
  #hasWarnedOfNoGuard = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Call before user code receives the transaction. @param run identifies the message or the workflow run */
  watch(transaction: EffectTransaction<object>, owner: TransactionOwner, run: LogFields): void {
    if (transaction.guard === 'unset' && !this.#hasWarnedOfNoGuard) {
      this.#hasWarnedOfNoGuard = true;
      this.#logger.warn(NO_GUARD_WARNING, { store: owner.store });
    }
    transaction.onLateUse?.((ended) => {
      this.warnOnce(MISTAKE_WARNINGS.lateStatement, owner, run);
      if (ended === undefined) return;
      this.#lateStatements.add(ended);
      void ended.then(() => this.#lateStatements.delete(ended));
    });
  }

  /** Logs each message once for each handler or step. */
  warnOnce(message: string, owner: TransactionOwner, run: LogFields): void {
    const key = JSON.stringify([message, owner]);
    if (this.#loggedWarnings.has(key) || this.#loggedWarnings.size >= MAX_WARNINGS) return;
    this.#loggedWarnings.add(key);
    this.#logger.warn(message, { ...owner, ...run });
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
