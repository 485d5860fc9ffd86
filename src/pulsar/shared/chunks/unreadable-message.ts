// Marks a message as unreadable, and adds the properties that an operator needs to recover it from its dead letter.
import type { ReceivedMessage } from '../../../core/message/message.js';
import { copyProperties } from '../../../core/message/properties.js';

export function markUnreadable(
  message: ReceivedMessage,
  reason: string,
  added: Readonly<Record<string, string>>,
): ReceivedMessage {
  return { ...message, properties: Object.assign(copyProperties(message.properties), added), unreadable: reason };
}
