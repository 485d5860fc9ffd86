// Assigns local ids to messages from non-persistent topics. Brokers send them all with id 0:0, but the runtime
// identifies messages by id.
import type { MessageId } from '../../core/message/message-id.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic } from '../../core/message/topic-name.js';
import type { Clock } from '../../ports/clock.js';
import type { ArrivedMessage } from './arrived-message.js';

/** Whether the topic is non-persistent. Its messages cannot be redelivered, so retries must wait in memory. */
export function isNonPersistent({ topic }: Pick<MessageId, 'topic'>): boolean {
  return isNonPersistentTopic(topic);
}

/** How many of a subscription's topics are non-persistent. A pattern is persistent by default. */
export function classifyNonPersistentTopics({
  topics,
  pattern,
}: Pick<SubscriptionSpec, 'topics' | 'pattern'>): 'none' | 'some' | 'all' {
  const sources = pattern === undefined ? topics : [typeof pattern === 'string' ? pattern : pattern.source];
  const nonPersistent = sources.filter((topic) => isNonPersistent({ topic })).length;
  if (nonPersistent === 0) return 'none';
  return nonPersistent === sources.length ? 'all' : 'some';
}

/** Leaves room to count below 2^53. */
const MAX_FIRST_ENTRY_ID = 2 ** 48;

export class NonPersistentIdGenerator {
  /** Changes with each start, so that derived ids do not repeat after a restart. */
  readonly #syntheticLedgerId: number;
  readonly #random: () => number;
  /** Starts at random, because several workers can start in the same millisecond. */
  #nextEntryId: number | undefined;

  constructor(clock: Clock, random: () => number) {
    this.#random = random;
    this.#syntheticLedgerId = clock.now();
  }

  /** Assigns an id to a non-persistent message. Other messages are returned unchanged. */
  assignSyntheticId(message: ArrivedMessage): ArrivedMessage {
    if (!isNonPersistent(message.id)) return message;
    this.#nextEntryId ??= Math.floor(this.#random() * MAX_FIRST_ENTRY_ID);
    const position = { ledgerId: this.#syntheticLedgerId, entryId: this.#nextEntryId++, batchIndex: -1, batchSize: 0 };
    return { ...message, id: { ...message.id, ...position } };
  }
}
