// The origin of a message: the facts that stay the same when it is copied to a retry topic, dead-lettered or redriven.
import { formatMessageId, parseMessageId, type MessageId } from './message-id.js';
import type { ReceivedMessage } from './message.js';
import { copyProperties, type MessageProperties } from './properties.js';
import { fullTopicOrSegmentName, partitionName, segmentIdOf, withoutPartition } from './topic-name.js';

/** A redrive leaves out both times, because handlers may skip stale messages. */
export interface MessageOrigin {
  /** The original message id, in the Java client's format. */
  readonly originId: string;
  /** Full name of the original topic, without a partition, if recorded. */
  readonly originTopic: string | undefined;
  /** The id of the original segment, if the original topic is scalable. */
  readonly originSegment?: number | undefined;
  /** Epoch milliseconds. @default the publish time of the copy */
  readonly publishTimeMs?: number | undefined;
  /** Set if `publishTimeMs` is that of another client's letter. */
  readonly isTimeEstimated?: true | undefined;
  /** Time of the first failure, in epoch milliseconds, if recorded. */
  readonly firstFailureMs?: number | undefined;
}

/** A message that may be a copy of another. */
export interface MessageWithOrigin extends ReceivedMessage {
  /** Set if the copy is on another topic than its original. */
  readonly letter?: MessageOrigin | undefined;
  /** The original's id, if a redrive published the copy to the original's topic. */
  readonly redrivenFromId?: string | undefined;
}

/** Keeps `Delivery.position` the same on retry and dead letters. */
export const ORIGIN_SEGMENT_PROPERTY = 'pulsework-origin-segment';
export const PUBLISH_TIME_PROPERTY = 'pulsework-publish-time';
export const FIRST_FAILURE_TIME_PROPERTY = 'pulsework-first-failure-time';
/** Outlasts a redrive, because the id of a workflow event contains the publish time of its message. */
export const FIRST_PUBLISH_TIME_PROPERTY = 'pulsework-first-publish-time';
/** Marks a copy whose recorded publish time is that of another client's retry letter or dead letter. */
export const ESTIMATED_TIME_PROPERTY = 'pulsework-publish-time-estimated';
/** The original topic and id, separated by a space. */
export const REDRIVEN_FROM_PROPERTY = 'pulsework-redriven-from';
/** The original message's `traceparent`, on dead letters and retry letters. */
export const ORIGIN_TRACEPARENT_PROPERTY = 'pulsework-origin-traceparent';

export function originOf(message: MessageWithOrigin): MessageOrigin & { readonly originTopic: string } {
  const { id, letter, publishTimeMs } = message;
  return {
    originId: originIdOf(message),
    originTopic: letter?.originTopic ?? withoutPartition(id.topic),
    originSegment: originSegmentOf(id, letter),
    publishTimeMs: letter?.publishTimeMs ?? publishTimeMs,
    firstFailureMs: letter?.firstFailureMs,
  };
}

/** False for a retry letter, and for a message that is redriven or replayed. */
export function isOriginalMessage({ letter, redrivenFromId }: MessageWithOrigin): boolean {
  return letter === undefined && redrivenFromId === undefined;
}

/** When the producer published the original. Undefined if another client copied it, because none records that time. */
export function firstPublishTimeOf(message: MessageWithOrigin): number | undefined {
  const { properties, letter, publishTimeMs } = message;
  if (isOriginalMessage(message)) return publishTimeMs;
  if (letter?.isTimeEstimated || properties[ESTIMATED_TIME_PROPERTY] !== undefined) return undefined;
  return parseNaturalNumber(properties[FIRST_PUBLISH_TIME_PROPERTY]) ?? letter?.publishTimeMs;
}

export function originIdOf({ id, letter, redrivenFromId }: MessageWithOrigin): string {
  return letter?.originId ?? redrivenFromId ?? formatMessageId(id);
}

