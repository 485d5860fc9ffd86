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
  decodeJoined,
  inexactReason,
  unreadableMessage,
  withStoredPayload,
  type Arrival,
  type DecodedEntry,
} from './entry-decoder.js';
import { CorruptEntries } from './corrupt-entries.js';

export type Verdict =
  | { readonly kind: 'deliver'; readonly messages: readonly ReceivedMessage[] }
  /** Acknowledge it. */
  | { readonly kind: 'discard'; readonly entries: readonly EntryPosition[] }
  | { readonly kind: 'redeliver'; readonly entries: readonly EntryPosition[] }
  /** Register anew, so that the broker resends everything unacknowledged in order and permits start from zero. */
  | { readonly kind: 'resubscribe' }
  /** Neither delivered nor acknowledged: it is kept here, or another consumer, or a later version of this one, may read it. */
  | { readonly kind: 'ignore' };

const IGNORE: Verdict = { kind: 'ignore' };

export interface EntryIntakeParts {
  readonly topic: string;
  readonly spec: Pick<SubscriptionSpec, 'subscription' | 'type' | 'deliverUnreadable' | 'transactionalAcks'>;
  readonly reports: StallReporter;
  readonly acks: EntryAcks;
  readonly chunkLimits: ChunkLimits;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** Whether the broker may send more now. */
  readonly canReceive: () => boolean;
  /** Reports a batch with messages that another consumer has acknowledged. */
  readonly withheld: (batch: BatchEntry) => void;
  /** Applies a verdict that was not triggered by an arrival. */
  readonly onVerdict: (verdict: Verdict) => void;
}

export class EntryIntake {
  readonly #parts: EntryIntakeParts;
  readonly #chunks: ChunkJoiner;
  readonly #corruptEntries = new CorruptEntries();
  readonly #unreadable: UnreadableEntries;
  readonly #deliversUnreadable: boolean;
  readonly #stall: StallSlot;

  constructor(parts: EntryIntakeParts) {
    this.#parts = parts;
    const { topic, chunkLimits: limits, acks, clock, logger, canReceive, onVerdict } = parts;
    const { subscription, type, deliverUnreadable = false } = parts.spec;
    this.#deliversUnreadable = deliverUnreadable;
    this.#stall = new StallSlot(parts.reports, { kind: 'unreadable-entry', topic, subscription });
    this.#unreadable = new UnreadableEntries(topic, logger);
    this.#chunks = new ChunkJoiner({
      ...{ limits, acks: acks.chunked, clock, canReceive },
      unreadable: this.#unreadable,
      deliver: deliverUnreadable ? (message) => onVerdict({ kind: 'deliver', messages: [message] }) : undefined,
      returnToBroker:
        deliverUnreadable && type === 'key-shared' ? (entries) => onVerdict({ kind: 'redeliver', entries }) : undefined,
      discard: (entries) => onVerdict({ kind: 'discard', entries }),
    });
  }

  /** Discards incomplete chunked messages. The broker redelivers their chunks to this or another consumer. */
  forgetIncomplete(): void {
    this.#chunks.reset();
    this.#unreadable.rewound();
    this.#stall.clear();
  }

  checkCumulative(id: EntryPosition): void {
    this.#unreadable.checkCumulative(id);
  }

  /** The broker's count without the redeliveries that were asked for because of a checksum. */
  redeliveryCount(position: EntryPosition, brokersCount: number): number {
    return Math.max(0, brokersCount - this.#corruptEntries.checksumRedeliveries(position));
  }

  decide(arrival: Arrival, entry: DecodedEntry): Verdict {
    const { position } = arrival;
    this.#unreadable.arrived(position);
    switch (entry.kind) {
      case 'messages':
        return this.#deliver(position, entry);
      case 'marker':
        return { kind: 'discard', entries: [position] };
      case 'chunk':
        return this.#join(position, entry);
      case 'unreadable':
        return this.#cannotRead(arrival, entry.reason);
      case 'corrupt':
        return this.#corrupt(arrival, entry.reason);
    }
  }

  #deliver(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'messages' }>): Verdict {
    if (entry.deliverable === undefined) return { kind: 'deliver', messages: entry.messages };
    const batch = this.#parts.acks.batches.arrived(position, entry.deliverable, entry.compacted);
    const { deliverable, unacknowledged } = batch;
    if (unacknowledged.count > deliverable.count && this.#parts.spec.transactionalAcks === false)
      this.#parts.withheld(batch);
    // Every message is already acknowledged or compacted. Acknowledge the entry, or it stays in the backlog.
    if (unacknowledged.isEmpty || (deliverable.isEmpty && entry.compacted !== undefined))
      return { kind: 'discard', entries: [position] };
    if (deliverable.count === entry.messages.length) return { kind: 'deliver', messages: entry.messages };
    return { kind: 'deliver', messages: entry.messages.filter(({ id }) => deliverable.has(id.batchIndex)) };
  }

  #join(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'chunk' }>): Verdict {
    const fields = withStoredPayload(entry.whole, Buffer.alloc(0), 'it is a chunk');
    const verdict = this.#chunks.add(position, entry.chunk, entry.whole.entry.payload, fields);
    switch (verdict.kind) {
      case 'buffered':
        return IGNORE;
      case 'discard':
        return { kind: 'discard', entries: [position] };
      case 'redeliver':
        return verdict;
      case 'joined':
        return this.#deliverJoined(entry, verdict);
    }
  }

  #deliverJoined(
    { whole, chunk }: Extract<DecodedEntry, { kind: 'chunk' }>,
    { message: joined, requestedRedeliveries: askedBack }: Extract<ChunkVerdict, { kind: 'joined' }>,
  ): Verdict {
    const { first, last, entries, payload } = joined;
    const message = decodeJoined(whole, payload, { first, last, clientRedeliveries: askedBack });
    if (message.unreadable !== undefined && !this.#deliversUnreadable) {
      this.#unreadable.leaveUnacknowledged(first, message.unreadable);
      return IGNORE;
    }
    const { key, publishTimeMs } = chunk;
    this.#parts.acks.chunked.joined(new ChunkedMessage({ key, publishTimeMs, first, last }, entries));
    return { kind: 'deliver', messages: [message] };
  }

  #corrupt(arrival: Arrival, reason: string): Verdict {
    const { topic, spec, logger } = this.#parts;
    const { position } = arrival;
    // On Key_Shared, later messages of the key would overtake a single redelivery. On Exclusive and Failover, the broker
    // can lose a rewind that follows a delivery this closely, and would then never resend the entry.
    const resubscribes = spec.type !== 'shared';
    const shouldRedeliver =
      !topic.startsWith('non-persistent:') && this.#corruptEntries.arrivedCorrupt(position, !resubscribes);
    if (!shouldRedeliver) return this.#cannotRead(arrival, reason);
    logger?.error(`${this.#unreadable.nameOf(position)} is corrupt and is requested again: ${reason}`);
    return resubscribes ? { kind: 'resubscribe' } : { kind: 'redeliver', entries: [position] };
  }

  #cannotRead(arrival: Arrival, reason: string): Verdict {
    if (this.#deliversUnreadable) {
      if (inexactReason(arrival.message) === undefined)
        return { kind: 'deliver', messages: [unreadableMessage(arrival, reason)] };
      const text = `${this.#unreadable.nameOf(arrival.position)} cannot be acknowledged by this client: ${reason}; consume or skip it with another client, then unload the topic`;
      this.#stall.set(new PulseworkError('MESSAGE_ID_INVALID', text));
    }
    this.#unreadable.leaveUnacknowledged(arrival.position, reason);
    return IGNORE;
  }
}
