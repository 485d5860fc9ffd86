// A codec for any topic, with the schema formats whose optional packages are installed.
import { PulseworkError } from '../core/base/errors.js';
import { autoCodec } from '../schemas/auto-codec.js';
import type { AutoCodec } from '../schemas/auto-codec.js';
import { loadedFormats } from '../schemas/schema-codec.js';
import type { SchemaFormat } from '../schemas/schema-codec.js';

export async function installedAutoCodec(): Promise<AutoCodec> {
  return autoCodec(
    await formatOf('avro', '../schemas/avro-codec.js', 'avsc'),
    await formatOf('protobuf-native', '../schemas/protobuf-codec.js', '@bufbuild/protobuf'),
  );
}

/**
 * The path is a variable, because a bundler would follow a literal and fail on a package that is not installed. A bundle
 * therefore has only the formats whose codecs the application uses.
 */
async function formatOf(type: string, path: string, packageName: string): Promise<SchemaFormat> {
  let cause: unknown;
  if (!loadedFormats.has(type))
    await import(/* webpackIgnore: true */ /* @vite-ignore */ path).catch((error: unknown) => (cause = error));
  const missing: SchemaFormat = (schema) => {
    if (schema.type !== type) return undefined;
    const remedy = `run "npm install ${packageName}" (a bundle must also use the format's codec)`;
    throw new PulseworkError('PEER_NOT_INSTALLED', `${type} schemas need another package; ${remedy}`, { cause });
  };
  return loadedFormats.get(type) ?? missing;
}
