// Completes batches that several consumers acknowledged in parts. A broker with transactions but without batch index
// acknowledgement withholds the acknowledged messages, yet deletes the entry only when it is acknowledged as a whole.
// It withholds the messages of open transactions in the same way, and acknowledging those would lose them on an abort.
import type { Logger } from '../../../ports/logger.js';
import { isNotFound } from '../cluster/missing-topic.js';
import type { Connection } from '../network/connection.js';
import type { BatchEntry } from './batch-acks.js';

/** Pulsar creates this log before it accepts the first transactional acknowledgement of a subscription. */
const PENDING_ACK_SUFFIX = '__transaction_pending_ack';

export interface WithheldMessagesDependencies {
  readonly topic: string;
  readonly subscription: string;
  readonly connection: Connection;
  readonly logger: Logger | undefined;
  /** Whether the registration that received the batches can still acknowledge them. */
  readonly isRegistrationCurrent: () => boolean;
  readonly acknowledge: (batch: BatchEntry) => void;
}

/** Serves one registration of a consumer. */
export class WithheldMessages {
  readonly #deps: WithheldMessagesDependencies;
  readonly #uncheckedBatches: { readonly batch: BatchEntry; readonly delivered: readonly bigint[] }[] = [];
  #isChecking = false;
  #hasLogged = false;

  constructor(deps: WithheldMessagesDependencies) {
    this.#deps = deps;
  }

  /** Call when a batch arrives without some messages that this consumer has not acknowledged. */
  recordPartialBatch(batch: BatchEntry): void {
    this.#uncheckedBatches.push({ batch, delivered: batch.deliverableIndexes.words() });
    if (!this.#isChecking) void this.#checkBatches();
  }

  /** An answer covers only the batches that arrived before the question, because transactions may begin at any time. */
  async #checkBatches(): Promise<void> {
    this.#isChecking = true;
    while (this.#uncheckedBatches.length > 0) {
      const waiting = this.#uncheckedBatches.splice(0);
      const isSafe = await this.#neverHadTransactions();
      if (!this.#deps.isRegistrationCurrent()) continue;
      if (isSafe) for (const { batch, delivered } of waiting) this.#countAsAcknowledged(batch, delivered);
      else this.#logOnce();
    }
    this.#isChecking = false;
  }

  #countAsAcknowledged(batch: BatchEntry, delivered: readonly bigint[]): void {
    batch.unackedIndexes.intersect(delivered);
    if (batch.unackedIndexes.isEmpty) this.#deps.acknowledge(batch);
  }

  async #neverHadTransactions(): Promise<boolean> {
    const { topic, subscription, connection } = this.#deps;
    // The name of the log may contain the subscription in URL encoding.
    const encoded = new URLSearchParams({ s: subscription }).toString().slice('s='.length);
    for (const name of new Set([subscription, encoded]))
      if (!(await isNotFound(connection, `${topic}-${name}${PENDING_ACK_SUFFIX}`))) return false;
    return true;
  }

  #logOnce(): void {
    if (this.#hasLogged) return;
    this.#hasLogged = true;
    const { topic, subscription, logger } = this.#deps;
    logger?.info(
      'part of a batch may be in an open transaction; if the batch stays in the backlog, enable batch index acknowledgement on the brokers',
      { topic, subscription },
    );
  }
}
