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
import { SuspectEntries } from './suspect-entries.js';

export type Verdict =
  | { readonly kind: 'hand-on'; readonly messages: readonly ReceivedMessage[] }
  /** Acknowledge it. */
  | { readonly kind: 'get-rid'; readonly entries: readonly EntryPosition[] }
  | { readonly kind: 'redeliver'; readonly entries: readonly EntryPosition[] }
  /** Register anew, so that the broker resends everything unacknowledged in order and permits start from zero. */
  | { readonly kind: 'resubscribe' }
  /** Neither delivered nor acknowledged: it is kept here, or another consumer, or a later version of this one, may read it. */
  | { readonly kind: 'leave' };

const LEAVE: Verdict = { kind: 'leave' };

export interface EntryIntakeParts {
  readonly topic: string;
  readonly spec: Pick<SubscriptionSpec, 'subscription' | 'type' | 'deliverUnreadable' | 'transactionalAcks'>;
  readonly reports: StallReporter;
  readonly acks: EntryAcks;
  readonly chunkLimits: ChunkLimits;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** Whether the broker may send more now. */
  readonly mayArrive: () => boolean;
  /** Reports a batch with messages that another consumer has acknowledged. */
  readonly withheld: (batch: BatchEntry) => void;
  /** Applies a verdict that was not triggered by an arrival. */
  readonly judged: (verdict: Verdict) => void;
}

export class EntryIntake {
  readonly #parts: EntryIntakeParts;
  readonly #chunks: ChunkJoiner;
  readonly #suspects = new SuspectEntries();
  readonly #unreadable: UnreadableEntries;
  readonly #delivers: boolean;
  readonly #stall: StallSlot;

  constructor(parts: EntryIntakeParts) {
    this.#parts = parts;
    const { topic, chunkLimits: limits, acks, clock, logger, mayArrive, judged } = parts;
    const { subscription, type, deliverUnreadable = false } = parts.spec;
    this.#delivers = deliverUnreadable;
    this.#stall = new StallSlot(parts.reports, { kind: 'unreadable-entry', topic, subscription });
    this.#unreadable = new UnreadableEntries(topic, logger);
    this.#chunks = new ChunkJoiner({
      ...{ limits, acks: acks.chunked, clock, canReceive: mayArrive },
      unreadable: this.#unreadable,
      deliver: deliverUnreadable ? (message) => judged({ kind: 'hand-on', messages: [message] }) : undefined,
      returnToBroker:
        deliverUnreadable && type === 'key-shared' ? (entries) => judged({ kind: 'redeliver', entries }) : undefined,
      discard: (entries) => judged({ kind: 'get-rid', entries }),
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
    return Math.max(0, brokersCount - this.#suspects.askedBack(position));
  }

  judge(arrival: Arrival, entry: DecodedEntry): Verdict {
    const { position } = arrival;
    this.#unreadable.arrived(position);
    switch (entry.kind) {
      case 'messages':
        return this.#handOn(position, entry);
      case 'marker':
        return { kind: 'get-rid', entries: [position] };
      case 'chunk':
        return this.#join(position, entry);
      case 'unreadable':
        return this.#cannotRead(arrival, entry.reason);
      case 'corrupt':
        return this.#corrupt(arrival, entry.reason);
    }
  }

  #handOn(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'messages' }>): Verdict {
    if (entry.left === undefined) return { kind: 'hand-on', messages: entry.messages };
    const batch = this.#parts.acks.batches.arrived(position, entry.left, entry.gone);
    const { left, own } = batch;
    if (own.count > left.count && this.#parts.spec.transactionalAcks === false) this.#parts.withheld(batch);
    // Every message is already acknowledged or compacted. Acknowledge the entry, or it stays in the backlog.
    if (own.isEmpty || (left.isEmpty && entry.gone !== undefined)) return { kind: 'get-rid', entries: [position] };
    if (left.count === entry.messages.length) return { kind: 'hand-on', messages: entry.messages };
    return { kind: 'hand-on', messages: entry.messages.filter(({ id }) => left.has(id.batchIndex)) };
  }

  #join(position: EntryPosition, entry: Extract<DecodedEntry, { kind: 'chunk' }>): Verdict {
    const fields = withStoredPayload(entry.whole, Buffer.alloc(0), 'it is a chunk');
    const verdict = this.#chunks.add(position, entry.chunk, entry.whole.entry.payload, fields);
    switch (verdict.kind) {
      case 'buffered':
        return LEAVE;
      case 'discard':
        return { kind: 'get-rid', entries: [position] };
      case 'redeliver':
        return verdict;
      case 'joined':
        return this.#handOnJoined(entry, verdict);
    }
  }

  #handOnJoined(
    { whole, chunk }: Extract<DecodedEntry, { kind: 'chunk' }>,
    { message: joined, requestedRedeliveries: askedBack }: Extract<ChunkVerdict, { kind: 'joined' }>,
  ): Verdict {
    const { first, last, entries, payload } = joined;
    const message = decodeJoined(whole, payload, { first, last, askedBack });
    if (message.unreadable !== undefined && !this.#delivers) {
      this.#unreadable.leaveUnacknowledged(first, message.unreadable);
      return LEAVE;
    }
    const { key, publishTimeMs } = chunk;
    this.#parts.acks.chunked.joined(new ChunkedMessage({ key, publishTimeMs, first, last }, entries));
    return { kind: 'hand-on', messages: [message] };
  }

  #corrupt(arrival: Arrival, reason: string): Verdict {
    const { topic, spec, logger } = this.#parts;
    const { position } = arrival;
    // On Key_Shared, later messages of the key would overtake a single redelivery. On Exclusive and Failover, the broker
    // can lose a rewind that follows a delivery this closely, and would then never resend the entry.
    const resubscribes = spec.type !== 'shared';
    const again = topic.startsWith('persistent:') && this.#suspects.arrivedCorrupt(position, !resubscribes);
    if (!again) return this.#cannotRead(arrival, reason);
    logger?.error(`${this.#unreadable.nameOf(position)} is corrupt and is requested again: ${reason}`);
    return resubscribes ? { kind: 'resubscribe' } : { kind: 'redeliver', entries: [position] };
  }

  #cannotRead(arrival: Arrival, reason: string): Verdict {
    if (this.#delivers) {
      if (inexactReason(arrival.message) === undefined)
        return { kind: 'hand-on', messages: [unreadableMessage(arrival, reason)] };
      const text = `${this.#unreadable.nameOf(arrival.position)} cannot be acknowledged by this client: ${reason}; consume or skip it with another client, then unload the topic`;
      this.#stall.set(new PulseworkError('MESSAGE_ID_INVALID', text));
    }
    this.#unreadable.leaveUnacknowledged(arrival.position, reason);
    return LEAVE;
  }
}
