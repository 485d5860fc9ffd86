// The producer of one topic or partition. After each reconnect it resends unconfirmed entries unchanged and in order.
// Transactional entries are never resent.
import { DeletedPartitionGuard } from '../cluster/deleted-partition-guard.js';
import { brokerReportsTopicNotFound } from '../cluster/missing-topic.js';
import { subcodeOf } from '../../../core/base/error-subcodes.js';
import { TransportError, toError, type ErrorCode } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { partitionOf } from '../../../core/message/topic-name.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { Reconnector, type ReconnectorDependencies } from '../cluster/reconnector.js';
import { Batcher, sortForDeduplication } from './batcher.js';
import type { BrokerAddress, Connection, ProducerListener } from '../network/connection.js';
import { toPendingEntry, type ProducerContext } from './entry-encoder.js';
import { EntrySender } from './entry-sender.js';
import type { OutgoingBatch } from './outgoing-batch.js';
import { splitIntoChunkEntries } from './outgoing-chunks.js';
import { PendingEntries, type PendingEntry } from './pending-entries.js';
import type { PendingMessage } from './pending-message.js';
import type { StoredPosition, PendingReceipts } from './pending-receipts.js';
import type { CommandBody } from '../protocol/commands.js';
import { freeFrameMemory } from '../protocol/frame-memory.js';
import { hasValidChecksum, entrySizeOfSendFrame } from '../protocol/frames.js';
import {
  transactionEndedBeforeSendError,
  messageTooLargeError,
  sequenceIdsExhaustedError,
  ambiguousDuplicateError,
  receiptLostInTransactionError,
  sendTimeoutError,
  messageIdOutOfRangeError,
} from './publish-errors.js';
import { ACCESS_MODE_NUMBERS, type ResolvedPublisherOptions } from './publisher-options.js';
import { SendTimeout } from '../../shared/publishing/send-timeout.js';
import {
  SERVER_ERROR_NUMBERS,
  alreadyClosedError,
  connectionLostError,
  serverError,
} from '../network/server-errors.js';
import type { HostPort } from '../network/service-url.js';
import { TopicBrokerLocator } from '../cluster/topic-broker-locator.js';
import { SizePolicy } from './size-policy.js';
import { transactionBufferError } from './transaction-buffer-errors.js';
import type { WireContext } from '../cluster/wire-context.js';

/** The position that the broker reports for a duplicate. */
const DUPLICATE_RECEIPT_POSITION = { ledgerId: -1, entryId: -1 } as const;

/** After these rejections the producer can never register again. */
const PERMANENT_REJECTION_CODES: readonly ErrorCode[] = ['PRODUCER_FENCED', 'TOPIC_TERMINATED', 'ALREADY_CLOSED'];

/** A deduplicating broker gives this answer while it is still writing an earlier copy of the entry. */
const DEDUP_UNDETERMINED_ERROR_TEXT = 'Cannot determine whether the message is a duplicate';

export interface TopicProducerDependencies {
  readonly options: ResolvedPublisherOptions;
  readonly compression: ProducerContext['compression'];
  readonly encrypt: ProducerContext['encrypt'];
  readonly chunkUuidSuffix: ProducerContext['chunkUuidSuffix'];
  /** The broker's size limit for one entry, including metadata. */
  readonly maxEntryBytes: () => number;
  /** Called once for each published message when it is stored or fails. */
  readonly onPublishSettled: (receipts: Pick<PendingReceipts, 'count' | 'bytes'>) => void;
  /** Called when all pending messages have failed but the producer goes on. Later messages must not overtake their retries. */
  readonly onPendingFailed: (error: Error) => void;
  /** Called on each registration with the highest sequence id stored under the producer's name, or -1. */
  readonly onRegistered: (lastSequenceId: number) => void;
}

