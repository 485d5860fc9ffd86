// What a publisher must avoid on a topic that is compacted, so that its keys stay readable.
import { textCodec, type Codec, type EncodedPayload } from './codec.js';
import { splitKeyValueSchema } from './schemas/key-value-schema.js';
import type { ProducerOptions } from './producer-options.js';
import type { SchemaInfo } from './schemas/schema-info.js';

export const EMPTY_PROTOBUF_PROBLEM =
  'a Protobuf value whose fields all have their defaults encodes to no bytes, which would delete its key; declare a field as "optional" and set it, or publish null to delete the key';
export const EMPTY_STRING_PROBLEM =
  'an empty string encodes to no bytes, which would delete its key from a table; use JSON for values that can be empty, or publish null to delete the key';

/** The producer cache recognises options fastest by identity. */
const unbatchedByOriginal = new WeakMap<ProducerOptions, ProducerOptions>();

/** Pulsar 4.0 cannot name the last message of a compacted topic that ends in an encrypted batch, so no table could load. */
export function withoutEncryptedBatches(producer: ProducerOptions | undefined): ProducerOptions | undefined {
  if (producer?.encryptWith === undefined) return producer;
  const unbatched = unbatchedByOriginal.get(producer) ?? { ...producer, batching: false };
  unbatchedByOriginal.set(producer, unbatched);
  return unbatched;
}

export function isEmptyProtobufValue(message: EncodedPayload, schema: SchemaInfo | undefined): boolean {
  if (!looksLikeTombstone(message)) return false;
  const type = valueTypeOf(schema);
  return type === 'protobuf' || type === 'protobuf-native';
}

export function isEmptyString(message: EncodedPayload, codec: Codec, schema: SchemaInfo | undefined): boolean {
  return looksLikeTombstone(message) && (codec === textCodec || valueTypeOf(schema) === 'string');
}

/** Compaction takes an empty payload for a tombstone. A message without a key deletes nothing. */
function looksLikeTombstone({ payload, key }: EncodedPayload): boolean {
  return payload?.length === 0 && key !== undefined;
}

function valueTypeOf(schema: SchemaInfo | undefined): SchemaInfo['type'] | undefined {
  return schema?.type === 'key-value' ? splitKeyValueSchema(schema).value.type : schema?.type;
}
