// Notices that the broker has deleted messages that a connected reader had yet to receive. The broker moves such a reader
// past the deleted ledgers, and does not say so.
//
// The broker sends each entry at once while the reader has permits. A gap is therefore possible only from the time when
// the permits run out until the reader has read all that it has received. In that time, each change of ledger is checked.
import { catchIfPromise } from '../../../core/base/errors.js';
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import type { MessageId } from '../../../core/message/message-id.js';

export interface DeletedLedgersHost {
  hasPermits(topic: string): boolean;
  /** The ledger of the first stored entry at or after `id`, if one arrives. */
  fetchLedgerAt(id: MessageId): Promise<number | undefined>;
  fetchLastId(topic: string): Promise<MessageId | undefined>;
  onPossibleGap(topic: string): void;
}

interface Lag {
  /** The latest entry that has arrived. */
  readonly id: MessageId;
  /** The reader has read it, and has asked for more. */
  isRead: boolean;
}

export class DeletedLedgers {
  readonly #host: DeletedLedgersHost;
  readonly #lagByTopic: Map<string, Lag> = new Map();

  constructor(host: DeletedLedgersHost) {
    this.#host = host;
  }

  /** @param isNewConnection the reader has its own check for the first entry after a reconnect or a seek */
  onArrived(id: MessageId, isNewConnection: boolean): void {
    const lag = this.#lagByTopic.get(id.topic);
    if (lag?.isRead === false || !this.#host.hasPermits(id.topic)) {
      this.#lagByTopic.set(id.topic, { id, isRead: false });
    } else if (lag !== undefined) this.#lagByTopic.delete(id.topic);
    if (lag !== undefined && !isNewConnection && id.ledgerId > lag.id.ledgerId) {
      catchIfPromise(this.#checkLedgerOf(lag.id));
    }
  }

  /** Call some time after a read. If nothing has followed the entry, it was the last one, or the later ones are gone. */
  onRead(id: MessageId): void {
    const lag = this.#lagByTopic.get(id.topic);
    if (lag === undefined || lag.isRead || !samePosition(lag.id, id) || !this.#host.hasPermits(id.topic)) return;
    lag.isRead = true;
    catchIfPromise(this.#checkEnd(lag));
  }

  async #checkLedgerOf(id: MessageId): Promise<void> {
    const ledgerId = await this.#host.fetchLedgerAt(id);
    if (ledgerId !== undefined && ledgerId !== id.ledgerId) this.#host.onPossibleGap(id.topic);
  }

  async #checkEnd(lag: Lag): Promise<void> {
    const { id } = lag;
    const last = await this.#host.fetchLastId(id.topic);
    if (this.#lagByTopic.get(id.topic) !== lag || (last !== undefined && comparePositions(last, id) > 0)) return;
    this.#lagByTopic.delete(id.topic);
    if (last === undefined) this.#host.onPossibleGap(id.topic);
  }
}
