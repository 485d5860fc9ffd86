// A codec for any topic, with the schema formats whose optional packages are installed.
import { PulseworkError } from '../core/base/errors.js';
import type { Codec } from '../core/message/codec.js';
import { splitKeyValueSchema } from '../core/message/schemas/key-value-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { autoCodec, type AutoCodec } from './auto-codec.js';
import { jsonFormatWithoutDefaults } from './json-schema-codec.js';
import { createKeyValueCodec } from './key-value-codec.js';
import {
  loadedFormatBySchemaType,
  unionSettingsOf,
  type SchemaCodec,
  type SchemaFormat,
  type UnionSettings,
} from './schema-codec.js';

/** Each import is tried once, so that later calls need no I/O. */
const importErrorByPath: Map<string, unknown> = new Map();

/** @param declared the application's codec for the topic. */
export async function loadAutoCodec(declared?: Codec): Promise<AutoCodec> {
  const auto = autoCodec(
    jsonFormatWithoutDefaults,
    await loadSchemaFormat('avro', '../avro.js', 'avsc'),
    await loadSchemaFormat('protobuf-native', '../protobuf.js', '@bufbuild/protobuf'),
  );
  return withUnionsOf(declared, auto);
}

/** Returns a codec that names the records of Avro unions, or warns of them, only if `declared` does. */
export function withUnionsOf(declared: Codec | undefined, auto: AutoCodec): AutoCodec {
  const codecFor = (schema: SchemaInfo, settings: UnionSettings | undefined): SchemaCodec => {
    if (schema.type !== 'key-value') {
      return loadedFormatBySchemaType.get(schema.type)?.(schema, settings) ?? auto.codecFor(schema);
    }
    const { key, value } = splitKeyValueSchema(schema);
    return createKeyValueCodec(schema, codecFor(key, settings?.key), codecFor(value, settings?.value));
  };
  const own = unionSettingsOf(declared);
  return own === undefined ? auto : autoCodec((schema) => codecFor(schema, own));
}

/**
 * Whether `declared` should encode JSON input itself. Only it knows which fields are optional rather than nullable. A
 * declared Protobuf codec does not accept JSON, even as a part of a pair.
 */
export function writesJsonSchema(declared: Codec): boolean {
  const schema = declared.pulsar?.schema;
  if (schema?.type !== 'key-value') return schema?.type === 'json';
  const { key, value } = splitKeyValueSchema(schema);
  return [key.type, value.type].includes('json') && ![key, value].some(({ type }) => type.startsWith('protobuf'));
}

/**
 * The path is a variable, because a bundler would follow a literal and fail on a package that is not installed. A bundle
 * therefore has only the formats whose codecs the application uses. The path is also valid in the package, whose shared
 * chunks are one folder below the entry points, as this file is.
 */
async function loadSchemaFormat(type: string, path: string, packageName: string): Promise<SchemaFormat> {
  if (!loadedFormatBySchemaType.has(type) && !importErrorByPath.has(path)) {
    await import(/* webpackIgnore: true */ /* @vite-ignore */ path).catch((error: unknown) =>
      importErrorByPath.set(path, error),
    );
  }
  const cause = importErrorByPath.get(path);
  const missing: SchemaFormat = (schema) => {
    if (schema.type !== type) return undefined;
    const remedy = `run "npm install ${packageName}" (a bundle must also use the format's codec)`;
    throw new PulseworkError('PEER_NOT_INSTALLED', `${type} schemas need another package; ${remedy}`, { cause });
  };
  return loadedFormatBySchemaType.get(type) ?? missing;
}
