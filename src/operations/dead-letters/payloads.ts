// Decodes the payloads of dead letters, and encodes edited ones.
import { ConfigurationError, toError } from '../../core/base/errors.js';
import { decodeMessage, jsonCodec, type Codec, type EncodedPayload } from '../../core/message/codec.js';
import type { SchemaInfo } from '../../core/message/schema-info.js';
import type { Transport } from '../../ports/transport.js';
import { Undecodable, decodePayload } from '../../runtime/base/payload.js';
import { WriterSchemas } from '../../core/client/writer-schemas.js';
import type { AutoCodec } from '../../schemas/auto-codec.js';
import { losslessJsonCodec } from '../../schemas/lossless-json-codec.js';
import { writesJsonSchema } from '../installed-codec.js';
import { encodeEveryField } from '../json-encoder.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetter } from './types.js';

export class Payloads {
  readonly #schemas: WriterSchemas;
  readonly #auto: AutoCodec;

  constructor(transport: Transport, auto: AutoCodec) {
    this.#schemas = new WriterSchemas(transport);
    this.#auto = auto;
  }

  /** Returns the payload with its writer's schema, or the reason why it cannot be used. */
  async original(letter: StoredLetter): Promise<EncodedPayload | string> {
    return letter.unreadable ?? this.stored(letter);
  }

  /** Like `original`, but accepts a raw entry, which can be copied although it cannot be decoded. */
  async stored({ message }: StoredLetter): Promise<EncodedPayload | string> {
    if (message.unreadable !== undefined) return message.unreadable;
    const schema = await this.#schemas.of(message);
    if (schema === 'deleted') return 'the schema of the letter was deleted from the registry';
    // A view would keep a whole socket buffer in memory.
    return { payload: message.payload && Buffer.from(message.payload), key: message.key, schema };
  }

  /** Does not validate the payload, because a failed validation is a common reason to look at it. */
  async decode(letter: StoredLetter): Promise<Pick<DeadLetter, 'payload' | 'payloadError' | 'schema'>> {
    const original = await this.original(letter);
    if (typeof original === 'string') return { payload: undefined, payloadError: original, schema: undefined };
    const { schema } = original;
    try {
      const declared = letter.reader?.codec;
      const assumed = declared && writesJsonSchema(declared) ? declared.pulsar?.schema : undefined;
      const codec = this.#codecFor(schema ?? assumed, declared) ?? this.#auto;
      return { payload: decodeMessage(codec, original), payloadError: undefined, schema };
    } catch (error) {
      return { payload: undefined, payloadError: toError(error).message, schema };
    }
  }

  /** @throws ConfigurationError if the value cannot be encoded, or if the handler would reject it. */
  async edit({ reader }: StoredLetter, original: EncodedPayload, value: unknown): Promise<EncodedPayload> {
    try {
      const edited = { ...original, ...this.#encode(value, original, reader?.codec) };
      const decoded = reader && (await decodePayload(edited, reader));
      if (decoded instanceof Undecodable) throw decoded.error;
      return edited;
    } catch (error) {
      throw new ConfigurationError([`the new payload is invalid: ${toError(error).message}`]);
    }
  }

  #encode(value: unknown, original: EncodedPayload, declared: Codec | undefined): EncodedPayload {
    if (value instanceof Uint8Array) return { payload: value };
    const schema = declared?.pulsar?.schema ?? original.schema;
    const codec =
      declared && writesJsonSchema(declared) ? declared : (this.#codecFor(schema, declared) ?? losslessJsonCodec);
    return { ...encodeEveryField(value, codec), schema };
  }

  /** Prefers the schema to the handler's codec, which may drop fields or be the cause of the failure. */
  #codecFor(schema: SchemaInfo | undefined, declared: Codec | undefined): Codec | undefined {
    if (schema === undefined) return declared === jsonCodec ? losslessJsonCodec : declared;
    // A `protobuf` schema, unlike `protobuf-native`, does not describe the encoding.
    if (schema.type === 'protobuf' && declared !== undefined) return declared;
    return this.#auto.codecFor(schema);
  }
}
