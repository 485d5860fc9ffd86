// An outgoing message is encoded while it waits in the store. The relay decodes it just before it publishes it, so a
// message that this worker cannot decode holds up only its own workflow.
import { jsonCodec } from '../../core/message/codec.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { fromRecordedMessage, type RecordedMessage } from '../../core/formats/recorded-outcome.js';
import { decodeValue, encodeValue, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { OutgoingRow } from '../../ports/workflow/workflow-store.js';

const ENCODED_ROW_PROPERTY_NAME = 'pulsework-encoded-row';

export function encodeRow({ messageId, message }: OutgoingRow, codec: WorkflowCodec): OutgoingRow {
  const payload = Buffer.from(jsonCodec.encode(encodeValue(message, codec))).toString('base64');
  return { messageId, message: { topic: message.topic, payload, properties: { [ENCODED_ROW_PROPERTY_NAME]: 'true' } } };
}

export function isEncodedRow({ properties }: EncodedMessage): boolean {
  return ENCODED_ROW_PROPERTY_NAME in properties;
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN */
export function decodeRow({ payload }: EncodedMessage, codec: WorkflowCodec | undefined): EncodedMessage {
  const recorded = decodeValue(jsonCodec.decode(payload ?? new Uint8Array()), codec) as RecordedMessage;
  return fromRecordedMessage(recorded).message;
}
