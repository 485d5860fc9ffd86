// A consumer's transactional acknowledgements. They cover only the given ids, because repeating an earlier
// acknowledgement from the same batch causes a conflict (T-10).
import { deferred } from '../../../core/base/waits.js';
import { containRejection } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { AckSet } from '../../../core/client/ack-set.js';
import { BatchEntry } from './batch-acks.js';
import type { Connection } from '../network/connection.js';
import type { EntryAcks } from './entry-acks.js';
import type { PendingAcks } from './pending-acks.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { OpenTransaction } from '../../../transactions/open-transaction.js';

const INDIVIDUAL = 0;
const CUMULATIVE = 1;

interface AckRequest {
  readonly ackType: number;
  /** Called at send time. */
  readonly idData: () => readonly MessageIdData[];
  /** @param hasDisconnected whether the consumer lost its connection while the transaction was open. */
  readonly committed: (hasDisconnected: boolean) => void;
}

/** The part of `TopicConsumer` that this class uses. */
export interface SettlingConsumer {
  readonly topic: string;
  /** @throws TransportError while nothing can be settled. */
  checkCanSettle(): Connection;
  acknowledge(ids: readonly MessageId[]): Promise<void>;
  acknowledgeCumulative(id: MessageId): Promise<void>;
}

export interface TransactionalAcksParts {
  readonly consumerId: () => number;
  readonly spec: ConsumerSpec;
  readonly entryAcks: EntryAcks;
  readonly acks: PendingAcks;
}

export class TransactionalAcks {
  readonly #consumer: SettlingConsumer;
  readonly #parts: TransactionalAcksParts;
  /** Reject callbacks of the pending requests. */
  readonly #waiting = new Set<(error: Error) => void>();
  /** Committed acknowledgements whose repeat the broker has not confirmed yet. */
  readonly #toRepeat = new Set<() => Promise<void>>();
  #disconnects = 0;
  #openTransactionAcks = 0;

  constructor(consumer: SettlingConsumer, parts: TransactionalAcksParts) {
    this.#consumer = consumer;
    this.#parts = parts;
  }

  /** Whether every acknowledgement's transaction is known to have ended. */
  get isIdle(): boolean {
    return this.#openTransactionAcks === 0;
  }

  /**
   * Resolves once the acknowledgements are part of the transaction.
   * @param sending called just before the request is sent.
   * @throws TransportError TRANSACTION_CONFLICT, TRANSACTION_ENDED, CONNECTION_LOST, ...
   */
  acknowledge(transaction: OpenTransaction, ids: readonly MessageId[], sending: () => void): Promise<void> {
    return this.#send(transaction, sending, {
      ackType: INDIVIDUAL,
      idData: () => this.#exactIds(ids),
      committed: (hasDisconnected) => (hasDisconnected ? this.#repeat(ids) : this.#committed(ids)),
    });
  }

  /** Like `acknowledge`, for all messages up to and including `id`. */
  acknowledgeCumulative(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void> {
    return this.#send(transaction, sending, {
      ackType: CUMULATIVE,
      idData: () => [this.#cumulativeId(id)],
      committed: (hasDisconnected) => {
        // Only this consumer may know that the rest of the batch is acknowledged.
        if (hasDisconnected || id.batchIndex >= 0)
          this.#repeatUntilConfirmed(() => this.#consumer.acknowledgeCumulative(id));
        else this.#parts.entryAcks.acknowledgeThrough(id);
      },
    });
  }

  async #send(transaction: OpenTransaction, sending: () => void, request: AckRequest): Promise<void> {
    const { topic } = this.#consumer;
    this.#consumer.checkCanSettle();
    await transaction.addSubscription(topic, this.#parts.spec.subscription);
    transaction.checkMayChange();
    const connection = this.#consumer.checkCanSettle();
    const disconnects = this.#disconnects;
    this.#openTransactionAcks += 1;
    const committed = (): void => {
      this.#openTransactionAcks -= 1;
      request.committed(disconnects !== this.#disconnects);
    };
    // If the broker does not redeliver after an abort, the port requires the caller to request it (T-17).
    transaction.join({ committed, aborted: () => void (this.#openTransactionAcks -= 1) });
    const { mostBits: txnidMostBits, leastBits: txnidLeastBits } = transaction.id;
    const body = {
      consumerId: this.#parts.consumerId(),
      ackType: request.ackType,
      messageId: request.idData(),
      txnidLeastBits,
      txnidMostBits,
    };
    sending();
    await this.#unlessDetached(connection.requestAck(body, topic));
  }

  /** Call on disconnect, after which no responses arrive. */
  failAll(error: Error): void {
    this.#disconnects += 1;
    for (const fail of this.#waiting) fail(error);
  }

  /**
   * Acknowledges committed messages again, outside a transaction. If a topic moves during a commit, Pulsar can confirm the
   * commit but later abort its acknowledgement and redeliver the message. Call after each reconnect to retry the failed ones.
   */
  repeatCommitted(): void {
    for (const acknowledge of this.#toRepeat) this.#repeatUntilConfirmed(acknowledge);
  }

  #repeat(ids: readonly MessageId[]): void {
    this.#repeatUntilConfirmed(() => this.#consumer.acknowledge(ids));
  }

  #repeatUntilConfirmed(acknowledge: () => Promise<void>): void {
    this.#toRepeat.add(acknowledge);
    containRejection(acknowledge().then(() => this.#toRepeat.delete(acknowledge)));
  }

  async #unlessDetached(response: Promise<unknown>): Promise<void> {
    const { promise: detached, reject: fail } = deferred<never>();
    this.#waiting.add(fail);
    try {
      await Promise.race([response, detached]);
    } finally {
      this.#waiting.delete(fail);
    }
  }

  #exactIds(ids: readonly MessageId[]): readonly MessageIdData[] {
    const { chunked, batches } = this.#parts.entryAcks;
    const data: MessageIdData[] = [];
    const parts = new Map<string, BatchEntry>();
    for (const id of ids) {
      const entries = chunked.get(id)?.entries;
      if (entries !== undefined || id.batchIndex < 0) {
        data.push(...(entries ?? [id]).map(({ ledgerId, entryId }) => ({ ledgerId, entryId })));
        continue;
      }
      const key = `${id.ledgerId}:${id.entryId}`;
      const part = parts.get(key) ?? new BatchEntry(id, new AckSet(batches.sizeOf(id)));
      part.acknowledge(id.batchIndex);
      parts.set(key, part);
    }
    // A transactional acknowledgement needs the batch size even when it covers the whole batch.
    return [...data, ...[...parts.values()].map((part) => ({ ...part.idData(), batchSize: part.unacknowledged.size }))];
  }

  #cumulativeId(id: MessageId): MessageIdData {
    if (id.batchIndex < 0) return { ledgerId: id.ledgerId, entryId: id.entryId };
    const part = new BatchEntry(id, new AckSet(this.#parts.entryAcks.batches.sizeOf(id)));
    part.acknowledgeThrough(id.batchIndex);
    return part.idData();
  }

  /**
   * Records committed acknowledgements. A completed batch is also acknowledged as a whole entry, because the broker may
   * have lost its per-message state.
   */
  #committed(ids: readonly MessageId[]): void {
    const { entryAcks, acks } = this.#parts;
    for (const id of ids) {
      const chunked = entryAcks.chunked.get(id);
      if (chunked !== undefined) entryAcks.confirmed([chunked]);
      else if (id.batchIndex >= 0) {
        const item = entryAcks.acknowledge(id);
        if (item instanceof BatchEntry && item.unacknowledged.isEmpty) acks.add(item).catch(() => undefined);
      }
    }
  }
}