export class TopicProducer implements ProducerListener {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly #brokerTopicName: string;
  readonly #context: WireContext;
  readonly #deps: TopicProducerDependencies;
  readonly #producerId: number;
  readonly #partition: number;
  readonly #location: TopicBrokerLocator;
  readonly #deletedPartitionGuard: DeletedPartitionGuard;
  readonly #isKeyBasedBatching: boolean;
  readonly #brokerAttachment: Reconnector;
  readonly #batcher: Batcher;
  readonly #pendingEntries = new PendingEntries();
  readonly #sizePolicy = new SizePolicy();
  readonly #sender: EntrySender;
  readonly #sendTimeout: SendTimeout;
  /** Undefined while the producer is not registered. */
  #connection: Connection | undefined;
  /** The connection that the sent entries were written to. */
  #lastConnection: Connection | undefined;
  /** The configured or broker-assigned name, reused on reconnects. */
  #name: string | undefined;
  readonly #stall: OperationStallTracker;
  /** Why the last registration failed; undefined after a successful one. */
  #attachError: Error | undefined;
  /** The broker rejected the last registration. The next publish tries again. */
  #wasRegistrationRejected = false;
  #hasEverRegisteredWithBroker = false;
  /** Whether the producer is waiting for exclusive access. */
  #awaitsExclusiveAccess = false;
  #epoch = 0;
  #topicEpoch: number | undefined;
  #schemaVersion: Uint8Array | undefined;
  /** The highest sequence id that the broker has reported for this name. */
  #lastStoredSequenceId = -1;
  /** Another producer used this name while this one was disconnected, with sequence ids up to this one. */
  #lastForeignSequenceId = -1;
  /** Sequence ids up to this one may have failed without a receipt. */
  #lastFailedSequenceId = -1;
  /** The publishes that failed before they joined a batch. */
  #rejectedPublishCount = 0;
  #closing = false;
  /** The error that stopped this producer permanently. */
  #fatalError: Error | undefined;

