// Encodes the payloads of the outgoing messages that wait in a table, so that a copy of the database does not show what the
// topic would hide.
import { PulseworkError, toError } from '../base/errors.js';
import type { ProducerOptions } from '../message/producer-options.js';
import type { WorkflowCodec } from './workflow-codec.js';

/** Whether a message with these options is encrypted on its topic, but would be stored in clear text. */
export function wouldLoseEncryption(producer: ProducerOptions | undefined, codec: WorkflowCodec | undefined): boolean {
  return codec === undefined && producer?.encryptWith !== undefined;
}

export function lostEncryptionError(topic: string): PulseworkError {
  const rule = 'the topic has "encryptWith", but the database would hold the message in clear text';
  const remedy = 'set "workflowCodec" in the config, or pass it to outbox.open() in a process without a runtime';
  return new PulseworkError('PUBLISH_REFUSED', `message for topic ${JSON.stringify(topic)}: ${rule}; ${remedy}`);
}

export function sealPayload(payload: Uint8Array | null, codec: WorkflowCodec): Uint8Array | null {
  // A codec may change its input, which is still to be published.
  return payload && codec.encode(new Uint8Array(payload));
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN without the codec or its key */
export function unsealPayload(payload: Uint8Array | null, codec: WorkflowCodec | undefined): Uint8Array | null {
  if (codec === undefined) {
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', 'a stored message is encoded; set the "workflowCodec" option');
  }
  try {
    return payload && codec.decode(payload);
  } catch (cause) {
    const message = `"workflowCodec" cannot decode a stored message: ${toError(cause).message}`;
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', message, { cause });
  }
}
