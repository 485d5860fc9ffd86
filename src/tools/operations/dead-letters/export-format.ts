// Writes and reads the lines of a dead letter export.
import { isDeepStrictEqual } from 'node:util';
import { isEncryptedReasonPlaceholder, isUnreadableLetterText } from '../../../core/base/released-texts.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { isValidProperties, copyProperties } from '../../../core/message/properties.js';
import { isSchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { fullTopicName, withoutPartition } from '../../../core/message/topic-name.js';
import { REASON_PROPERTY } from '../../../core/outcome/failure-properties.js';
import { losslessJsonCodec } from '../../../schemas/lossless-json-codec.js';
import { isJson } from '../json-input.js';
import { toJson } from '../json-text.js';
import { formatChecksum, hasEditedPayload } from './payload-checksum.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetter } from './types.js';

/** A line without a format is a `DeadLetter`. Format 1 adds the fields of `formatExportLine`. */
const FORMAT_VERSION = 1;
const MAX_DATE_EPOCH_MS = 8.64e15;
const EDITED_PAYLOAD_PROBLEM =
  '"payload" differs from "bytes"; remove "payload" from the line, and make the change with "redrive --payload"';

export interface ExportedLetter extends Pick<DeadLetter, 'id' | 'topic' | 'subscription' | 'failedAtMs'> {
  /** The subscription of the dead letter topic from which the letter was exported. */
  readonly retainedBy: string | undefined;
  readonly message: EncodedMessage;
  /** The decoded payload, which the export has for its readers. */
  readonly payload: unknown;
}

export function formatExportLine({ message, queue }: StoredLetter, letter: DeadLetter): string {
  return toJson({
    format: FORMAT_VERSION,
    ...letter,
    retainedBy: queue.subscription,
    keyIsBinary: message.key instanceof Uint8Array || undefined,
    encryptWith: message.producer?.encryptWith,
    checksum: formatChecksum(letter.bytes, letter.payload),
  });
}

/** @param text valid JSON. @throws an error that says what is wrong with the letter. */
export function parseExportLine(text: string): ExportedLetter {
  const line: unknown = JSON.parse(text);
  if (typeof line !== 'object' || line === null || !('topic' in line && 'bytes' in line)) {
    throw new TypeError('this is not a dead letter; import a file that "pulsework dead-letters export" wrote');
  }
  const fields = new LineFieldReader(line);
  const format = fields.optional('format', 'a number', isNumber) ?? FORMAT_VERSION;
  if (format > FORMAT_VERSION) {
    throw new TypeError(
      `the export has format ${format}, but this release reads format ${FORMAT_VERSION}; upgrade Pulsework`,
    );
  }
  if (isUnreadableLetterText(fields.optional('payloadError', 'a string', isString) ?? '')) {
    throw new TypeError('the letter was unreadable when it was exported, so it cannot be restored; remove this line');
  }
  const message = readEncodedMessage(fields);
  const checksum = fields.optional('checksum', 'a string', isString);
  if (checksum !== undefined && 'payload' in line && hasEditedPayload(checksum, message.payload, text)) {
    throw new TypeError(EDITED_PAYLOAD_PROBLEM);
  }
  return {
    id: fields.required('id', 'a string', isString),
    topic: withoutPartition(fullTopicName(fields.required('topic', 'a string', isString))),
    subscription: fields.optional('subscription', 'a string', isString),
    retainedBy: fields.optional('retainedBy', 'a string', isString),
    failedAtMs: fields.required('failedAtMs', 'epoch milliseconds', isEpochMs),
    message,
    payload: 'payload' in line ? line.payload : undefined,
  };
}

/** Detects an edit of plain JSON in a line without a checksum, or with changed bytes. @throws TypeError */
export function checkPayloadUnedited({ message, payload }: ExportedLetter): void {
  const text = Buffer.from(message.payload ?? []).toString();
  if (payload === undefined || message.schema !== undefined || !isJson(text)) return;
  const exported: unknown = JSON.parse(toJson({ payload: losslessJsonCodec.decode(Buffer.from(text)) }));
  if (isDeepStrictEqual(exported, { payload })) return;
  throw new TypeError(EDITED_PAYLOAD_PROBLEM);
}

function readEncodedMessage(fields: LineFieldReader): EncodedMessage {
  const properties = copyProperties(fields.required('properties', 'an object with string values', isValidProperties));
  const key = fields.optional('key', 'a string', isString);
  const isBinary = fields.optional('keyIsBinary', 'true or false', (value) => typeof value === 'boolean') === true;
  const encryptWith = fields.optional('encryptWith', 'an array of key names', isStringArray);
  if (encryptWith === undefined && isEncryptedReasonPlaceholder(properties[REASON_PROPERTY])) {
    throw new TypeError(
      'the letter was encrypted, but the export does not name its keys; add "encryptWith": ["key-name"] to the line, or [] to import it unencrypted',
    );
  }
  return {
    payload: fields.bytes('bytes') ?? null,
    key: key !== undefined && isBinary ? Buffer.from(key, 'base64') : key,
    orderingKey: fields.bytes('orderingKey'),
    eventTimeMs: fields.optional('eventTimeMs', 'epoch milliseconds', isNumber),
    schema: fields.optional('schema', 'an object with "type" and "definition"', isSchemaInfo),
    properties,
    ...(encryptWith !== undefined && encryptWith.length > 0 && { producer: { encryptWith } }),
  };
}

type TypeGuard<T> = (value: unknown) => value is T;

/** Its errors never quote a value, which could be a secret. */
class LineFieldReader {
  readonly #line: Readonly<Record<string, unknown>>;

  constructor(line: object) {
    this.#line = line as Record<string, unknown>;
  }

  required<T>(name: string, expected: string, isValid: TypeGuard<T>): T {
    const value = this.#line[name];
    if (isValid(value)) return value;
    throw new TypeError(`"${name}" must be ${expected}`);
  }

  /** Tools that rewrite JSON often turn a missing field into null. */
  optional<T>(name: string, expected: string, isValid: TypeGuard<T>): T | undefined {
    return (this.#line[name] ?? null) === null ? undefined : this.required(name, expected, isValid);
  }

  bytes(name: string): Uint8Array | undefined {
    const value = this.optional(name, 'an object with valid "base64" text', isBase64Object);
    return value && Buffer.from(value.base64, 'base64');
  }
}

function isString(value: unknown): value is string {
  return typeof value === 'string';
}

function isStringArray(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every(isString);
}

function isNumber(value: unknown): value is number {
  return typeof value === 'number';
}

function isEpochMs(value: unknown): value is number {
  return isNumber(value) && Math.abs(value) <= MAX_DATE_EPOCH_MS;
}

/** Node skips invalid characters, which would silently change the payload. */
function isBase64Object(value: unknown): value is { readonly base64: string } {
  const { base64 } = value as { readonly base64?: unknown };
  return isString(base64) && Buffer.from(base64, 'base64').toString('base64') === base64;
}
