// Holds a transaction's first message to a partition until the coordinator has registered that partition. Later
// messages wait behind it, to keep their order and because deduplication drops lower sequence ids.
import { catchIfPromise } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { Fifo } from './fifo.js';
import { defensiveCopy, type PendingMessage } from './pending-message.js';

export interface TransactionalPublishQueueDependencies {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly publish: (message: PendingMessage) => Promise<MessageId>;
  /** Called for each message that is rejected instead of published. */
  readonly onRejected: (message: PendingMessage) => void;
}

interface QueuedPublish {
  readonly message: PendingMessage;
  readonly resolvePublish: (receipt: Promise<MessageId>) => void;
}

export class TransactionalPublishQueue {
  readonly #deps: TransactionalPublishQueueDependencies;
  readonly #queuedPublishes = new Fifo<QueuedPublish>();
  #drainPromise: Promise<void> = Promise.resolve();

  constructor(deps: TransactionalPublishQueueDependencies) {
    this.#deps = deps;
  }

  publishWhenReady(message: PendingMessage): Promise<MessageId> {
    if (this.#queuedPublishes.size === 0 && this.#canPublishNow(message)) return this.#deps.publish(message);
    const own = { ...message, message: defensiveCopy(message.message) };
    // Register concurrently. Sequential calls to a slow coordinator would make queued transactions time out.
    if (!this.#canPublishNow(message)) catchIfPromise(message.transaction?.addPartition(this.#deps.topic));
    const isFirst = this.#queuedPublishes.size === 0;
    const receipt = new Promise<MessageId>((settle) =>
      this.#queuedPublishes.push({ message: own, resolvePublish: settle }),
    );
    if (isFirst) this.#drainPromise = this.#publishQueued();
    return receipt;
  }

  /** Resolves once all held messages have been published or rejected. */
  whenEmpty(): Promise<void> {
    return this.#drainPromise;
  }

  async #publishQueued(): Promise<void> {
    for (let first = this.#queuedPublishes.peek(); first !== undefined; first = this.#queuedPublishes.peek()) {
      const { message, resolvePublish } = first;
      const failure = this.#canPublishNow(message) ? undefined : await this.#tryAddPartitionToTransaction(message);
      this.#queuedPublishes.shift();
      if (failure === undefined) resolvePublish(this.#deps.publish(message));
      else {
        this.#deps.onRejected(message);
        resolvePublish(Promise.reject(failure));
      }
    }
  }

  #canPublishNow({ transaction }: PendingMessage): boolean {
    return transaction === undefined || transaction.hasPartition(this.#deps.topic);
  }

  #tryAddPartitionToTransaction({ transaction }: PendingMessage): Promise<Error | undefined> | undefined {
    return transaction?.addPartition(this.#deps.topic).then(
      () => undefined,
      (error: unknown) => error as Error,
    );
  }
}
