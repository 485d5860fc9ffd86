// Aborts each client's transaction at its timeout, as Pulsar's classic coordinator does. The embedded coordinator only
// sweeps once a minute, which is enough where a client cannot die without its broker.
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import { transactionKey, type TransactionId } from '../../core/message/transaction-id.js';
import type { Timer } from '../../ports/clock.js';

export class TransactionTimeouts {
  readonly #broker: EmbeddedBroker;
  readonly #timerByTransaction = new Map<string, Timer>();
  #isClosed = false;

  constructor(broker: EmbeddedBroker) {
    this.#broker = broker;
  }

  start(id: TransactionId, timeoutMs: number): void {
    if (this.#isClosed) return;
    const timer = this.#broker.clock.setTimer(timeoutMs, () => {
      this.cancel(id);
      // A commit may have won. If the store failed, the next sweep aborts the transaction.
      this.#broker.transactions?.end(id, 'abort').catch(() => undefined);
    });
    this.#timerByTransaction.set(transactionKey(id), timer);
  }

  cancel(id: TransactionId): void {
    const key = transactionKey(id);
    this.#timerByTransaction.get(key)?.cancel();
    this.#timerByTransaction.delete(key);
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timerByTransaction.values()) timer.cancel();
    this.#timerByTransaction.clear();
  }
}
