// A handler that passes `delivery.properties` to a publisher also passes its input's `pulsework-message-id`. Consumers would
// then drop different messages as duplicates, so each gets an id of its own.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import {
  CAUSATION_ID_PROPERTY,
  CORRELATION_ID_PROPERTY,
  MESSAGE_ID_PROPERTY,
} from '../../core/message/id-properties.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import { copyProperties } from '../../core/message/properties.js';
import { sha256 } from '../../system/sha256.js';
import { currentDelivery } from '../../system/current-delivery.js';

const MAX_OWN_IDS = 10_000;
const MAX_CONTENTS_PER_ID = 100_000;

const runCountById: Map<string, number> = new Map();
/** For each handled id, the metadata of the first message that was sent with each content hash. */
const firstMetadataById: Map<string, LRUCache<string, string>> = new Map();
/** The latest ids that the application chose. It may publish one again on purpose, even while a handler has it. */
const ownIds: LRUCache<string, true> = countedCache(MAX_OWN_IDS);

/** The ids of the messages that handlers in this process are working on. */
export const handledMessageIds = {
  add(id: string): void {
    runCountById.set(id, (runCountById.get(id) ?? 0) + 1);
  },
  delete(id: string): void {
    const count = runCountById.get(id) ?? 0;
    if (count > 1) runCountById.set(id, count - 1);
    else {
      runCountById.delete(id);
      firstMetadataById.delete(id);
    }
  },
};

/** Sets the ids of a message that application code publishes itself, instead of returning it from a handler. */
export function linkToHandledMessage(topic: string, given: EncodedMessage): EncodedMessage {
  const message = replaceForwardedId(topic, given);
  const delivery = currentDelivery();
  if (delivery === undefined || message.properties[CORRELATION_ID_PROPERTY] !== undefined) return message;
  const properties = copyProperties(message.properties);
  properties[CORRELATION_ID_PROPERTY] = delivery.correlationId ?? delivery.originId;
  return { ...message, properties };
}

/** The new id comes from the old one and the content, so that it stays the same when the handler runs again. */
function replaceForwardedId(topic: string, message: EncodedMessage): EncodedMessage {
  const forwardedId = message.properties[MESSAGE_ID_PROPERTY];
  if (forwardedId === undefined) return message;
  if (!runCountById.has(forwardedId)) ownIds.set(forwardedId, true);
  if (ownIds.has(forwardedId)) return message;
  const hash = sha256([JSON.stringify([forwardedId, topic, effectiveOrderingKey(message)]), message.payload ?? '']);
  const properties = copyProperties(message.properties);
  properties[MESSAGE_ID_PROPERTY] = `forwarded/${distinguish(forwardedId, hash, message).slice(0, 32)}`;
  properties[CAUSATION_ID_PROPERTY] = forwardedId;
  return { ...message, properties };
}

/** The first message with some content keeps the hash of that content, which is its id in earlier releases too. */
function distinguish(forwardedId: string, contentHash: string, message: EncodedMessage): string {
  const { key, properties, eventTimeMs, deliverAtMs } = message;
  const metadata = sha256([
    contentHash,
    JSON.stringify([key, Object.entries(properties).sort(), eventTimeMs, deliverAtMs]),
  ]);
  const firstByContent = firstMetadataById.get(forwardedId) ?? countedCache<string>(MAX_CONTENTS_PER_ID);
  const first = firstByContent.get(contentHash) ?? metadata;
  firstMetadataById.set(forwardedId, firstByContent.set(contentHash, first));
  return first === metadata ? contentHash : metadata;
}
