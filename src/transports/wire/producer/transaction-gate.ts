// Holds a transaction's first message to a partition until the coordinator has registered that partition. Later
// messages wait behind it, to keep their order and because deduplication drops lower sequence ids.
import { containRejection } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { Fifo } from './fifo.js';
import { defensiveCopy, type PendingMessage } from './pending-message.js';

export interface TransactionGateParts {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly publish: (message: PendingMessage) => Promise<MessageId>;
  /** Called for each message that is rejected instead of published. */
  readonly onRejected: (message: PendingMessage) => void;
}

interface Held {
  readonly message: PendingMessage;
  readonly settle: (receipt: Promise<MessageId>) => void;
}

export class TransactionGate {
  readonly #parts: TransactionGateParts;
  readonly #held = new Fifo<Held>();
  #inFlight: Promise<void> = Promise.resolve();

  constructor(parts: TransactionGateParts) {
    this.#parts = parts;
  }

  enter(message: PendingMessage): Promise<MessageId> {
    if (this.#held.size === 0 && this.#mayPass(message)) return this.#parts.publish(message);
    const own = { ...message, message: defensiveCopy(message.message) };
    // Register concurrently. Sequential calls to a slow coordinator would make queued transactions time out.
    if (!this.#mayPass(message)) containRejection(message.transaction?.addPartition(this.#parts.topic));
    const isFirst = this.#held.size === 0;
    const receipt = new Promise<MessageId>((settle) => this.#held.push({ message: own, settle }));
    if (isFirst) this.#inFlight = this.#releaseHeld();
    return receipt;
  }

  /** Resolves once all held messages have been published or rejected. */
  empty(): Promise<void> {
    return this.#inFlight;
  }

  async #releaseHeld(): Promise<void> {
    for (let first = this.#held.peek(); first !== undefined; first = this.#held.peek()) {
      const { message, settle } = first;
      const failure = this.#mayPass(message) ? undefined : await this.#addPartitionError(message);
      this.#held.shift();
      if (failure === undefined) settle(this.#parts.publish(message));
      else {
        this.#parts.onRejected(message);
        settle(Promise.reject(failure));
      }
    }
  }

  #mayPass({ transaction }: PendingMessage): boolean {
    return transaction === undefined || transaction.hasPartition(this.#parts.topic);
  }

  #addPartitionError({ transaction }: PendingMessage): Promise<Error | undefined> | undefined {
    return transaction?.addPartition(this.#parts.topic).then(
      () => undefined,
      (error: unknown) => error as Error,
    );
  }
}
