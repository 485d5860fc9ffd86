// Publishes a letter at the end of its topic again, where it keeps its id and is visible to one subscription only.
import { randomUUID } from 'node:crypto';
import type { MessageCopyPublisher } from '../../../core/client/message-copies.js';
import type { EncodedMessage, ReceivedMessage } from '../../../core/message/message.js';
import { TARGET_SUBSCRIPTION_PROPERTY, MOVED_FROM_ID_PROPERTY } from '../../../core/outcome/dead-letter.js';
import { LAST_FAILURE_TIME_PROPERTY } from '../../../core/outcome/failure-properties.js';

/** Any client may copy or set a property, but a message never inherits the name of its producer. */
const MOVER_PRODUCER_NAME_PREFIX = 'pulsework-dead-letter-mover-';

export interface MovedLetterInfo {
  readonly id: string | undefined;
  readonly subscription: string;
}

/** Undefined unless `prepareMoveToEndOfTopic` published this very message. */
export function readMovedLetterInfo({ producerName, properties }: ReceivedMessage): MovedLetterInfo | undefined {
  const subscription = properties[TARGET_SUBSCRIPTION_PROPERTY];
  if (subscription === undefined || producerName?.startsWith(MOVER_PRODUCER_NAME_PREFIX) !== true) return undefined;
  return { id: properties[MOVED_FROM_ID_PROPERTY], subscription };
}

/** Opens the producer, and returns a function that publishes the copy. */
export function prepareMoveToEndOfTopic(
  copies: MessageCopyPublisher,
  topic: string,
  copy: EncodedMessage,
  { id, subscription, failedAtMs }: MovedLetterInfo & { readonly failedAtMs: number },
): Promise<() => Promise<unknown>> {
  const { [MOVED_FROM_ID_PROPERTY]: _previous, ...original } = copy.properties;
  const properties = {
    ...original,
    ...(id !== undefined && { [MOVED_FROM_ID_PROPERTY]: id }),
    [TARGET_SUBSCRIPTION_PROPERTY]: subscription,
    [LAST_FAILURE_TIME_PROPERTY]: new Date(failedAtMs).toISOString(),
  };
  const newProducerName = (): string => MOVER_PRODUCER_NAME_PREFIX + randomUUID();
  return copies.preparePublish(topic, { ...copy, properties }, { subscription, newProducerName });
}
