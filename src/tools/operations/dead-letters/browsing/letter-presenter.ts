// Presents one letter as redacted text, and converts an edited text back to a payload.
import { isUtf8 } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import { ConfigurationError, toError } from '../../../../core/base/errors.js';
import { DEAD_LETTER_PROPERTIES } from '../../../../core/outcome/dead-letter.js';
import { CAUSE_CHAIN_PROPERTY } from '../../../../core/outcome/failure-properties.js';
import { redactText } from '../../../../core/outcome/redaction.js';
import type { Transport } from '../../../../ports/transport.js';
import { decodeJson, parseLossless } from '../../../../schemas/lossless-json-codec.js';
import { loadAutoCodec } from '../../../../schemas/installed-codec.js';
import { createJsonEncoder } from '../../json-encoder.js';
import { isJson, describeJsonSyntaxError } from '../../json-input.js';
import { indent } from '../../json-layout.js';
import { toJsonWithBase64Strings } from '../../json-text.js';
import { redactPropertyValue } from '../../redact-tree.js';
import { CompactJson, renderCompact, renderValue } from '../../render-value.js';
import { moveUserFramesFirst } from '../../stack-trace.js';
import { LetterPayloadCodec } from '../letter-payload-codec.js';
import type { StoredLetter } from '../stored-letter.js';
import type { DeadLetter } from '../types.js';
import type { LetterDetail } from './types.js';

const MAX_EDITABLE_PAYLOAD_LENGTH = 64 * 1024;
/** A payload can have any depth, and its indentation would grow with the square of that depth. */
const MAX_INDENT_LEVELS = 16;
const MAX_FIELD_LENGTH = 16 * 1024;
/** A text area would alter or hide these characters. */
const CONTROL_CHARACTERS = /[^\P{Cc}\n\t]/u;

type DecodedPayload = Pick<DeadLetter, 'payload' | 'payloadError' | 'schema'>;

interface PayloadText {
  readonly text: string;
  readonly format: 'json' | 'text' | 'base64';
  /** Whether the text was rendered from the decoded value. Otherwise it is the stored bytes. */
  readonly isFromDecodedValue: boolean;
}

export class LetterPresenter {
  readonly stored: StoredLetter;
  readonly #payloadCodec: LetterPayloadCodec;
  readonly #decoded: DecodedPayload;
  readonly #bytes: Buffer;
  readonly #payloadText: PayloadText;
  #redactedText: string | CompactJson = '';

  private constructor(stored: StoredLetter, payloadCodec: LetterPayloadCodec, decoded: DecodedPayload) {
    this.#payloadCodec = payloadCodec;
    this.stored = stored;
    this.#decoded = decoded;
    this.#bytes = Buffer.from(stored.message.payload ?? []);
    this.#payloadText = this.#toPayloadText();
  }

  static async open(stored: StoredLetter, transport: Transport): Promise<LetterPresenter> {
    const payloads = new LetterPayloadCodec(transport, await loadAutoCodec(stored.payloadReader?.codec));
    const opened = new LetterPresenter(stored, payloads, await payloads.decode(stored));
    opened.#redactedText = await opened.#redact();
    return opened;
  }

