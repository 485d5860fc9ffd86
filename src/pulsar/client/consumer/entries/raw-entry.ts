// Decrypts an entry that a worker without the key has dead-lettered as it was stored.
import { toError } from '../../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { ENTRY_METADATA_PROPERTY } from '../../../../core/message/unreadable-properties.js';
import type { Entry } from '../../protocol/frames.js';
import { decodeIntactEntry, type EntryContext } from './entry-decoder.js';

/** As `toUnreadableWithRawPayload` writes it. */
interface RecordedMetadata extends Omit<Entry['metadata'], 'encryptionKeys' | 'encryptionParam' | 'schemaVersion'> {
  readonly encryptionKeys?: readonly { readonly key: string; readonly value: string }[];
  readonly encryptionParam?: string;
  readonly schemaVersion?: string;
  readonly schemaTopic?: string;
}

/** Implements `BrowsingTransport.decryptRawEntry`. */
export async function decryptRawEntry(
  letter: ReceivedMessage,
  originTopic: string,
  { encryption, maxDecompressedBytes }: Pick<EntryContext, 'encryption' | 'maxDecompressedBytes'>,
): Promise<readonly ReceivedMessage[] | string | undefined> {
  try {
    const recorded = JSON.parse(letter.properties[ENTRY_METADATA_PROPERTY] ?? 'null') as RecordedMetadata | null;
    if (recorded?.encryptionKeys === undefined || (recorded.numChunksFromMsg ?? 1) > 1) return undefined;
    const metadata = {
      ...recorded,
      encryptionKeys: recorded.encryptionKeys.map(({ key, value }) => ({ key, value: fromBase64(value) })),
      encryptionParam: fromBase64(recorded.encryptionParam),
      schemaVersion: fromBase64(recorded.schemaVersion),
    };
    const { ledgerId, entryId, partition } = letter.id;
    const decoded = await decodeIntactEntry(
      { consumerId: 0, messageId: { ledgerId, entryId } },
      { metadata, payload: Buffer.from(letter.payload ?? []) },
      {
        topic: recorded.schemaTopic ?? originTopic,
        partition,
        redeliveryCount: 0,
        connectionGeneration: letter.connection,
        maxChunkedMessageBytes: 0,
        maxDecompressedBytes,
        encryption,
      },
    );
    if (decoded.kind === 'unreadable') return decoded.reason;
    return decoded.kind === 'messages' ? decoded.messages : undefined;
  } catch (error) {
    return `its property "${ENTRY_METADATA_PROPERTY}" is invalid: ${toError(error).message}`;
  }
}

function fromBase64(text = ''): Buffer {
  return Buffer.from(text, 'base64');
}
