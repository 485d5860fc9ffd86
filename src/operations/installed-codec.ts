// A codec for any topic, with the schema formats whose optional packages are installed.
import { PulseworkError } from '../core/base/errors.js';
import { autoCodec } from '../schemas/auto-codec.js';
import type { AutoCodec } from '../schemas/auto-codec.js';
import type { SchemaFormat } from '../schemas/schema-codec.js';

export async function installedAutoCodec(): Promise<AutoCodec> {
  return autoCodec(
    await import('../schemas/avro-codec.js').then(({ avroFormat }) => avroFormat, missing('avro', 'avsc')),
    await import('../schemas/protobuf-codec.js').then(
      ({ protobufFormat }) => protobufFormat,
      missing('protobuf-native', '@bufbuild/protobuf'),
    ),
  );
}

function missing(type: string, packageName: string): (cause: unknown) => SchemaFormat {
  return (cause) => (schema) => {
    if (schema.type !== type) return undefined;
    const message = `${type} schemas need another package; run "npm install ${packageName}"`;
    throw new PulseworkError('PEER_NOT_INSTALLED', message, { cause });
  };
}
