// Decides whether an entry is delivered, discarded, requested again or left at the broker. Only entries that hold no
// undelivered data are discarded.
import { PulseworkError } from '../../../../core/base/errors.js';
import type { SubscriptionSpec } from '../../../../core/message/subscription-spec.js';
import { OperationStallTracker, type StallReporter } from '../../../../ports/operation-stall-tracker.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';
import { isNonPersistentTopic } from '../../../../core/message/topic-name.js';
import type { Clock } from '../../../../ports/clock.js';
import type { Logger } from '../../../../ports/logger.js';
import type { ChunkLimits } from '../../../shared/chunks/chunk.js';
import { ChunkJoiner, type AddChunkResult } from '../../../shared/chunks/chunk-joiner.js';
import { ChunkedMessage } from '../../../shared/chunks/chunked-message-ack-tracker.js';
import { UnreadableEntries } from '../../../shared/chunks/unreadable-entries.js';
import type { BatchAckState } from '../acks/batch-acks.js';
import type { EntryAcks } from '../acks/entry-acks.js';
import {
  decodeChunkedMessage,
  describeUnsafeIntegerId,
  toUnreadableMessage,
  toUnreadableWithRawPayload,
  type ReceivedEntry,
  type DecodedEntry,
} from './entry-decoder.js';
import { CorruptEntries } from './corrupt-entries.js';

export type EntryAction =
  | { readonly kind: 'deliver'; readonly messages: readonly ReceivedMessage[] }
  /** Acknowledge it. */
  | { readonly kind: 'discard'; readonly entries: readonly EntryPosition[] }
  | { readonly kind: 'redeliver'; readonly entries: readonly EntryPosition[] }
  /** Register anew, so that the broker resends everything unacknowledged in order and permits start from zero. */
  | { readonly kind: 'resubscribe' }
  /** Neither delivered nor acknowledged: it is kept here, or another consumer, or a later version of this one, may read it. */
  | { readonly kind: 'ignore' };

export type UnfinishedChunks = Pick<ChunkJoiner, 'unfinishedEntries' | 'discardUnfinished'>;

const IGNORE_ENTRY_ACTION: EntryAction = { kind: 'ignore' };

export interface EntryRouterDependencies {
  readonly topic: string;
  readonly spec: Pick<SubscriptionSpec, 'subscription' | 'type' | 'deliverUnreadable' | 'transactionalAcks'> & {
    /** Only a reader has a start position. */
    readonly startOf?: unknown;
  };
  readonly stallReporter: StallReporter;
  readonly acks: EntryAcks;
  readonly chunkLimits: ChunkLimits;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** Whether the broker may send more now. */
  readonly canReceive: () => boolean;
  /** Whether the broker sent an entry to an earlier consumer, whose entries are forwarded to this one. */
  readonly isForClosedConsumer: (message: ReceivedEntry['messageCommand']) => boolean;
  /** Reports a batch with messages that another consumer has acknowledged. */
  readonly onPartlyAckedBatch: (batch: BatchAckState) => void;
  /** Applies an action that was not triggered by an arrival. */
  readonly applyEntryAction: (action: EntryAction) => void;
}

export class EntryRouter {
  readonly #deps: EntryRouterDependencies;
  readonly #chunkJoiner: ChunkJoiner;
  readonly #corruptEntries = new CorruptEntries();
  readonly #unreadableEntries: UnreadableEntries;
  readonly #deliversUnreadableEntries: boolean;
  readonly #tracksBatches: boolean;
  readonly #unreadableEntryStall: OperationStallTracker;

