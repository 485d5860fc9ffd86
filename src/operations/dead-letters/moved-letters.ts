// Publishes a letter at the end of its topic again, where it keeps its id and is visible to one subscription only.
import { randomUUID } from 'node:crypto';
import type { CopyPublisher } from '../../core/client/message-copies.js';
import type { EncodedMessage, ReceivedMessage } from '../../core/message/message.js';
import { MOVED_FOR_PROPERTY, MOVED_FROM_PROPERTY } from '../../core/outcome/dead-letter.js';

/** Any client may copy or set a property, but a message never inherits the name of its producer. */
const PRODUCER_PREFIX = 'pulsework-dead-letter-mover-';

export interface MoveMarker {
  readonly id: string | undefined;
  readonly subscription: string;
}

/** Undefined unless `prepareMove` published this very message. */
export function moveMarkerOf({ producerName, properties }: ReceivedMessage): MoveMarker | undefined {
  const subscription = properties[MOVED_FOR_PROPERTY];
  if (subscription === undefined || producerName?.startsWith(PRODUCER_PREFIX) !== true) return undefined;
  return { id: properties[MOVED_FROM_PROPERTY], subscription };
}

/** Opens the producer, and returns a function that publishes the copy. */
export function prepareMove(
  copies: CopyPublisher,
  topic: string,
  copy: EncodedMessage,
  { id, subscription, failedAtMs }: MoveMarker & { readonly failedAtMs: number },
): Promise<() => Promise<unknown>> {
  const { [MOVED_FROM_PROPERTY]: _previous, ...original } = copy.properties;
  const properties = {
    ...original,
    ...(id !== undefined && { [MOVED_FROM_PROPERTY]: id }),
    [MOVED_FOR_PROPERTY]: subscription,
    'pulsework-last-failure-time': new Date(failedAtMs).toISOString(),
  };
  const newProducerName = (): string => PRODUCER_PREFIX + randomUUID();
  return copies.prepare(topic, { ...copy, properties }, { subscription, newProducerName });
}
