// Completes batches that several consumers acknowledged in parts. A broker with transactions but without batch index
// acknowledgement withholds the acknowledged messages, yet deletes the entry only when it is acknowledged as a whole.
// It withholds the messages of open transactions in the same way, and acknowledging those would lose them on an abort.
import type { Logger } from '../../../../ports/logger.js';
import { brokerReportsTopicNotFound } from '../../cluster/missing-topic.js';
import type { Connection } from '../../network/connection.js';
import type { BatchAckState } from './batch-acks.js';

/** Pulsar creates this log before it accepts the first transactional acknowledgement of a subscription. */
const PENDING_ACK_TOPIC_SUFFIX = '__transaction_pending_ack';

export interface PartialBatchCompleterDependencies {
  readonly topic: string;
  readonly subscription: string;
  readonly connection: Connection;
  readonly logger: Logger | undefined;
  /** Whether the registration that received the batches can still acknowledge them. */
  readonly isStillSubscribed: () => boolean;
  readonly acknowledge: (batch: BatchAckState) => void;
}

/** Serves one registration of a consumer. */
export class PartialBatchCompleter {
  readonly #deps: PartialBatchCompleterDependencies;
  readonly #queuedPartialBatches: { readonly batch: BatchAckState; readonly delivered: readonly bigint[] }[] = [];
  #isCompletingBatches = false;
  #hasLoggedBatchIndexAckHint = false;

  constructor(deps: PartialBatchCompleterDependencies) {
    this.#deps = deps;
  }

  /** Call when a batch arrives without some messages that this consumer has not acknowledged. */
  recordPartialBatch(batch: BatchAckState): void {
    this.#queuedPartialBatches.push({ batch, delivered: batch.deliverableIndexes.words() });
    if (!this.#isCompletingBatches) void this.#completeQueuedBatches();
  }

  /** An answer covers only the batches that arrived before the question, because transactions may begin at any time. */
  async #completeQueuedBatches(): Promise<void> {
    this.#isCompletingBatches = true;
    while (this.#queuedPartialBatches.length > 0) {
      const waiting = this.#queuedPartialBatches.splice(0);
      const isSafe = await this.#neverHadTransactions();
      if (!this.#deps.isStillSubscribed()) continue;
      if (isSafe) for (const { batch, delivered } of waiting) this.#markUndeliveredAsAcked(batch, delivered);
      else this.#logBatchIndexAckHintOnce();
    }
    this.#isCompletingBatches = false;
  }

  #markUndeliveredAsAcked(batch: BatchAckState, delivered: readonly bigint[]): void {
    batch.unackedIndexes.intersect(delivered);
    if (batch.unackedIndexes.isEmpty) this.#deps.acknowledge(batch);
  }

  async #neverHadTransactions(): Promise<boolean> {
    const { topic, subscription, connection } = this.#deps;
    // The name of the log may contain the subscription in URL encoding.
    const encoded = new URLSearchParams({ s: subscription }).toString().slice('s='.length);
    for (const name of new Set([subscription, encoded])) {
      if (!(await brokerReportsTopicNotFound(connection, `${topic}-${name}${PENDING_ACK_TOPIC_SUFFIX}`))) return false;
    }
    return true;
  }

  #logBatchIndexAckHintOnce(): void {
    if (this.#hasLoggedBatchIndexAckHint) return;
    this.#hasLoggedBatchIndexAckHint = true;
    const { topic, subscription, logger } = this.#deps;
    logger?.info(
      'part of a batch may be in an open transaction; if the batch stays in the backlog, enable batch index acknowledgement on the brokers',
      { topic, subscription },
    );
  }
}
