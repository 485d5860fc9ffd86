// Routes calls on a multi-topic subscription to its parts, one per topic or partition. Shared by all transports.
import { PulseworkError, describeValue } from '../base/errors.js';
import { groupBy } from '../base/group-by.js';
import { checkMessageId, checkMessageIdList, type MessageId } from '../message/message-id.js';

/** Parts by full topic name. A Map satisfies this interface. */
export interface PerTopicMap<P> {
  readonly size: number;
  get(topic: string): P | undefined;
  values(): Iterable<P>;
}

export type SeekTarget = MessageId | Date | 'earliest' | 'latest';

/**
 * Finds the part that delivered a message. An id without a topic matches if there is only one part.
 * @throws PulseworkError MESSAGE_ID_INVALID
 */
export function findByMessageTopic<P>(parts: PerTopicMap<P>, id: MessageId): P | undefined {
  checkMessageId(id);
  const part = parts.get(id.topic);
  if (part !== undefined || id.topic !== '' || parts.size !== 1) return part;
  const [only] = parts.values();
  return only;
}

/** The error for an id from a topic outside the subscription. */
export function foreignMessageIdError(subscription: string, id: MessageId): PulseworkError {
  const rule = `subscription "${subscription}" does not consume topic ${describeValue(id.topic)}, which this message id belongs to`;
  return new PulseworkError('MESSAGE_ID_INVALID', rule);
}

/** Groups ids by part, preserving order. @throws PulseworkError MESSAGE_ID_INVALID if `ids` is not an array. */
export function groupIdsByTopic<P>(ids: readonly MessageId[], partFor: (id: MessageId) => P): Map<P, MessageId[]> {
  checkMessageIdList(ids);
  return groupBy(ids, partFor);
}

/**
 * Whether the target is a message id, which moves only its own part. Other targets move all parts.
 * @throws PulseworkError MESSAGE_ID_INVALID for an invalid target.
 */
export function isMessageIdTarget(to: SeekTarget): to is MessageId {
  if (to === 'earliest' || to === 'latest') return false;
  if (to instanceof Date && !Number.isNaN(to.getTime())) return false;
  if (typeof to === 'object' && (to as unknown) !== null && !(to instanceof Date)) return true;
  const rule = `seek expects a message id, a valid Date, "earliest" or "latest", got ${describeValue(to)}`;
  throw new PulseworkError('MESSAGE_ID_INVALID', rule);
}
