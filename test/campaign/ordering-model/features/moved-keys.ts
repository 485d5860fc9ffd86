// Finds the one case in which Key_Shared cannot keep a key in order without a crash. A transactional acknowledgement releases
// the key at once, so another worker can receive its later messages before an abort returns the earlier one.
import { compareMessageIds } from '../../../../src/core/message/message-id.js';
import type { ReceivedMessage } from '../../../../src/core/message/message.js';
import type { MessageId } from '../../../../src/index.js';
import type { Transaction } from '../../../../src/ports/transaction.js';

export class MovedKeys {
  readonly #receipts: { worker: object; message: ReceivedMessage }[] = [];
  #holds: { worker: object; id: MessageId; transaction: Transaction; firstReceipt: number }[] = [];

  get receiptCount(): number {
    return this.#receipts.length;
  }

  onReceived(worker: object, message: ReceivedMessage): void {
    this.#receipts.push({ worker, message });
  }

  onHeld(worker: object, ids: readonly MessageId[], transaction: Transaction, firstReceipt: number): void {
    for (const id of ids) this.#holds.push({ worker, id, transaction, firstReceipt });
  }

  onCommitted(transaction: Transaction): void {
    this.#holds = this.#holds.filter((hold) => hold.transaction !== transaction);
  }

  /** The keys of which another worker received a later message between an aborted acknowledgement and its redelivery. */
  get duringAnAbort(): ReceivedMessage['key'][] {
    return this.#holds.flatMap(({ worker, id, firstReceipt }) => {
      const { key } = this.#receipts.find(({ message }) => compareMessageIds(message.id, id) === 0)!.message;
      for (const receipt of this.#receipts.slice(firstReceipt)) {
        const order = compareMessageIds(receipt.message.id, id);
        if (order === 0) break;
        if (order > 0 && receipt.message.key === key && receipt.worker !== worker) return [key];
      }
      return [];
    });
  }
}