  /** @param brokerName the name in commands, which differs for a segment. */
  constructor(context: WireContext, topic: string, deps: TopicProducerDependencies, brokerName = topic) {
    this.topic = topic;
    this.#brokerTopicName = brokerName;
    this.#context = context;
    this.#deps = deps;
    this.#producerId = context.nextId();
    this.#partition = partitionOf(topic);
    this.#location = new TopicBrokerLocator(context, brokerName);
    this.#deletedPartitionGuard = new DeletedPartitionGuard(context, topic);
    this.#stall = new OperationStallTracker(context.reports, { kind: 'publish', topic });
    this.#name = deps.options.producerName;
    this.#isKeyBasedBatching = deps.options.batching?.byKey === true;
    const { clock } = context.options;
    this.#batcher = new Batcher(deps.options.batching, clock, (batches) => this.#enqueue(batches));
    this.#sender = new EntrySender({
      topic,
      isSegment: brokerName !== topic,
      entries: this.#pendingEntries,
      sizePolicy: this.#sizePolicy,
      connection: () => this.#connection,
      fail: (entry, error) => this.#removeAndFail(entry, error),
    });
    this.#sendTimeout = new SendTimeout(
      clock,
      deps.options.sendTimeoutMs,
      () => this.#pendingEntries.oldest()?.receipts.oldestPublishedAtMs,
      () => this.#onSendTimeout(),
    );
    const attachmentParts: ReconnectorDependencies = {
      logLabel: `producer of ${topic}`,
      attemptConnect: () => this.#connectAndRegister().catch((error: unknown) => this.#onAttachFailed(toError(error))),
      stall: this.#stall,
      connection: () => this.#connection,
      isPermanentError: (error: unknown) => error instanceof TransportError && !error.retriable,
      isExpected: (error: unknown) =>
        brokerName !== topic && error instanceof TransportError && error.code === 'TOPIC_TERMINATED',
      onPermanentFailure: (error: unknown) => this.#onRegistrationRejected(error as TransportError),
    };
    this.#brokerAttachment = new Reconnector(attachmentParts, context.options);
  }

  /**
   * With `wait-for-exclusive`, resolves once the producer has exclusive access.
   * @throws TransportError if the broker rejects it permanently or stays unreachable.
   */
  async open(): Promise<void> {
    for (let isQueued = true; isQueued;) {
      this.#awaitsExclusiveAccess = false;
      isQueued = await this.#brokerAttachment.open().then(
        () => false,
        (error: unknown) => {
          // A disconnect loses the place in the broker's queue. Queue again with a fresh timeout.
          if (this.#awaitsExclusiveAccess && error instanceof TransportError && error.retriable) return true;
          throw error;
        },
      );
    }
  }

  /** The producer name. Always set after registration. */
  get name(): string | undefined {
    return this.#name;
  }

  /** A rejected publish counts too, or round-robin routing would never leave a producer that rejects everything. */
  get batchesSent(): number {
    return this.#batcher.flushCount + this.#rejectedPublishCount;
  }

  publish(message: PendingMessage): Promise<MessageId> {
    try {
      if (this.#fatalError !== undefined) throw this.#fatalError;
      if (this.#wasRegistrationRejected) {
        this.#wasRegistrationRejected = false;
        this.#brokerAttachment.onDisconnected();
      }
      if (message.transaction !== undefined) this.#sender.registerEarly(message.transaction);
      return this.#batcher.add(message);
    } catch (error) {
      const failure = error as Error;
      this.#rejectedPublishCount += 1;
      this.#deps.onPublishSettled({ count: 1, bytes: message.bytes });
      return Promise.reject(failure);
    }
  }

  /** Records that messages up to this sequence id may be missing, so a duplicate receipt for a retry proves nothing. */
  recordFailedUpTo(sequenceId: number): void {
    this.#lastFailedSequenceId = Math.max(this.#lastFailedSequenceId, sequenceId);
  }

  /** Sends the open batches. */
  flush(): void {
    this.#batcher.flush();
  }

  /** Sends the open batches, and resolves once every message is stored or has failed. */
  drain(): Promise<void> {
    this.flush();
    return this.#pendingEntries.whenEmpty();
  }

  receipt({ sequenceId, messageId }: CommandBody<'SEND_RECEIPT'>): void {
    const { ledgerId, entryId } = messageId ?? DUPLICATE_RECEIPT_POSITION;
    if (this.#isStaleChunkReceipt(sequenceId)) return;
    // The broker reports a duplicate immediately, ahead of receipts for entries that it is still writing.
    const entry =
      ledgerId < 0
        ? this.#pendingEntries.removeDuplicate(sequenceId)
        : this.#pendingEntries.removeOnReceipt(sequenceId);
    if (entry === undefined || entry === 'late') return;
    if (entry === 'gap') return this.#handleReceiptGap(sequenceId);
    this.#brokerAttachment.resetBackoff();
    this.#sizePolicy.recordStored(entry);
    if (!entry.wasResent) freeFrameMemory(entry.frame);
    this.#onEntryStored(entry, { ledgerId, entryId, partition: this.#partition, topic: this.topic });
    this.#sender.sendReady();
  }

  /** A receipt arrived ahead of the receipts of earlier entries. */
  #handleReceiptGap(sequenceId: number): void {
    // Already reconnecting after a SEND_ERROR, which named the affected entry.
    if (this.#connection === undefined) return;
    for (const entry of this.#pendingEntries.sent()) {
      if (entry.sequenceId < sequenceId) entry.mayBeOvertakenByHigherSequenceId = true;
    }
    this.#reregister();
  }

  /** The answer "duplicate" only says that the broker has this sequence id or a higher one. */
  #isDuplicateReceiptConclusive({ sequenceId, mayBeOvertakenByHigherSequenceId, transaction }: PendingEntry): boolean {
    return (
      transaction === undefined &&
      sequenceId > this.#lastForeignSequenceId &&
      (mayBeOvertakenByHigherSequenceId !== true || sequenceId === this.#sender.highestSentSequenceId)
    );
  }

  #onEntryStored(entry: PendingEntry, place: StoredPosition): void {
    const { receipts, chunk } = entry;
    const { ledgerId, entryId } = place;
    if (ledgerId < 0 && !this.#isDuplicateReceiptConclusive(entry)) {
      return this.#removeAndFail(entry, ambiguousDuplicateError(this.topic));
    }
    if (!Number.isSafeInteger(ledgerId) || !Number.isSafeInteger(entryId)) {
      return this.#removeAndFail(entry, messageIdOutOfRangeError(this.topic));
    }
    const whole = chunk === undefined ? place : chunk.chunkedMessage.recordChunkStored(chunk.index, place);
    if (whole === undefined) return;
    receipts.resolveAll(whole);
    this.#deps.onPublishSettled(receipts);
  }

  /**
   * The chunks of a message share a sequence id, so after an error a receipt could be taken for another chunk's. A
   * receipt between registrations is therefore ignored, and the chunk is resent.
   */
  #isStaleChunkReceipt(sequenceId: number): boolean {
    return this.#connection === undefined && this.#pendingEntries.findSent(sequenceId)[0]?.chunk !== undefined;
  }

  sendFailed({ sequenceId, error, message }: CommandBody<'SEND_ERROR'>): void {
    const failure = serverError(`SEND to ${this.topic}`, error, message);
    if (error === SERVER_ERROR_NUMBERS.topicTerminated) return this.#failPermanently(failure);
    const entries = this.#pendingEntries.findSent(sequenceId);
    const transaction = entries[0]?.transaction;
    const bufferError = transaction && transactionBufferError(failure, this.topic, transaction.id);
    if (
      bufferError !== undefined ||
      error === SERVER_ERROR_NUMBERS.notAllowed ||
      this.#isLocalFrameCorrupt(sequenceId, error)
    ) {
      if (entries[0] !== undefined) this.#onEntryRejected(entries[0], bufferError ?? failure);
      return this.#sender.sendReady();
    }
    if (error === SERVER_ERROR_NUMBERS.quotaExceeded) this.#failPending(failure);
    for (const entry of entries) {
      entry.sendError = failure;
      entry.mayBeOvertakenByHigherSequenceId ||= !failure.message.includes(DEDUP_UNDETERMINED_ERROR_TEXT);
    }
    // Recover from other errors by resending. Keep the connection open, because it is shared.
    this.#reregister();
  }

  /** Splits a batch that exceeds the topic's size policy, unless a later entry may have overtaken it. */
  #onEntryRejected(entry: PendingEntry, error: TransportError): void {
    if (error.code !== 'MESSAGE_TOO_LARGE') return this.#removeAndFail(entry, error);
    this.#sizePolicy.recordRejected(entry);
    if (entry.split === undefined || entry !== this.#pendingEntries.lastSent()) {
      return this.#removeAndFail(entry, error);
    }
    const parts = entry.split();
    for (const part of parts) {
      // The batches of other keys hold the sequence ids in between, and may be stored already.
      part.mayBeOvertakenByHigherSequenceId =
        this.#isKeyBasedBatching || entry.mayBeOvertakenByHigherSequenceId === true;
      part.wasResent = entry.wasResent;
    }
    this.#pendingEntries.replaceLastSent(parts);
  }

  detached(reason: Error, assigned?: BrokerAddress): void {
    this.#connection = undefined;
    this.#location.onTopicUnloaded(reason, assigned);
    if (this.#closing) {
      this.#failAll(
        connectionLostError(
          `producer of ${this.topic}: the connection was lost while closing; pending messages may not be stored`,
        ),
      );
    } else this.#brokerAttachment.onDisconnected(reason);
  }

  migrated(cluster: readonly HostPort[]): void {
    this.#location.onTopicMigrated(cluster);
  }

  /**
   * Flushes and waits for receipts while connected. Any remaining messages fail with an unknown outcome. Idempotent.
   */
  async close(): Promise<void> {
    this.#closing = true;
    this.#stall.clear();
    this.#batcher.flush();
    if (this.#connection !== undefined) await this.#pendingEntries.whenEmpty();
    this.#batcher.close();
    this.#brokerAttachment.close();
    this.#sendTimeout.stop();
    const connection = this.#connection;
    this.#connection = undefined;
    this.#fatalError ??= alreadyClosedError(`publisher of ${this.topic}`);
    this.#failAll(this.#fatalError);
    if (connection === undefined) return;
    await this.#deregister(connection);
    connection.producers.delete(this.#producerId);
  }

  async #connectAndRegister(): Promise<void> {
    const connection = await this.#location.connect();
    const isReconnectToPartition = this.#hasEverRegisteredWithBroker && partitionOf(this.topic) >= 0;
    if (isReconnectToPartition && (await brokerReportsTopicNotFound(connection, this.topic))) {
      await this.#deletedPartitionGuard.checkMayRecreate();
    }
    if (this.#fatalError !== undefined) throw this.#fatalError;
    connection.producers.set(this.#producerId, this);
    try {
      await this.#registerWithBroker(connection);
    } catch (error) {
      connection.producers.delete(this.#producerId);
      this.#deregisterAfterTimeout(connection, error);
      throw error;
    }
    if (!connection.isOpen || connection.producers.get(this.#producerId) !== this) {
      throw connectionLostError(`producer of ${this.topic}: disconnected while registering with the broker`);
    }
    this.#connection = connection;
    this.#lastConnection = connection;
    this.#attachError = undefined;
    this.#deletedPartitionGuard.reset();
    this.#stall.clear();
    // Failing these only now keeps the abort behind any frame that the old connection still delivers.
    for (const entry of this.#pendingEntries.rewind()) {
      const isOpen = entry.transaction?.acceptsOperations === true;
      this.#failEntry(
        entry,
        isOpen
          ? receiptLostInTransactionError(this.topic, entry.sendError)
          : transactionEndedBeforeSendError(this.topic),
      );
    }
    this.#sender.sendReady();
  }

  #onAttachFailed(error: Error): never {
    this.#attachError = error;
    if (!this.#closing && this.#fatalError === undefined) this.#stall.set(error);
    if (subcodeOf(error) === 'QUOTA_REJECTS_PRODUCERS') this.#failPending(error);
    throw error;
  }

  /** A missing topic, permission or token may be back later, so most rejections fail only the pending messages. */
  #onRegistrationRejected(error: TransportError): void {
    if (PERMANENT_REJECTION_CODES.includes(error.code)) return this.#failPermanently(error);
    this.#stall.clear();
    this.#wasRegistrationRejected = true;
    this.#failPending(error);
  }

  async #registerWithBroker(connection: Connection): Promise<void> {
    const { producerName: configuredName, initialSubscription, accessMode, properties, schema } = this.#deps.options;
    const body = {
      topic: this.#brokerTopicName,
      producerId: this.#producerId,
      producerName: this.#name,
      userProvidedProducerName: configuredName !== undefined,
      encrypted: this.#deps.encrypt && true,
      metadata: properties,
      schema,
      epoch: this.#epoch,
      producerAccessMode: ACCESS_MODE_NUMBERS[accessMode],
      topicEpoch: this.#topicEpoch,
      // Any producer may later join a transaction. Without this flag, Pulsar 3 delivers uncommitted and aborted messages.
      txnEnabled: true,
      initialSubscriptionName: initialSubscription,
    };
    this.#epoch += 1;
    const request = connection.request('PRODUCER', body, this.topic, () => (this.#awaitsExclusiveAccess = true));
    const answer = await this.#location.rejectIfTopicUnloaded(request);
    if (answer.name !== 'PRODUCER_SUCCESS') {
      throw connectionLostError(`PRODUCER of ${this.topic}: unexpected response ${answer.name}`);
    }
    const { producerName, topicEpoch, lastSequenceId = -1 } = answer.body;
    const unusable =
      this.#fatalError ??
      (Number.isSafeInteger(lastSequenceId) ? undefined : sequenceIdsExhaustedError(this.topic, producerName));
    if (unusable !== undefined) {
      await this.#deregister(connection);
      throw unusable;
    }
    this.#recordLastStoredSequenceId(lastSequenceId);
    this.#hasEverRegisteredWithBroker = true;
    this.#name = producerName;
    this.#topicEpoch = topicEpoch;
    // Copy the version out of the read buffer. A producer without a schema sends none, even if the topic has one.
    const { schemaVersion: version } = answer.body;
    this.#schemaVersion = schema === undefined || version === undefined ? undefined : Uint8Array.from(version);
  }

  #recordLastStoredSequenceId(sequenceId: number): void {
    const known = Math.max(this.#lastStoredSequenceId, this.#sender.highestSentSequenceId);
    if (this.#hasEverRegisteredWithBroker && sequenceId > known) this.#lastForeignSequenceId = sequenceId;
    this.#lastStoredSequenceId = Math.max(this.#lastStoredSequenceId, sequenceId);
    this.#batcher.setLastSequenceId(sequenceId);
    this.#deps.onRegistered(sequenceId);
  }

  /** After a timeout the broker may still have registered the producer, and would reject the next attempt. */
  #deregisterAfterTimeout(connection: Connection, error: unknown): void {
    if (error instanceof TransportError && error.code === 'CALL_TIMED_OUT') void this.#deregister(connection);
  }

  /** Leaves the connection's listener alone, because the response can arrive after a new registration. */
  async #deregister(connection: Connection): Promise<void> {
    await connection.request('CLOSE_PRODUCER', { producerId: this.#producerId }, this.topic).catch(() => undefined);
  }

  /** Closes the producer on the broker, which first sends outstanding receipts, and then registers it again. */
  #reregister(): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#connection = undefined;
    void connection
      .request('CLOSE_PRODUCER', { producerId: this.#producerId }, this.topic)
      .catch((error: unknown) =>
        connection.close(connectionLostError(`producer of ${this.topic} could not be closed`, error)),
      )
      .then(() => {
        if (connection.producers.get(this.#producerId) !== this) return; // Already detached.
        connection.producers.delete(this.#producerId);
        this.detached(connectionLostError(`producer of ${this.topic} is reconnecting`));
      });
  }

  #enqueue(batches: readonly OutgoingBatch[]): void {
    // The first half of a split batch can belong before the batches of other keys.
    const entries =
      batches.length === 1
        ? this.#encode(batches[0] as OutgoingBatch)
        : sortForDeduplication(batches.flatMap((batch) => this.#encode(batch)));
    for (const entry of entries) {
      if (entry.sequenceId <= this.#lastFailedSequenceId) {
        entry.wasResent = true;
        entry.mayBeOvertakenByHigherSequenceId = true;
      }
      this.#sender.send(entry);
    }
    this.#sendTimeout.ensureTimer();
  }

  /** Encodes a batch as one entry, as smaller batches or as chunks. Rejects what cannot be sent. */
  #encode(batch: OutgoingBatch): readonly PendingEntry[] {
    let encoded: readonly PendingEntry[];
    try {
      encoded = this.#splitIntoChunks(batch) ?? [
        toPendingEntry(batch, this.#isKeyBasedBatching, this.#buildProducerContext(batch)),
      ];
    } catch (error) {
      this.#rejectReceipts(batch.receipts, error as Error);
      return [];
    }
    const limit = this.#deps.maxEntryBytes();
    const policyLimit = batch.size > 1 ? this.#sizePolicy.maxBatchBytes : Infinity;
    // Consumers may reject an entry that exceeds the limit after decompression.
    const decompressedBytes = batch.size > 1 && this.#deps.compression !== undefined ? batch.payload().length : 0;
    for (const { frame } of encoded) {
      const bytes = Math.max(entrySizeOfSendFrame(frame), decompressedBytes);
      if (bytes <= limit && entrySizeOfSendFrame(frame) <= policyLimit) continue;
      // An oversized frame would make the broker close the shared connection without an error.
      if (batch.size > 1) return batch.splitInHalf().flatMap((half) => this.#encode(half));
      this.#rejectReceipts(batch.receipts, messageTooLargeError(this.topic, bytes, limit));
      return [];
    }
    const entry = encoded[0];
    if (entry !== undefined && this.#sizePolicy.mayRejectBatch(entry)) {
      const payload = Buffer.from(batch.payload());
      entry.split = () => batch.splitInHalf(payload).flatMap((half) => this.#encode(half));
    }
    return encoded;
  }

  #splitIntoChunks(batch: OutgoingBatch): readonly PendingEntry[] | undefined {
    const { maxChunkBytes } = this.#deps.options;
    if (maxChunkBytes === undefined) return undefined;
    return splitIntoChunkEntries(batch, this.#buildProducerContext(batch), {
      maxChunkBytes,
      maxEntryBytes: this.#deps.maxEntryBytes(),
    });
  }

  #buildProducerContext({ transaction }: OutgoingBatch): ProducerContext {
    return {
      producerId: this.#producerId,
      producerName: this.#name ?? '',
      chunkUuidSuffix: this.#deps.chunkUuidSuffix,
      publishTimeMs: this.#context.options.clock.now(),
      compression: this.#deps.compression,
      encrypt: this.#deps.encrypt,
      replicateTo: this.#deps.options.replicateTo,
      schemaVersion: this.#schemaVersion,
      transaction,
    };
  }

  #isLocalFrameCorrupt(sequenceId: number, error: number): boolean {
    if (error !== SERVER_ERROR_NUMBERS.checksum) return false;
    return this.#pendingEntries.findSent(sequenceId).some(({ frame }) => !hasValidChecksum(frame));
  }

  #onSendTimeout(): void {
    const { sendTimeoutMs } = this.#deps.options;
    const hasChunks = this.#pendingEntries.sent().some(({ chunk }) => chunk !== undefined);
    this.#failPending(sendTimeoutError(this.topic, sendTimeoutMs, this.#attachError));
    // Late chunk receipts must not be attributed to a later attempt.
    if (hasChunks) this.#reregister();
  }

  #rejectReceipts(receipts: PendingReceipts, error: Error): void {
    receipts.rejectAll(error);
    this.#deps.onPublishSettled(receipts);
  }

  #failEntry({ receipts, highestSequenceId }: PendingEntry, error: Error): void {
    this.recordFailedUpTo(highestSequenceId);
    this.#rejectReceipts(receipts, error);
  }

  #removeAndFail(entry: PendingEntry, error: Error): void {
    this.#pendingEntries.remove(entry);
    this.#failEntry(entry, error);
  }

  /** Fails all messages for a reason that may pass. Sent frames count against the memory limit until the socket has written them. */
  #failPending(error: Error): void {
    const { pendingBytes } = this.#context;
    const sent = new Set(this.#pendingEntries.sent().map(({ receipts }) => receipts));
    const bytes = [...sent].reduce((sum, receipts) => sum + receipts.bytes, 0);
    if (this.#lastConnection !== undefined && bytes > 0) {
      pendingBytes.used += bytes;
      this.#lastConnection.afterWrites(() => pendingBytes.release(bytes));
    }
    this.#failAll(error);
    this.#deps.onPendingFailed(error);
  }

  /** Fails all messages in order: pending entries first, then open batches. */
  #failAll(error: Error): void {
    const unsentBatches = this.#batcher.takeAll();
    let chunks: PendingReceipts | undefined;
    for (const entry of this.#pendingEntries.takeAll()) {
      if (entry.receipts === chunks) continue; // Failed with its first chunk.
      if (entry.chunk !== undefined) chunks = entry.receipts;
      this.#failEntry(entry, error);
    }
    for (const { receipts, highestSequenceId } of unsentBatches) {
      this.recordFailedUpTo(highestSequenceId);
      this.#rejectReceipts(receipts, error);
    }
  }

  #failPermanently(error: Error): void {
    this.#fatalError ??= error;
    this.#stall.clear();
    this.#brokerAttachment.close();
    this.#sendTimeout.stop();
    this.#failAll(error);
  }
}
