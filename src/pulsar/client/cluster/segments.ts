// The segments of a scalable topic. Each stores the keys whose hashes lie in its range, until a split or merge seals it.
import { murmur3Unsigned, keyToStringOrBase64 } from '../../../core/message/key-hash.js';
import type { MessageKey } from '../../../core/message/message.js';
import { segmentDescriptor } from '../../../core/message/segment-topic-name.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import type { CommandBody } from '../protocol/commands.js';
import { SEGMENT_STATES } from '../protocol/scalable-commands.js';

export type SegmentLayoutData = NonNullable<CommandBody<'SCALABLE_TOPIC_UPDATE'>['layout']>;

export interface Segment {
  /** The name in message ids. It extends the name that the application uses, so `withoutPartition` restores that one. */
  readonly name: string;
  /** The name in commands. */
  readonly brokerName: string;
  /** Higher for newer segments. */
  readonly id: number;
  /** Differs from that of a segment with the same name in a topic that was deleted. */
  readonly identity: string;
  readonly hashStart: number;
  /** Inclusive. */
  readonly hashEnd: number;
  readonly isSealed: boolean;
  readonly sealedAtMs: number | undefined;
  /** Whether it is the classic topic, or one of its partitions, from before a migration. */
  readonly isLegacy: boolean;
}

/**
 * Returns the segments, oldest first, or undefined for a classic topic.
 * @param topic the full name that the application uses, which may be the classic name of a migrated topic.
 */
export function segmentsOf(topic: string, { segments = [] }: SegmentLayoutData): readonly Segment[] | undefined {
  if (segments.every(({ legacyTopicName }) => legacyTopicName !== undefined)) return undefined;
  const path = topic.slice(topic.indexOf('://'));
  return segments
    .map((segment): Segment => {
      const { segmentId: id, hashStart, hashEnd, sealedAtMs, legacyTopicName } = segment;
      const descriptor = segmentDescriptor(segment);
      const keepsName = legacyTopicName !== undefined && !isScalableTopic(topic);
      const name = keepsName ? legacyTopicName : `${topic}/${descriptor}`;
      return {
        name,
        id,
        hashStart,
        hashEnd,
        sealedAtMs,
        brokerName: legacyTopicName ?? `segment${path}/${descriptor}`,
        identity: `${name} ${segment.createdAtMs}`,
        isSealed: segment.state === SEGMENT_STATES.sealed,
        isLegacy: legacyTopicName !== undefined,
      };
    })
    .sort((a, b) => a.id - b.id);
}

/** The 16 bits that select a key's segment, as in Java's V5 client. */
export function segmentRoutingHash(key: MessageKey): number {
  return murmur3Unsigned(keyToStringOrBase64(key)) >>> 16;
}

/**
 * Whether `older` can hold earlier messages of a key in `newer`. This compares ranges instead of following parents,
 * because the broker removes a drained segment even if its own parent still has a backlog.
 */
export function mayHoldEarlierMessagesOfKeys(older: Segment, newer: Segment): boolean {
  if (newer.isLegacy || older.id >= newer.id) return false;
  // A classic topic routed its keys by another hash.
  return older.isLegacy || (older.hashStart <= newer.hashEnd && newer.hashStart <= older.hashEnd);
}