  async detail(): Promise<LetterDetail> {
    const { bytes, orderingKey, properties, ...facts } = this.stored.toLetterMetadata();
    const shown = (text: string): string => this.stored.redactAndTruncate(text, MAX_FIELD_LENGTH);
    const optional = (text: string | undefined): string | undefined => text && shown(text);
    const lockedBecause = await this.#readOnlyReason();
    return {
      ...facts,
      fingerprint: shown(this.stored.redactedFingerprint),
      key: optional(facts.key),
      reason: optional(facts.reason),
      stack: optional(facts.stack && moveUserFramesFirst(facts.stack)),
      causeChain: optional(properties[CAUSE_CHAIN_PROPERTY]),
      schemaType: this.#decoded.schema?.type,
      properties: Object.entries(properties)
        .filter(([name]) => !DEAD_LETTER_PROPERTIES.includes(name))
        .map(([name, value]) => [shown(name), shown(redactPropertyValue(name, value, this.stored.redactRule))]),
      payloadError: optional(this.#decoded.payloadError),
      payloadBytes: this.#bytes.length,
      isJson: this.#payloadText.format === 'json',
      isRedacted: this.#redactedText !== this.#payloadText.text,
      editing: lockedBecause === undefined ? { text: this.redactedPayload() as string } : { lockedBecause },
    };
  }

  /** The whole payload, redacted. */
  redactedPayload(): string | CompactJson | Uint8Array {
    const { format, text } = this.#payloadText;
    if (this.#redactedText !== text) return this.#redactedText;
    if (format === 'base64') return this.#bytes;
    if (format !== 'json' || text.length > MAX_EDITABLE_PAYLOAD_LENGTH) return text;
    return indent(Buffer.from(text), MAX_INDENT_LEVELS);
  }

  /** Encodes an edited text with the letter's own schema, and validates it for the handler. @throws ConfigurationError */
  async encodeEditedPayload(text: string): Promise<Uint8Array> {
    const locked = await this.#readOnlyReason();
    if (locked !== undefined) throw new ConfigurationError([`the payload cannot be edited because ${locked}`]);
    const expectsJson =
      this.#payloadText.format === 'json' ||
      this.#decoded.schema?.type === 'json' ||
      this.stored.payloadReader?.codec.writesPlainJson === true;
    const problem = expectsJson ? describeJsonSyntaxError(text) : undefined;
    if (problem !== undefined) throw new ConfigurationError([`the new payload is invalid JSON: ${problem}`]);
    let payload: Uint8Array;
    try {
      payload = this.#payloadText.isFromDecodedValue ? await this.#encodeJsonText(text) : Buffer.from(text);
    } catch (error) {
      throw new ConfigurationError([`the new payload is invalid: ${toError(error).message}`]);
    }
    await this.#payloadCodec.encodeAndValidateEdit(
      this.stored,
      { payload, key: this.stored.message.key, schema: this.#decoded.schema },
      payload,
    );
    return payload;
  }

  /** Prefers the stored text, because decoding can round numbers and drop fields. */
  #toPayloadText(): PayloadText {
    const { payload, payloadError, schema } = this.#decoded;
    const text = isUtf8(this.#bytes) ? this.#bytes.toString() : undefined;
    const isValue = payloadError === undefined && !(payload instanceof Uint8Array) && payload !== text;
    const mayBeJson = schema === undefined || schema.type === 'json';
    if (text !== undefined && mayBeJson && isJson(text)) {
      return { text, format: isValue ? 'json' : 'text', isFromDecodedValue: false };
    }
    if (isValue) return { text: toJsonWithBase64Strings(payload), format: 'json', isFromDecodedValue: true };
    return {
      text: text ?? this.#bytes.toString('base64'),
      format: text === undefined ? 'base64' : 'text',
      isFromDecodedValue: false,
    };
  }

  async #redact(): Promise<string | CompactJson> {
    const { text, format, isFromDecodedValue } = this.#payloadText;
    const { redactRule } = this.stored;
    if (redactRule === undefined) return text;
    if (format === 'base64') return renderValue(this.#bytes, redactRule).redacted ? '[redacted]' : text;
    const rendered = await renderCompact(
      isFromDecodedValue ? this.#decoded.payload : parseJsonOrKeepText(text),
      redactRule,
    );
    // Parsing drops a repeated field, so the text is checked too.
    if (!rendered.redacted) return redactText(text, redactRule);
    return rendered.format === 'json' ? new CompactJson(rendered.text) : rendered.text;
  }

  async #readOnlyReason(): Promise<string | undefined> {
    const { text, format, isFromDecodedValue } = this.#payloadText;
    if (this.stored.unreadableReason !== undefined) return 'it cannot be read';
    if (this.#redactedText !== text) return 'parts of it are redacted';
    if (text.length > MAX_EDITABLE_PAYLOAD_LENGTH) return 'it is larger than 64 KB';
    if (format === 'base64' || (format === 'text' && CONTROL_CHARACTERS.test(text))) return 'it contains binary data';
    return !isFromDecodedValue || (await this.#roundTripsLosslessly().catch(() => false))
      ? undefined
      : 'JSON cannot represent it exactly';
  }

  async #roundTripsLosslessly(): Promise<boolean> {
    return this.#bytes.equals(await this.#encodeJsonText(this.#payloadText.text));
  }

  async #encodeJsonText(text: string): Promise<Uint8Array> {
    const { schema } = this.#decoded;
    const { payloadReader, message } = this.stored;
    const { payload, key = message.key } =
      schema === undefined || schema.type === 'protobuf'
        ? (await createJsonEncoder(schema === undefined ? payloadReader : undefined, schema)).encode(text)
        : this.#payloadCodec.encodeEdit(
            { payload: message.payload, key: message.key, schema },
            parseLossless(text, true),
            undefined,
          );
    if (!isDeepStrictEqual(key, message.key)) throw new Error('the key cannot be changed');
    return payload ?? new Uint8Array();
  }
}

function parseJsonOrKeepText(text: string): unknown {
  try {
    return decodeJson(Buffer.from(text), true);
  } catch {
    return text;
  }
}