  constructor(deps: EntryRouterDependencies) {
    this.#deps = deps;
    const { topic, chunkLimits: limits, acks, clock, logger, canReceive, applyEntryAction } = deps;
    const { subscription, type, deliverUnreadable = false } = deps.spec;
    this.#deliversUnreadableEntries = deliverUnreadable;
    // All batches of a non-persistent topic have the same position, so one's acknowledgements would hide the next.
    // A reader need not acknowledge, so its batches would stay in memory.
    this.#tracksBatches = !isNonPersistentTopic(topic) && deps.spec.startOf === undefined;
    this.#unreadableEntryStall = new OperationStallTracker(deps.stallReporter, {
      kind: 'unreadable-entry',
      topic,
      subscription,
    });
    this.#unreadableEntries = new UnreadableEntries(topic, logger);
    this.#chunkJoiner = new ChunkJoiner({
      limits,
      acks: acks.chunkedAcks,
      clock,
      canReceive,
      unreadableEntries: this.#unreadableEntries,
      deliver: deliverUnreadable ? (message) => applyEntryAction({ kind: 'deliver', messages: [message] }) : undefined,
      returnToBroker:
        deliverUnreadable && type === 'key-shared'
          ? (entries) => applyEntryAction({ kind: 'redeliver', entries })
          : undefined,
      resubscribe: type === 'shared' ? () => applyEntryAction({ kind: 'resubscribe' }) : undefined,
      discard: (entries) => applyEntryAction({ kind: 'discard', entries }),
    });
  }

  /** Discards incomplete chunked messages. The broker redelivers their chunks to this or another consumer. */
  discardIncompleteChunks(): void {
    this.#chunkJoiner.reset();
    this.#unreadableEntries.onRewind();
    this.#unreadableEntryStall.clear();
  }

  get unfinishedChunks(): UnfinishedChunks {
    return this.#chunkJoiner;
  }

  checkCumulativeAck(id: EntryPosition): void {
    this.#unreadableEntries.checkCumulativeAck(id);
  }

  /** The broker's count without the redeliveries that were asked for because of a checksum. */
  subtractChecksumRedeliveries(position: EntryPosition, brokersCount: number): number {
    return Math.max(0, brokersCount - this.#corruptEntries.checksumRedeliveryCount(position));
  }

  decideAction(arrival: ReceivedEntry, entry: DecodedEntry): EntryAction {
    const { position } = arrival;
    this.#unreadableEntries.onEntryReceived(position);
    switch (entry.kind) {
      case 'messages':
        return this.#deliver(position, entry);
      case 'marker':
        return { kind: 'discard', entries: [position] };
      case 'chunk':
        return this.#addChunk(arrival, entry);
      case 'unreadable':
        return this.#handleUnreadableEntry(arrival, entry.reason);
      case 'corrupt':
        return this.#handleCorruptEntry(arrival, entry.reason);
    }
  }

  #deliver(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'messages' }>): EntryAction {
    if (entry.deliverableIndexes === undefined || !this.#tracksBatches) {
      return { kind: 'deliver', messages: entry.messages };
    }
    const batch = this.#deps.acks.batchAcks.recordReceivedBatch(
      position,
      entry.deliverableIndexes,
      entry.compactedIndexes,
    );
    const { deliverableIndexes, unackedIndexes } = batch;
    if (unackedIndexes.count > deliverableIndexes.count && this.#deps.spec.transactionalAcks === false) {
      this.#deps.onPartlyAckedBatch(batch);
    }
    // Every message is already acknowledged or compacted. Acknowledge the entry, or it stays in the backlog.
    if (unackedIndexes.isEmpty || (deliverableIndexes.isEmpty && entry.compactedIndexes !== undefined)) {
      return { kind: 'discard', entries: [position] };
    }
    if (deliverableIndexes.count === entry.messages.length) return { kind: 'deliver', messages: entry.messages };
    return { kind: 'deliver', messages: entry.messages.filter(({ id }) => deliverableIndexes.has(id.batchIndex)) };
  }

  #addChunk({ position, messageCommand }: ReceivedEntry, entry: Extract<DecodedEntry, { kind: 'chunk' }>): EntryAction {
    const fields = toUnreadableWithRawPayload(entry.readableEntry, Buffer.alloc(0), 'it is a chunk');
    const result = this.#chunkJoiner.add(position, entry.chunk, entry.readableEntry.entry.payload, fields);
    switch (result.kind) {
      case 'buffered':
        return IGNORE_ENTRY_ACTION;
      case 'discard':
        return { kind: 'discard', entries: [position] };
      case 'redeliver':
        return result;
      case 'joined':
        return this.#deliverChunkedMessage(entry, result, this.#deps.isForClosedConsumer(messageCommand));
    }
  }

  #deliverChunkedMessage(
    { readableEntry, chunk }: Extract<DecodedEntry, { kind: 'chunk' }>,
    { message: joined, requestedRedeliveryCount: clientRedeliveries }: Extract<AddChunkResult, { kind: 'joined' }>,
    isHeldByClosedConsumer: boolean,
  ): EntryAction {
    const { first, last, entries, payload } = joined;
    const message = decodeChunkedMessage(readableEntry, payload, { first, last, clientRedeliveries });
    if (message.unreadable !== undefined && !this.#deliversUnreadableEntries) {
      this.#unreadableEntries.leaveUnacknowledged(first, message.unreadable);
      return IGNORE_ENTRY_ACTION;
    }
    const chunked = new ChunkedMessage({ key: chunk.key, first, last }, entries);
    chunked.isHeldByClosedConsumer = isHeldByClosedConsumer;
    this.#deps.acks.chunkedAcks.onMessageAssembled(chunked);
    return { kind: 'deliver', messages: [message] };
  }

  #handleCorruptEntry(arrival: ReceivedEntry, reason: string): EntryAction {
    const { topic, spec, logger } = this.#deps;
    const { position } = arrival;
    // On Key_Shared, later messages of the key would overtake a single redelivery. On Exclusive and Failover, the broker
    // can lose a rewind that follows a delivery this closely, and would then never resend the entry.
    const resubscribes = spec.type !== 'shared';
    const shouldRedeliver =
      !isNonPersistentTopic(topic) && this.#corruptEntries.recordCorruptDelivery(position, !resubscribes);
    if (!shouldRedeliver) return this.#handleUnreadableEntry(arrival, reason);
    logger?.error(`${this.#unreadableEntries.describeEntry(position)} is corrupt and is requested again: ${reason}`);
    return resubscribes ? { kind: 'resubscribe' } : { kind: 'redeliver', entries: [position] };
  }

  #handleUnreadableEntry(arrival: ReceivedEntry, reason: string): EntryAction {
    if (this.#deliversUnreadableEntries) {
      if (describeUnsafeIntegerId(arrival.messageCommand) === undefined) {
        return { kind: 'deliver', messages: [toUnreadableMessage(arrival, reason)] };
      }
      const text = `${this.#unreadableEntries.describeEntry(arrival.position)} cannot be acknowledged by this client: ${reason}; consume or skip it with another client, then unload the topic`;
      this.#unreadableEntryStall.set(new PulseworkError('MESSAGE_ID_INVALID', text));
    }
    this.#unreadableEntries.leaveUnacknowledged(arrival.position, reason);
    return IGNORE_ENTRY_ACTION;
  }
}
