// Decides whether an entry is delivered, discarded, requested again or left at the broker. Only entries that hold no
// undelivered data are discarded.
import { PulseworkError } from '../../../core/base/errors.js';
import type { SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { StallSlot, type StallReporter } from '../../../ports/stall-slot.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import type { ChunkLimits } from '../../../chunks/chunk.js';
import { ChunkJoiner, type ChunkVerdict } from '../../../chunks/chunk-joiner.js';
import { ChunkedMessage } from '../../../chunks/chunked-acks.js';
import { UnreadableEntries } from '../../../chunks/unreadable-entries.js';
import type { BatchEntry } from './batch-acks.js';
import type { EntryAcks } from './entry-acks.js';
import {
  decodeChunkedMessage,
  roundedIdReason,
  unreadableMessage,
  withStoredPayload,
  type ReceivedEntry,
  type DecodedEntry,
} from './entry-decoder.js';
import { CorruptEntries } from './corrupt-entries.js';

export type EntryVerdict =
  | { readonly kind: 'deliver'; readonly messages: readonly ReceivedMessage[] }
  /** Acknowledge it. */
  | { readonly kind: 'discard'; readonly entries: readonly EntryPosition[] }
  | { readonly kind: 'redeliver'; readonly entries: readonly EntryPosition[] }
  /** Register anew, so that the broker resends everything unacknowledged in order and permits start from zero. */
  | { readonly kind: 'resubscribe' }
  /** Neither delivered nor acknowledged: it is kept here, or another consumer, or a later version of this one, may read it. */
  | { readonly kind: 'ignore' };

const IGNORE_VERDICT: EntryVerdict = { kind: 'ignore' };

export interface EntryIntakeDependencies {
  readonly topic: string;
  readonly spec: Pick<SubscriptionSpec, 'subscription' | 'type' | 'deliverUnreadable' | 'transactionalAcks'>;
  readonly stallReporter: StallReporter;
  readonly acks: EntryAcks;
  readonly chunkLimits: ChunkLimits;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** Whether the broker may send more now. */
  readonly canReceive: () => boolean;
  /** Reports a batch with messages that another consumer has acknowledged. */
  readonly onPartialBatch: (batch: BatchEntry) => void;
  /** Applies a verdict that was not triggered by an arrival. */
  readonly onVerdict: (verdict: EntryVerdict) => void;
}

export class EntryIntake {
  readonly #deps: EntryIntakeDependencies;
  readonly #chunkJoiner: ChunkJoiner;
  readonly #corruptEntries = new CorruptEntries();
  readonly #unreadableEntries: UnreadableEntries;
  readonly #deliversUnreadable: boolean;
  readonly #stall: StallSlot;

  constructor(deps: EntryIntakeDependencies) {
    this.#deps = deps;
    const { topic, chunkLimits: limits, acks, clock, logger, canReceive, onVerdict } = deps;
    const { subscription, type, deliverUnreadable = false } = deps.spec;
    this.#deliversUnreadable = deliverUnreadable;
    this.#stall = new StallSlot(deps.stallReporter, { kind: 'unreadable-entry', topic, subscription });
    this.#unreadableEntries = new UnreadableEntries(topic, logger);
    this.#chunkJoiner = new ChunkJoiner({
      ...{ limits, acks: acks.chunkedAcks, clock, canReceive },
      unreadable: this.#unreadableEntries,
      deliver: deliverUnreadable ? (message) => onVerdict({ kind: 'deliver', messages: [message] }) : undefined,
      returnToBroker:
        deliverUnreadable && type === 'key-shared' ? (entries) => onVerdict({ kind: 'redeliver', entries }) : undefined,
      discard: (entries) => onVerdict({ kind: 'discard', entries }),
    });
  }

  /** Discards incomplete chunked messages. The broker redelivers their chunks to this or another consumer. */
  discardIncompleteChunks(): void {
    this.#chunkJoiner.reset();
    this.#unreadableEntries.onRewind();
    this.#stall.clear();
  }

  checkCumulativeAck(id: EntryPosition): void {
    this.#unreadableEntries.checkCumulativeAck(id);
  }

  /** The broker's count without the redeliveries that were asked for because of a checksum. */
  redeliveryCount(position: EntryPosition, brokersCount: number): number {
    return Math.max(0, brokersCount - this.#corruptEntries.checksumRedeliveries(position));
  }

  decide(arrival: ReceivedEntry, entry: DecodedEntry): EntryVerdict {
    const { position } = arrival;
    this.#unreadableEntries.onEntryReceived(position);
    switch (entry.kind) {
      case 'messages':
        return this.#deliver(position, entry);
      case 'marker':
        return { kind: 'discard', entries: [position] };
      case 'chunk':
        return this.#addChunk(position, entry);
      case 'unreadable':
        return this.#handleUnreadableEntry(arrival, entry.reason);
      case 'corrupt':
        return this.#handleCorruptEntry(arrival, entry.reason);
    }
  }

  #deliver(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'messages' }>): EntryVerdict {
    if (entry.deliverable === undefined) return { kind: 'deliver', messages: entry.messages };
    const batch = this.#deps.acks.batchAcks.recordArrival(position, entry.deliverable, entry.compacted);
    const { deliverableIndexes, unackedIndexes } = batch;
    if (unackedIndexes.count > deliverableIndexes.count && this.#deps.spec.transactionalAcks === false)
      this.#deps.onPartialBatch(batch);
    // Every message is already acknowledged or compacted. Acknowledge the entry, or it stays in the backlog.
    if (unackedIndexes.isEmpty || (deliverableIndexes.isEmpty && entry.compacted !== undefined))
      return { kind: 'discard', entries: [position] };
    if (deliverableIndexes.count === entry.messages.length) return { kind: 'deliver', messages: entry.messages };
    return { kind: 'deliver', messages: entry.messages.filter(({ id }) => deliverableIndexes.has(id.batchIndex)) };
  }

  #addChunk(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'chunk' }>): EntryVerdict {
    const fields = withStoredPayload(entry.readableEntry, Buffer.alloc(0), 'it is a chunk');
    const verdict = this.#chunkJoiner.add(position, entry.chunk, entry.readableEntry.entry.payload, fields);
    switch (verdict.kind) {
      case 'buffered':
        return IGNORE_VERDICT;
      case 'discard':
        return { kind: 'discard', entries: [position] };
      case 'redeliver':
        return verdict;
      case 'joined':
        return this.#deliverChunkedMessage(entry, verdict);
    }
  }

  #deliverChunkedMessage(
    { readableEntry, chunk }: Extract<DecodedEntry, { kind: 'chunk' }>,
    { message: joined, requestedRedeliveries: askedBack }: Extract<ChunkVerdict, { kind: 'joined' }>,
  ): EntryVerdict {
    const { first, last, entries, payload } = joined;
    const message = decodeChunkedMessage(readableEntry, payload, { first, last, clientRedeliveries: askedBack });
    if (message.unreadable !== undefined && !this.#deliversUnreadable) {
      this.#unreadableEntries.leaveUnacknowledged(first, message.unreadable);
      return IGNORE_VERDICT;
    }
    const { key, publishTimeMs } = chunk;
    this.#deps.acks.chunkedAcks.onMessageAssembled(new ChunkedMessage({ key, publishTimeMs, first, last }, entries));
    return { kind: 'deliver', messages: [message] };
  }

  #handleCorruptEntry(arrival: ReceivedEntry, reason: string): EntryVerdict {
    const { topic, spec, logger } = this.#deps;
    const { position } = arrival;
    // On Key_Shared, later messages of the key would overtake a single redelivery. On Exclusive and Failover, the broker
    // can lose a rewind that follows a delivery this closely, and would then never resend the entry.
    const resubscribes = spec.type !== 'shared';
    const shouldRedeliver =
      !topic.startsWith('non-persistent:') && this.#corruptEntries.recordCorruptDelivery(position, !resubscribes);
    if (!shouldRedeliver) return this.#handleUnreadableEntry(arrival, reason);
    logger?.error(`${this.#unreadableEntries.nameOf(position)} is corrupt and is requested again: ${reason}`);
    return resubscribes ? { kind: 'resubscribe' } : { kind: 'redeliver', entries: [position] };
  }

  #handleUnreadableEntry(arrival: ReceivedEntry, reason: string): EntryVerdict {
    if (this.#deliversUnreadable) {
      if (roundedIdReason(arrival.message) === undefined)
        return { kind: 'deliver', messages: [unreadableMessage(arrival, reason)] };
      const text = `${this.#unreadableEntries.nameOf(arrival.position)} cannot be acknowledged by this client: ${reason}; consume or skip it with another client, then unload the topic`;
      this.#stall.set(new PulseworkError('MESSAGE_ID_INVALID', text));
    }
    this.#unreadableEntries.leaveUnacknowledged(arrival.position, reason);
    return IGNORE_VERDICT;
  }
}
