// A consumer's transactional acknowledgements. They cover only the given ids, because repeating an earlier
// acknowledgement from the same batch causes a conflict (T-10).
import { deferred } from '../../../core/base/waits.js';
import { catchIfPromise } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { AckSet } from '../../../core/client/ack-set.js';
import { BatchEntry } from './batch-acks.js';
import type { Connection } from '../network/connection.js';
import type { EntryAcks } from './entry-acks.js';
import type { PendingAcks } from './pending-acks.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { OpenTransaction } from '../../../transactions/open-transaction.js';

const INDIVIDUAL_ACK_TYPE = 0;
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

export interface TransactionalAcksDependencies {
  readonly consumerId: () => number;
  readonly spec: ConsumerSpec;
  readonly entryAcks: EntryAcks;
  readonly acks: PendingAcks;
}

export class TransactionalAcks {
  readonly #consumer: SettlingConsumer;
  readonly #deps: TransactionalAcksDependencies;
  /** Reject callbacks of the pending requests. */
  readonly #pendingRejecters = new Set<(error: Error) => void>();
  /** Committed acknowledgements whose repeat the broker has not confirmed yet. */
  readonly #idsToReacknowledge = new Set<() => Promise<void>>();
  #disconnectCount = 0;
  #openTransactionAcks = 0;

  constructor(consumer: SettlingConsumer, deps: TransactionalAcksDependencies) {
    this.#consumer = consumer;
    this.#deps = deps;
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
      ackType: INDIVIDUAL_ACK_TYPE,
      idData: () => this.#toAckIdData(ids),
      committed: (hasDisconnected) => (hasDisconnected ? this.#reacknowledge(ids) : this.#onCommitted(ids)),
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
        else this.#deps.entryAcks.acknowledgeThrough(id);
      },
    });
  }

  async #send(transaction: OpenTransaction, sending: () => void, request: AckRequest): Promise<void> {
    const { topic } = this.#consumer;
    this.#consumer.checkCanSettle();
    await transaction.addSubscription(topic, this.#deps.spec.subscription);
    transaction.checkAcceptsOperations();
    const connection = this.#consumer.checkCanSettle();
    const disconnects = this.#disconnectCount;
    this.#openTransactionAcks += 1;
    const committed = (): void => {
      this.#openTransactionAcks -= 1;
      request.committed(disconnects !== this.#disconnectCount);
    };
    // If the broker does not redeliver after an abort, the port requires the caller to request it (T-17).
    transaction.join({ committed, aborted: () => void (this.#openTransactionAcks -= 1) });
    const { mostBits: txnidMostBits, leastBits: txnidLeastBits } = transaction.id;
    const body = {
      consumerId: this.#deps.consumerId(),
      ackType: request.ackType,
      messageId: request.idData(),
      txnidLeastBits,
      txnidMostBits,
    };
    sending();
    await this.#rejectOnDisconnect(connection.requestAck(body, topic));
  }

  /** Call on disconnect, after which no responses arrive. */
  failAll(error: Error): void {
    this.#disconnectCount += 1;
    for (const fail of this.#pendingRejecters) fail(error);
  }

  /**
   * Acknowledges committed messages again, outside a transaction. If a topic moves during a commit, Pulsar can confirm the
   * commit but later abort its acknowledgement and redeliver the message. Call after each reconnect to retry the failed ones.
   */
  reacknowledgeCommitted(): void {
    for (const acknowledge of this.#idsToReacknowledge) this.#repeatUntilConfirmed(acknowledge);
  }

  #reacknowledge(ids: readonly MessageId[]): void {
    this.#repeatUntilConfirmed(() => this.#consumer.acknowledge(ids));
  }

  #repeatUntilConfirmed(acknowledge: () => Promise<void>): void {
    this.#idsToReacknowledge.add(acknowledge);
    catchIfPromise(acknowledge().then(() => this.#idsToReacknowledge.delete(acknowledge)));
  }

  async #rejectOnDisconnect(response: Promise<unknown>): Promise<void> {
    const { promise: detached, reject: fail } = deferred<never>();
    this.#pendingRejecters.add(fail);
    try {
      await Promise.race([response, detached]);
    } finally {
      this.#pendingRejecters.delete(fail);
    }
  }

  #toAckIdData(ids: readonly MessageId[]): readonly MessageIdData[] {
    const { chunkedAcks, batchAcks } = this.#deps.entryAcks;
    const data: MessageIdData[] = [];
    const parts = new Map<string, BatchEntry>();
    for (const id of ids) {
      const entries = chunkedAcks.get(id)?.entries;
      if (entries !== undefined || id.batchIndex < 0) {
        data.push(...(entries ?? [id]).map(({ ledgerId, entryId }) => ({ ledgerId, entryId })));
        continue;
      }
      const key = `${id.ledgerId}:${id.entryId}`;
      const part = parts.get(key) ?? new BatchEntry(id, new AckSet(batchAcks.batchSizeOf(id)));
      part.acknowledge(id.batchIndex);
      parts.set(key, part);
    }
    // A transactional acknowledgement needs the batch size even when it covers the whole batch.
    return [...data, ...[...parts.values()].map((part) => ({ ...part.idData(), batchSize: part.unackedIndexes.size }))];
  }

  #cumulativeId(id: MessageId): MessageIdData {
    if (id.batchIndex < 0) return { ledgerId: id.ledgerId, entryId: id.entryId };
    const part = new BatchEntry(id, new AckSet(this.#deps.entryAcks.batchAcks.batchSizeOf(id)));
    part.acknowledgeThrough(id.batchIndex);
    return part.idData();
  }

  /**
   * Records committed acknowledgements. A completed batch is also acknowledged as a whole entry, because the broker may
   * have lost its per-message state.
   */
  #onCommitted(ids: readonly MessageId[]): void {
    const { entryAcks, acks } = this.#deps;
    for (const id of ids) {
      const chunked = entryAcks.chunkedAcks.get(id);
      if (chunked !== undefined) entryAcks.onAcksConfirmed([chunked]);
      else if (id.batchIndex >= 0) {
        const item = entryAcks.acknowledge(id);
        if (item instanceof BatchEntry && item.unackedIndexes.isEmpty) acks.add(item).catch(() => undefined);
      }
    }
  }
}
