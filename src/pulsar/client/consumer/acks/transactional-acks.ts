// A consumer's transactional acknowledgements. They cover only the given ids, because repeating an earlier
// acknowledgement from the same batch causes a conflict (T-10).
import { TransportError, catchIfPromise, toError } from '../../../../core/base/errors.js';
import type { MessageId } from '../../../../core/message/message-id.js';
import { AckSet } from '../../../../core/client/ack-set.js';
import { PartialConflictError, entryKey } from '../../../../core/client/partial-conflict.js';
import { BatchAckState } from './batch-acks.js';
import type { Connection } from '../../network/connection.js';
import type { EntryAcks } from './entry-acks.js';
import { ACK_TYPE_NUMBERS, type PendingAcks } from './pending-acks.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';
import type { OpenTransaction } from '../../../shared/transactions/open-transaction.js';

interface AckRequest {
  readonly ackType: number;
  /** Called at send time. */
  readonly buildMessageIds: () => readonly MessageIdData[];
  /** @param hasDisconnected whether the consumer lost its connection while the transaction was open. */
  readonly onCommitted: (hasDisconnected: boolean) => void;
}

/** The part of `TopicConsumer` that this class uses. */
export interface AcknowledgingConsumer {
  readonly topic: string;
  /** @throws TransportError while nothing can be settled. */
  checkCanSettle(): { readonly connection: Connection; readonly consumerId: number };
  acknowledge(ids: readonly MessageId[]): Promise<void>;
  acknowledgeCumulative(id: MessageId): Promise<void>;
}

export interface TransactionalAcksDependencies {
  readonly subscription: string;
  readonly entryAcks: EntryAcks;
  readonly acks: PendingAcks;
}

export class TransactionalAcks {
  readonly #consumer: AcknowledgingConsumer;
  readonly #deps: TransactionalAcksDependencies;
  /** Reject callbacks of the pending requests. */
  readonly #pendingRejecters = new Set<(error: Error) => void>();
  /** Committed acknowledgements whose repeat the broker has not confirmed yet. */
  readonly #pendingReackCallbacks = new Set<() => Promise<void>>();
  #disconnectCount = 0;
  #openTransactionAckCount = 0;

  constructor(consumer: AcknowledgingConsumer, deps: TransactionalAcksDependencies) {
    this.#consumer = consumer;
    this.#deps = deps;
  }

  /** Whether every acknowledgement's transaction is known to have ended. */
  get isIdle(): boolean {
    return this.#openTransactionAckCount === 0;
  }

