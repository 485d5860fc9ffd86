// Marks a message as unreadable, and adds the properties that an operator needs to recover it from its dead letter.
import type { ReceivedMessage } from '../../core/message/message.js';
import { copyProperties } from '../../core/message/properties.js';

/** JSON of the entry's Pulsar metadata: compression, batch size, encryption keys and chunk fields. */
export const ENTRY_METADATA_PROPERTY = 'pulsework-entry';
/** JSON list of `[chunk number, bytes]` for the chunks that the payload consists of. */
export const CHUNK_SIZES_PROPERTY = 'pulsework-chunks';

export function markUnreadable(
  message: ReceivedMessage,
  reason: string,
  added: Readonly<Record<string, string>>,
): ReceivedMessage {
  return { ...message, properties: Object.assign(copyProperties(message.properties), added), unreadable: reason };
}