/** The segment that a message was first stored in. */
export function originSegmentOf(id: MessageId, letter: MessageOrigin | undefined): number | undefined {
  return letter === undefined ? segmentIdOf(id.topic) : letter.originSegment;
}

/** The id of the original message. Undefined if the recorded text is not an id. */
export function originalIdOf({ originId }: MessageOrigin): MessageId | undefined {
  try {
    // Java writes the id of a chunked message as `first;last`.
    return parseMessageId(originId.slice(originId.lastIndexOf(';') + 1));
  } catch {
    return undefined;
  }
}

/** Looks up a message's source, such as its codec. The keys may be topics or single partitions. */
export function findByOrigin<T>(bySource: ReadonlyMap<string, T>, origin: MessageOrigin): T | undefined {
  const { originTopic } = origin;
  if (originTopic === undefined) return undefined;
  return (
    bySource.get(partitionName(originTopic, originalIdOf(origin)?.partition ?? -1)) ??
    bySource.get(originTopic) ??
    [...bySource].find(([source]) => withoutPartition(source) === originTopic)?.[1]
  );
}

/** The properties of a copy on a retry topic. The uppercase names are those of the Java client. */
export function originProperties(origin: MessageOrigin): MessageProperties {
  const { originTopic, originId, originSegment, publishTimeMs, firstFailureMs } = origin;
  return {
    ...(originTopic !== undefined && { REAL_TOPIC: originTopic }),
    ORIGIN_MESSAGE_ID: originId,
    ...(originSegment !== undefined && { [ORIGIN_SEGMENT_PROPERTY]: String(originSegment) }),
    ...(publishTimeMs !== undefined && { [PUBLISH_TIME_PROPERTY]: String(publishTimeMs) }),
    ...(firstFailureMs !== undefined && { [FIRST_FAILURE_TIME_PROPERTY]: new Date(firstFailureMs).toISOString() }),
  };
}

/** Reads `originProperties`. Tolerates missing and invalid values. */
export function readOrigin({ id, properties }: Pick<ReceivedMessage, 'id' | 'properties'>): MessageOrigin {
  const firstFailureMs = Date.parse(properties[FIRST_FAILURE_TIME_PROPERTY] ?? '');
  return {
    originId: properties['ORIGIN_MESSAGE_ID'] ?? formatMessageId(id),
    originTopic: parseTopicNameIfValid(properties['REAL_TOPIC']),
    originSegment: parseNaturalNumber(properties[ORIGIN_SEGMENT_PROPERTY]),
    publishTimeMs: parseNaturalNumber(properties[PUBLISH_TIME_PROPERTY]),
    firstFailureMs: Number.isNaN(firstFailureMs) ? undefined : firstFailureMs,
  };
}

/** The properties of a copy on the original's topic. */
export function sourceRedriveProperties({ originTopic, originId }: MessageOrigin): MessageProperties {
  return { [REDRIVEN_FROM_PROPERTY]: `${originTopic} ${originId}` };
}

/** Reads and removes `sourceRedriveProperties`, so that a handler cannot pass its input's identity to other messages. */
export function readSourceRedrive<Message extends MessageWithOrigin>(message: Message): Message {
  if (message.properties[REDRIVEN_FROM_PROPERTY] === undefined) return message;
  const { [REDRIVEN_FROM_PROPERTY]: origin, ...properties } = message.properties;
  // Another client may have forwarded the property from a different topic.
  const prefix = `${withoutPartition(message.id.topic)} `;
  const redrivenFromId = origin.startsWith(prefix) ? origin.slice(prefix.length) : undefined;
  return { ...message, properties: copyProperties(properties), redrivenFromId };
}

export function parseNaturalNumber(text: string | undefined): number | undefined {
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** Ignores an invalid name, because retry and dead letter topic names are derived from it. */
function parseTopicNameIfValid(name: string | undefined): string | undefined {
  try {
    return name === undefined ? undefined : withoutPartition(fullTopicOrSegmentName(name));
  } catch {
    return undefined;
  }
}
