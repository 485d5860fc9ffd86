// The parts that all codecs with a Pulsar schema share.
import type { Codec, EncodedPayload, SchemaBinding, SchemaDecoder } from '../core/message/codec.js';
import { schemaIdentity, type SchemaInfo } from '../core/message/schemas/schema-info.js';
import { unwrapBase64Object } from './edits.js';
import { unwrapRawJsonNumbers } from './lossless-json-codec.js';
import type { RecordSchema } from './record-schema.js';

/** A codec that declares a schema to the broker. */
export interface SchemaCodec<T = unknown> extends Codec<T> {
  readonly pulsar: SchemaBinding<T> & { readonly schema: SchemaInfo };
  /**
   * Encodes a changed value. The parts that equal `shown`, the decoded original, keep their stored form.
   * @internal
   */
  readonly edit?: ((original: EncodedPayload, shown: unknown, edited: unknown) => EncodedPayload) | undefined;
  /** @internal */
  readonly unionSettings?: UnionSettings | undefined;
}

/**
 * Lets the tools treat the unions of a registered schema as the application's codec does. It is plain data, because the
 * codec may come from another copy of the package.
 */
export interface UnionSettings {
  readonly namedUnions?: boolean | undefined;
  /** A schema that was derived from a validator. Only this form has the tags of its variants. */
  readonly derived?: RecordSchema | undefined;
  /** For the parts of a KeyValue codec. */
  readonly key?: UnionSettings | undefined;
  readonly value?: UnionSettings | undefined;
}

export function unionSettingsOf(codec: Codec | undefined): UnionSettings | undefined {
  return (codec as Partial<SchemaCodec> | undefined)?.unionSettings;
}

/** Creates a codec for a registered schema, or returns undefined for a type that it does not handle. */
export type SchemaFormat = (schema: SchemaInfo) => SchemaCodec | undefined;

interface Serializer<T> extends Pick<Codec<T>, 'encode' | 'decode'> {
  /** Creates a decoder for another version of the schema. Without it, `decode` reads every version. */
  readonly decoderForWriterSchema?: (writer: SchemaInfo) => (bytes: Uint8Array) => T;
  /** See `SchemaCodec.edit`. */
  readonly edit?: (bytes: Uint8Array, shown: unknown, edited: unknown) => Uint8Array;
}

const MAX_CACHED_SCHEMAS = 1_000;

export function createSchemaCodec<T>(
  schema: SchemaInfo,
  { encode, decode, decoderForWriterSchema, edit }: Serializer<T>,
): SchemaCodec<T> {
  const decoderFor = memoizePerSchema((writer): SchemaDecoder<T> => {
    requireWriterSchemaType(writer, schema.type);
    const read = decoderForWriterSchema?.(writer) ?? decode;
    return (payload) => (payload === null ? null : read(payload));
  });
  return {
    name: schema.type,
    encode,
    decode,
    edit: ({ payload }, shown, edited) => ({
      payload:
        edit && payload ? edit(payload, shown, edited) : encode(unwrapRawJsonNumbers(unwrapBase64Object(edited)) as T),
    }),
    pulsar: {
      schema,
      needsWriterSchema: decoderForWriterSchema !== undefined,
      decoderFor: (writer) => decoderFor(writer ?? schema),
    },
  };
}

export function requireWriterSchemaType(writer: SchemaInfo, type: string): void {
  if (writer.type !== type) throw new TypeError(`the writer's schema type is ${writer.type}, not ${type}`);
}

/** Caches the result for each schema. */
export function memoizePerSchema<T>(create: (schema: SchemaInfo) => T): (schema: SchemaInfo) => T {
  const byObject = new WeakMap<SchemaInfo, T>();
  const byContent = new Map<string, T>();
  return (schema) => {
    let value = byObject.get(schema);
    if (value !== undefined) return value;
    const content = `${schemaIdentity(schema)} ${JSON.stringify(schema.properties)}`;
    value = byContent.get(content) ?? create(schema);
    if (byContent.size >= MAX_CACHED_SCHEMAS) byContent.clear();
    byContent.set(content, value);
    byObject.set(schema, value);
    return value;
  };
}

/** The formats that need an optional package, by schema type. Each adds itself when its module loads. */
export const loadedFormatBySchemaType = new Map<
  string,
  (schema: SchemaInfo, settings?: UnionSettings) => SchemaCodec | undefined
>();