  /**
   * Resolves once the acknowledgements are part of the transaction.
   * @param sending called just before the request is sent.
   * @throws TransportError TRANSACTION_CONFLICT, TRANSACTION_ENDED, CONNECTION_LOST, ...
   */
  acknowledge(transaction: OpenTransaction, ids: readonly MessageId[], sending: () => void): Promise<void> {
    return this.#send(transaction, sending, {
      ackType: ACK_TYPE_NUMBERS.individual,
      buildMessageIds: () => this.#toAckIdData(ids),
      onCommitted: (hasDisconnected) => (hasDisconnected ? this.#reacknowledge(ids) : this.#onCommitted(ids)),
    });
  }

  /** Like `acknowledge`, for all messages up to and including `id`. */
  acknowledgeCumulative(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void> {
    return this.#send(transaction, sending, {
      ackType: ACK_TYPE_NUMBERS.cumulative,
      buildMessageIds: () => [this.#toCumulativeAckIdData(id)],
      onCommitted: (hasDisconnected) => {
        // Only this consumer may know that the rest of the batch is acknowledged.
        if (hasDisconnected || id.batchIndex >= 0) {
          this.#repeatUntilConfirmed(() => this.#consumer.acknowledgeCumulative(id));
        } else this.#deps.entryAcks.acknowledgeThrough(id);
      },
    });
  }

  async #send(transaction: OpenTransaction, sending: () => void, request: AckRequest): Promise<void> {
    const { topic } = this.#consumer;
    this.#consumer.checkCanSettle();
    await transaction.addSubscription(topic, this.#deps.subscription);
    transaction.checkAcceptsOperations();
    const { connection, consumerId } = this.#consumer.checkCanSettle();
    const disconnects = this.#disconnectCount;
    this.#openTransactionAckCount += 1;
    const committed = (): void => {
      this.#openTransactionAckCount -= 1;
      request.onCommitted(disconnects !== this.#disconnectCount);
    };
    // If the broker does not redeliver after an abort, the port requires the caller to request it (T-17).
    transaction.addOutcomeListener({
      onCommitted: committed,
      onAborted: () => void (this.#openTransactionAckCount -= 1),
    });
    const { mostBits: txnidMostBits, leastBits: txnidLeastBits } = transaction.id;
    const { ackType } = request;
    const entries = request.buildMessageIds();
    sending();
    await this.#rejectOnDisconnect(
      requestForEachEntry(entries, (entry) =>
        connection.requestAck({ consumerId, ackType, messageId: [entry], txnidLeastBits, txnidMostBits }, topic),
      ),
    );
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
    for (const acknowledge of this.#pendingReackCallbacks) this.#repeatUntilConfirmed(acknowledge);
  }

  #reacknowledge(ids: readonly MessageId[]): void {
    this.#repeatUntilConfirmed(() => this.#consumer.acknowledge(ids));
  }

  #repeatUntilConfirmed(acknowledge: () => Promise<void>): void {
    this.#pendingReackCallbacks.add(acknowledge);
    catchIfPromise(acknowledge().then(() => this.#pendingReackCallbacks.delete(acknowledge)));
  }

  async #rejectOnDisconnect(response: Promise<unknown>): Promise<void> {
    const { promise: detached, reject: fail } = Promise.withResolvers<never>();
    this.#pendingRejecters.add(fail);
    try {
      await Promise.race([response, detached]);
    } finally {
      this.#pendingRejecters.delete(fail);
    }
  }

  #toAckIdData(ids: readonly MessageId[]): readonly MessageIdData[] {
    const { chunkedAcks, batchAcks } = this.#deps.entryAcks;
    // An entry that is named twice would conflict with itself.
    const wholeEntries = new Map<string, MessageIdData>();
    const parts = new Map<string, BatchAckState>();
    for (const id of ids) {
      const entries = chunkedAcks.get(id)?.entries;
      if (entries !== undefined || id.batchIndex < 0) {
        for (const { ledgerId, entryId } of entries ?? [id]) {
          wholeEntries.set(entryKey({ ledgerId, entryId }), { ledgerId, entryId });
        }
        continue;
      }
      const key = entryKey(id);
      const part = parts.get(key) ?? new BatchAckState(id, new AckSet(batchAcks.batchSizeOf(id)));
      part.acknowledge(id.batchIndex);
      parts.set(key, part);
    }
    // A transactional acknowledgement needs the batch size even when it covers the whole batch.
    return [
      ...wholeEntries.values(),
      ...[...parts.values()].map((part) => ({ ...part.toMessageIdData(), batchSize: part.unackedIndexes.size })),
    ];
  }

  #toCumulativeAckIdData(id: MessageId): MessageIdData {
    if (id.batchIndex < 0) return { ledgerId: id.ledgerId, entryId: id.entryId };
    const part = new BatchAckState(id, new AckSet(this.#deps.entryAcks.batchAcks.batchSizeOf(id)));
    part.acknowledgeThrough(id.batchIndex);
    return part.toMessageIdData();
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
        if (item instanceof BatchAckState && item.unackedIndexes.isEmpty) acks.add(item).catch(() => undefined);
      }
    }
  }
}

/**
 * Pulsar stores one record for each command. When it reloads a topic, it drops a whole record if the cursor holds one of
 * the record's entries. The other entries would then be delivered again, although their transaction commits.
 */
async function requestForEachEntry(
  entries: readonly MessageIdData[],
  request: (entry: MessageIdData) => Promise<unknown>,
): Promise<void> {
  const failures: { readonly entry: MessageIdData; readonly error: Error }[] = [];
  // The transaction must not end while a request is pending, so a failure waits for the other responses.
  await Promise.all(
    entries.map((entry) => request(entry).catch((error: unknown) => failures.push({ entry, error: toError(error) }))),
  );
  const failure = failures.find(({ error }) => !isConflict(error)) ?? failures[0];
  if (failure === undefined) return;
  if (!isConflict(failure.error)) throw failure.error;
  const rejected = failures.map(({ entry }) => entry);
  throw rejected.length === entries.length ? failure.error : new PartialConflictError(failure.error, rejected);
}

function isConflict(error: Error): boolean {
  return error instanceof TransportError && error.code === 'TRANSACTION_CONFLICT';
}
