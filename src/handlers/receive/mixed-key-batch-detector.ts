// Reports producer batches that mix keys, once per producer. The broker routes a whole entry by its first key (K-01),
// which breaks ordering for the other keys.
import type { ReceivedMessage } from '../../core/message/message.js';
import { sameEntry, type MessageId } from '../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import type { Logger } from '../../ports/logger.js';

/** Bounds memory, because a client may generate a new producer name for each connection. */
const MAX_REPORTED_PRODUCERS = 1_000;

export class MixedKeyBatchDetector {
  readonly #handlerName: string;
  readonly #logger: Logger;
  readonly #reportedProducers = new Set<string>();
  /** The latest entry and the first key received from it. */
  #lastEntry: { readonly id: MessageId; readonly key: string | undefined } | undefined;

  constructor(handlerName: string, logger: Logger) {
    this.#handlerName = handlerName;
    this.#logger = logger;
  }

  /** Messages of one entry arrive one after the other. */
  onMessage(message: ReceivedMessage): void {
    const { id } = message;
    if (id.batchSize <= 1) return;
    const key = effectiveOrderingKey(message);
    const last = this.#lastEntry;
    if (last === undefined || last.id.topic !== id.topic || !sameEntry(last.id, id)) this.#lastEntry = { id, key };
    else if (last.key !== key) this.#logOncePerProducer(message);
  }

  #logOncePerProducer({ id, producerName = 'unknown' }: ReceivedMessage): void {
    if (this.#reportedProducers.has(producerName) || this.#reportedProducers.size >= MAX_REPORTED_PRODUCERS) return;
    this.#reportedProducers.add(producerName);
    this.#logger.error(
      'a producer batch mixes keys, which breaks per-key ordering; use key-based batching or turn batching off',
      { handler: this.#handlerName, producer: producerName, topic: id.topic },
    );
  }
}
