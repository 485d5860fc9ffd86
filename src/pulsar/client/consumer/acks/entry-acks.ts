// Maps message ids to the units that the broker settles: an entry, part of a batch, or the chunks of a message.
import type { EntryPosition, MessageId } from '../../../../core/message/message-id.js';
import { BatchAcks, ackItemToIdData, type AckItem as BatchAckItem } from './batch-acks.js';
import { ChunkedMessageAckTracker, ChunkedMessage } from '../../../shared/chunks/chunked-message-ack-tracker.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';
import type { SeekTarget } from '../../../../core/client/topic-parts.js';

/** The target of an acknowledgement. Batch and chunk state is read at send time. */
export type AckItem = BatchAckItem | ChunkedMessage;

/** Estimates how many ids an item adds to a command. */
export function countMessageIds(item: AckItem): number {
  return item instanceof ChunkedMessage ? item.entries.length : 1;
}

export function ackItemsToIdData(items: Iterable<AckItem>): readonly MessageIdData[] {
  const ids: MessageIdData[] = [];
  for (const item of items) {
    if (item instanceof ChunkedMessage) ids.push(...item.entriesToAcknowledge().map(toEntryIdData));
    else ids.push(ackItemToIdData(item));
  }
  return ids;
}

export class EntryAcks {
  readonly batchAcks = new BatchAcks();
  readonly chunkedAcks = new ChunkedMessageAckTracker();

  /** @throws PulseworkError MESSAGE_ID_INVALID when `id` cannot be acknowledged. */
  checkMessageId(id: MessageId): void {
    this.batchAcks.checkMessageId(id);
  }

  /** Returns the item to send to acknowledge `id`, which must have passed `check`. */
  acknowledge(id: MessageId): AckItem {
    return this.chunkedAcks.get(id) ?? this.batchAcks.acknowledge(id);
  }

  /** Returns the items for a cumulative acknowledgement, one per command. */
  acknowledgeThrough(id: MessageId): readonly AckItem[] {
    this.chunkedAcks.onCumulativeAck(id);
    return this.batchAcks.acknowledgeThrough(id);
  }

  /** Call when the broker has confirmed `items`. */
  onAcksConfirmed(items: Iterable<AckItem>): void {
    for (const item of items) {
      if (item instanceof ChunkedMessage) this.chunkedAcks.onAckConfirmed(item);
      else this.batchAcks.onAckConfirmed(item);
    }
  }

  /** Call when messages are returned to the broker. @returns their distinct entries. */
  markNacked(ids: readonly MessageId[]): readonly EntryPosition[] {
    const entries = this.chunkedAcks.releaseForRedelivery(ids);
    for (const entry of entries) this.batchAcks.markNacked(entry);
    return entries;
  }

  /** Builds the ids of failed messages. A batched message includes its index and the batch's ack set (K-21). */
  toNackIdData(ids: readonly MessageId[]): readonly MessageIdData[] {
    return ids.map((id) => {
      if (id.batchIndex < 0) return toEntryIdData(id);
      return { ...toEntryIdData(id), batchIndex: id.batchIndex, ackSet: this.batchAcks.deliverableAckSetOf(id) };
    });
  }

  /** Adds the first chunk's position if the id of a chunked message lacks it. */
  resolveSeekTarget(to: SeekTarget): SeekTarget {
    if (typeof to !== 'object' || to instanceof Date) return to;
    return { ...to, firstChunk: to.firstChunk ?? this.chunkedAcks.get(to)?.first };
  }

  /** Call when another consumer takes over all messages. */
  markAllNacked(): void {
    this.batchAcks.markAllNacked();
  }

  /** Call on each new registration, after which the broker redelivers everything. */
  onSubscribed(): void {
    this.batchAcks.resetAfterSubscribe();
    this.chunkedAcks.onSubscribed();
  }
}

/** Omits the partition, which the broker knows from the topic. */
export function toEntryIdData({ ledgerId, entryId }: EntryPosition): MessageIdData {
  return { ledgerId, entryId };
}
