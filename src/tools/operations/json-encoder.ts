// Converts JSON text to the payload format of a topic.
import { bytesCodec, jsonCodec, textCodec, type Codec, type EncodedPayload } from '../../core/message/codec.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';
import type { Topic } from '../../core/message/topic.js';
import { decodeBase64Objects } from '../../schemas/base64-input.js';
import { UnknownFieldError } from '../../schemas/edits.js';
import { parseLossless, quoteLongFractions } from '../../schemas/lossless-json-codec.js';
import { loadAutoCodec, writesJsonSchema } from '../../schemas/installed-codec.js';

export interface JsonEncoder {
  readonly schema: SchemaInfo | undefined;
  /** @throws if the value does not fit the format. */
  encode(text: string): EncodedPayload;
}

/** The application's codec takes precedence over the topic's registered schema. */
export async function createJsonEncoder(
  declared: Partial<Pick<Topic<never>, 'codec' | 'tombstones'>> | undefined,
  registered: SchemaInfo | undefined,
): Promise<JsonEncoder> {
  const codec = await chooseCodec(declared?.codec ?? jsonCodec, registered);
  const schema = codec.pulsar?.schema;
  return {
    schema,
    encode: (text) => ({
      ...(text === 'null' && declared?.tombstones === true ? { payload: null } : encode(text, codec)),
      schema,
    }),
  };
}

async function chooseCodec(declared: Codec, registered: SchemaInfo | undefined): Promise<Codec> {
  if (writesJsonSchema(declared)) return declared;
  const isGeneric = isRawJsonCodec(declared) || declared.pulsar !== undefined;
  const schema = declared.pulsar?.schema ?? (isGeneric ? registered : undefined);
  if (schema === undefined) return isGeneric ? jsonCodec : declared;
  // A PROTOBUF schema does not describe the full encoding.
  if (schema.type !== 'protobuf') return (await loadAutoCodec(declared)).codecFor(schema);
  throw new TypeError('JSON cannot be converted for a PROTOBUF schema; publish from code with protobufCodec()');
}

function isRawJsonCodec(codec: Codec): boolean {
  return codec.writesPlainJson === true || codec === bytesCodec;
}

function encode(text: string, codec: Codec): EncodedPayload {
  const schema = codec.pulsar?.schema;
  const isText = codec === textCodec || schema?.type === 'string';
  if (codec === jsonCodec || (isText && !text.startsWith('"'))) return { payload: Buffer.from(text) };
  const value = parseLossless(schema?.definition.includes('"decimal"') === true ? quoteLongFractions(text) : text);
  try {
    return encodeRejectingUnknownFields(value, codec);
  } catch (error) {
    // Only a rejected value is converted, because a union may have a branch that stores the object as it is.
    if (schema === undefined || !text.includes('"base64"')) throw error;
    return encodeRejectingUnknownFields(decodeBase64Objects(value, schema), codec);
  }
}

/** @throws TypeError if the codec would drop a field. */
export function encodeRejectingUnknownFields(value: unknown, codec: Codec): EncodedPayload {
  const schema = codec.pulsar?.schema;
  if (codec.pulsar?.encodeWithKey !== undefined) {
    const pair = codec.pulsar.encodeWithKey(value);
    assertNoDroppedFields(value, codec.pulsar.decoderFor(schema)(pair.payload, pair.key), '');
    return pair;
  }
  const payload = codec.encode(value);
  if (['avro', 'json', 'key-value'].includes(String(schema?.type))) {
    assertNoDroppedFields(value, codec.decode(payload), '');
  }
  return { payload };
}

/** Record codecs drop unknown fields, which would hide a misspelled name. */
function assertNoDroppedFields(given: unknown, stored: unknown, path: string): void {
  if (typeof given !== 'object' || given === null || given instanceof Uint8Array) return;
  for (const [name, field] of Object.entries(given)) {
    const storedField = (stored as Record<string, unknown> | null)?.[name];
    if (storedField === undefined && field !== null && field !== undefined) throw new UnknownFieldError(path + name);
    assertNoDroppedFields(field, storedField, `${path}${name}.`);
  }
}
