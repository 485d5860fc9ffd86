// Decodes the payloads of dead letters, and encodes edited ones.
import { ConfigurationError, toError } from '../../../core/base/errors.js';
import { decodeMessage, jsonCodec, type Codec, type EncodedPayload } from '../../../core/message/codec.js';
import { schemaIdentity, type SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import type { Transport } from '../../../ports/transport.js';
import { DecodeFailure, decodePayload } from '../../../handlers/base/payload.js';
import { WriterSchemas } from '../../../core/client/writer-schemas.js';
import type { AutoCodec } from '../../../schemas/auto-codec.js';
import { isUnchanged } from '../../../schemas/edits.js';
import { editJson } from '../../../schemas/json-edit.js';
import { losslessJsonCodec, unwrapRawJsonNumbers } from '../../../schemas/lossless-json-codec.js';
import type { SchemaCodec } from '../../../schemas/schema-codec.js';
import { withUnionsOf, writesJsonSchema } from '../../../schemas/installed-codec.js';
import { encodeRejectingUnknownFields } from '../json-encoder.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetter } from './types.js';

export class LetterPayloadCodec {
  readonly #schemas: WriterSchemas;
  readonly #autoCodec: AutoCodec;
  readonly #autoCodecByDeclared: Map<Codec | undefined, AutoCodec> = new Map();

  constructor(transport: Transport, autoCodec: AutoCodec) {
    this.#schemas = new WriterSchemas(transport);
    this.#autoCodec = autoCodec;
  }

  /** Returns the payload with its writer's schema, or the reason why it cannot be used. */
  async loadDecodablePayload(letter: StoredLetter): Promise<EncodedPayload | string> {
    return letter.unreadableReason ?? this.loadCopyablePayload(letter);
  }

  /** Like `original`, but accepts a raw entry, which can be copied although it cannot be decoded. */
  async loadCopyablePayload({ message }: Pick<StoredLetter, 'message'>): Promise<EncodedPayload | string> {
    if (message.unreadable !== undefined) return message.unreadable;
    const schema = await this.#schemas.schemaOfMessage(message);
    if (schema === 'deleted') return 'the schema of the letter was deleted from the registry';
    // A view would keep a whole socket buffer in memory.
    return { payload: message.payload && Buffer.from(message.payload), key: message.key, schema };
  }

  /** Does not validate the payload, because a failed validation is a common reason to look at it. */
  async decode(letter: StoredLetter): Promise<Pick<DeadLetter, 'payload' | 'payloadError' | 'schema'>> {
    const original = await this.loadDecodablePayload(letter);
    if (typeof original === 'string') return { payload: undefined, payloadError: original, schema: undefined };
    const { schema } = original;
    try {
      return {
        payload: this.#decodeForDisplay(original, letter.payloadReader?.codec),
        payloadError: undefined,
        schema,
      };
    } catch (error) {
      return { payload: undefined, payloadError: toError(error).message, schema };
    }
  }

  /**
   * Encodes a changed payload. Fields that still have the value that `decode` returned keep their stored form.
   * @throws ConfigurationError if the value cannot be encoded, or if the handler would reject it.
   */
  async encodeAndValidateEdit(
    { payloadReader }: StoredLetter,
    original: EncodedPayload,
    value: unknown,
  ): Promise<EncodedPayload> {
    const declared = payloadReader?.codec;
    const own = declared?.pulsar?.schema;
    const encoders = [(): EncodedPayload => this.encodeEdit(original, value, declared)];
    // The handler's schema may have fields that the letter's lacks.
    if (own !== undefined && original.schema !== undefined && schemaIdentity(own) !== schemaIdentity(original.schema)) {
      encoders.push(() => this.#encodeWholeValue(value, own, declared));
    }
    let failure: unknown;
    for (const encode of encoders) {
      try {
        const edited = { ...original, ...encode() };
        const decoded = payloadReader && (await decodePayload(edited, payloadReader));
        if (decoded instanceof DecodeFailure) throw decoded.error;
        return edited;
      } catch (error) {
        failure = error;
      }
    }
    throw new ConfigurationError([`the new payload is invalid: ${toError(failure).message}`]);
  }

  /** Like `edit`, with the letter's own schema and without validation. */
  encodeEdit(original: EncodedPayload, value: unknown, declared: Codec | undefined): EncodedPayload {
    if (value instanceof Uint8Array) return { payload: value };
    const own = declared?.pulsar?.schema;
    const schema = original.schema ?? own;
    let shown: unknown;
    try {
      shown = this.#decodeForDisplay(original, declared);
    } catch {
      return this.#encodeWholeValue(value, own ?? schema, declared);
    }
    if (isUnchanged(shown, value)) return original;
    const edit = this.#editFunctionFor(schema, declared);
    return edit === undefined
      ? this.#encodeWholeValue(value, schema, declared)
      : { ...edit(original, shown, value), schema };
  }

  #editFunctionFor(schema: SchemaInfo | undefined, declared: Codec | undefined): SchemaCodec['edit'] {
    // Only the handler's own JSON codec knows which fields are optional rather than nullable.
    const isOwnJson = schema?.type === 'json' && declared?.pulsar?.schema?.type === 'json';
    const codec: Codec & Pick<SchemaCodec, 'edit'> = isOwnJson ? declared : this.#codecFor(schema, declared);
    if (codec.writesPlainJson !== true) return codec.edit;
    return ({ payload }, shown, edited) => {
      const isJson = payload !== null && !(shown instanceof Uint8Array);
      return { payload: isJson ? editJson(payload, shown, edited) : codec.encode(edited) };
    };
  }

  #encodeWholeValue(value: unknown, schema: SchemaInfo | undefined, declared: Codec | undefined): EncodedPayload {
    const codec = declared && writesJsonSchema(declared) ? declared : this.#codecFor(schema, declared);
    const typed = codec === losslessJsonCodec ? value : unwrapRawJsonNumbers(value);
    return { ...encodeRejectingUnknownFields(typed, codec), schema };
  }

  #decodeForDisplay(original: EncodedPayload, declared: Codec | undefined): unknown {
    const schema = original.schema ?? (declared && writesJsonSchema(declared) ? declared.pulsar?.schema : undefined);
    const isUnknown = schema === undefined && (declared === undefined || isAutoCodec(declared));
    return decodeMessage(isUnknown ? this.#autoCodec : this.#codecFor(schema, declared), original);
  }

  /** Prefers the schema to the handler's codec, which may drop fields or be the cause of the failure. */
  #codecFor(schema: SchemaInfo | undefined, declared: Codec | undefined): Codec {
    if (schema === undefined) {
      return declared === undefined || declared === jsonCodec || isAutoCodec(declared) ? losslessJsonCodec : declared;
    }
    // A `protobuf` schema, unlike `protobuf-native`, does not describe the encoding.
    if (schema.type === 'protobuf' && declared !== undefined && !isAutoCodec(declared)) return declared;
    const auto = this.#autoCodecByDeclared.getOrInsertComputed(declared, () => withUnionsOf(declared, this.#autoCodec));
    return auto.codecFor(schema);
  }
}

function isAutoCodec({ pulsar }: Codec): boolean {
  return pulsar !== undefined && pulsar.schema === undefined;
}
