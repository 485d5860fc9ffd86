// Completes batches that several consumers acknowledged in parts. A broker with transactions but without batch index
// acknowledgement withholds the acknowledged messages, yet deletes the entry only when it is acknowledged as a whole.
// It withholds the messages of open transactions in the same way, and acknowledging those would lose them on an abort.
import type { Logger } from '../../../ports/logger.js';
import { isNotFound } from '../cluster/missing-topic.js';
import type { Connection } from '../network/connection.js';
import type { BatchEntry } from './batch-acks.js';

/** Pulsar creates this log before it accepts the first transactional acknowledgement of a subscription. */
const PENDING_ACK_SUFFIX = '__transaction_pending_ack';

export interface WithheldMessagesParts {
  readonly topic: string;
  readonly subscription: string;
  readonly connection: Connection;
  readonly logger: Logger | undefined;
  /** Whether the registration that received the batches can still acknowledge them. */
  readonly isCurrent: () => boolean;
  readonly acknowledge: (batch: BatchEntry) => void;
}

/** Serves one registration of a consumer. */
export class WithheldMessages {
  readonly #parts: WithheldMessagesParts;
  readonly #waiting: { readonly batch: BatchEntry; readonly delivered: readonly bigint[] }[] = [];
  #isChecking = false;
  #hasLogged = false;

  constructor(parts: WithheldMessagesParts) {
    this.#parts = parts;
  }

  /** Call when a batch arrives without some messages that this consumer has not acknowledged. */
  arrived(batch: BatchEntry): void {
    this.#waiting.push({ batch, delivered: batch.deliverable.words() });
    if (!this.#isChecking) void this.#check();
  }

  /** An answer covers only the batches that arrived before the question, because transactions may begin at any time. */
  async #check(): Promise<void> {
    this.#isChecking = true;
    while (this.#waiting.length > 0) {
      const waiting = this.#waiting.splice(0);
      const isSafe = await this.#neverHadTransactions();
      if (!this.#parts.isCurrent()) continue;
      if (isSafe) for (const { batch, delivered } of waiting) this.#countAsAcknowledged(batch, delivered);
      else this.#logOnce();
    }
    this.#isChecking = false;
  }

  #countAsAcknowledged(batch: BatchEntry, delivered: readonly bigint[]): void {
    batch.unacknowledged.intersect(delivered);
    if (batch.unacknowledged.isEmpty) this.#parts.acknowledge(batch);
  }

  async #neverHadTransactions(): Promise<boolean> {
    const { topic, subscription, connection } = this.#parts;
    // The name of the log may contain the subscription in URL encoding.
    const encoded = new URLSearchParams({ s: subscription }).toString().slice('s='.length);
    for (const name of new Set([subscription, encoded]))
      if (!(await isNotFound(connection, `${topic}-${name}${PENDING_ACK_SUFFIX}`))) return false;
    return true;
  }

  #logOnce(): void {
    if (this.#hasLogged) return;
    this.#hasLogged = true;
    const { topic, subscription, logger } = this.#parts;
    logger?.info(
      'part of a batch may be in an open transaction; if the batch stays in the backlog, enable batch index acknowledgement on the brokers',
      { topic, subscription },
    );
  }
}
