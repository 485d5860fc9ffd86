// Recovers the messages of a letter whose entry reached the worker before its decryption key.
import { copyMessageWithContent } from '../../../core/client/message-copies.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { EncodedMessage, ReceivedMessage } from '../../../core/message/message.js';
import {
  ESTIMATED_TIME_PROPERTY,
  FIRST_PUBLISH_TIME_PROPERTY,
  type MessageOrigin,
} from '../../../core/message/origin.js';
import { SCHEMA_PROPERTY } from '../../../core/message/schemas/schema-info.js';
import { ENTRY_METADATA_PROPERTY } from '../../../core/message/unreadable-properties.js';
import { REDRIVE_COUNT_PROPERTY } from '../../../core/outcome/redrive-count.js';
import type { SweepDependencies } from './letter-removal-sweep.js';
import type { StoredLetter } from './stored-letter.js';

/** A message that replaces a letter. */
export interface RedriveCopy {
  readonly id: MessageId;
  readonly message: EncodedMessage;
  readonly origin: MessageOrigin;
}

const PROPERTIES_OF_WHOLE_BATCH: readonly string[] = [
  REDRIVE_COUNT_PROPERTY,
  FIRST_PUBLISH_TIME_PROPERTY,
  ESTIMATED_TIME_PROPERTY,
];

/** Returns the copies or the reason to skip the letter. Undefined unless the letter holds a whole encrypted entry. */
export async function loadDecryptedCopies(
  letter: StoredLetter,
  originTopic: string,
  { scan, payloadCodec }: SweepDependencies,
): Promise<readonly RedriveCopy[] | string | undefined> {
  const { message: raw, origin } = letter;
  const messages = await scan.transport.decryptRawEntry?.(raw, originTopic);
  if (typeof messages === 'string') return `the letter holds a raw entry that cannot be read: ${messages}`;
  // The messages of a batch inside a batch of letters would have no ids of their own.
  if (messages === undefined || (messages.length > 1 && raw.id.batchSize > 1)) return undefined;
  const { [ENTRY_METADATA_PROPERTY]: _entry, ...own } = letter.redriveProperties();
  const shared = Object.fromEntries(Object.entries(own).filter(([name]) => PROPERTIES_OF_WHOLE_BATCH.includes(name)));
  const copies: RedriveCopy[] = [];
  for (const decrypted of messages) {
    const { batchIndex, batchSize } = decrypted.id;
    const isBatched = batchIndex >= 0;
    const message = isBatched ? decrypted : withFieldsOfLetter(decrypted, raw);
    const content = await payloadCodec.loadCopyablePayload({ message });
    if (typeof content === 'string') return content;
    copies.push({
      id: messages.length > 1 ? { ...raw.id, batchIndex, batchSize } : raw.id,
      message: copyMessageWithContent(message, content, isBatched ? { ...message.properties, ...shared } : own),
      origin: isBatched ? { ...origin, originId: `${origin.originId}:${batchIndex}` } : origin,
    });
  }
  return copies;
}

/** Outside a batch, only the payload is encrypted. A schema of `null` describes the raw bytes, and not the message. */
function withFieldsOfLetter(decrypted: ReceivedMessage, letter: ReceivedMessage): ReceivedMessage {
  const { key, orderingKey, eventTimeMs, properties } = letter;
  return { ...decrypted, key, orderingKey, eventTimeMs, ...(properties[SCHEMA_PROPERTY] !== 'null' && { properties }) };
}
