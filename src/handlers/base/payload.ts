// Decodes a payload and validates it against its schema. An invalid payload yields a DecodeFailure. An exception from the
// schema is a program error and propagates.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { PulseworkError, catchIfPromise, toError } from '../../core/base/errors.js';
import { decodeMessage, jsonCodec, textCodec, type Codec, type EncodedPayload } from '../../core/message/codec.js';
import { copyKey, copyToOwnBuffer, copyToPooledBuffer } from '../../core/message/copy-bytes.js';
import { findMisspelledField } from '../../core/message/schemas/field-spelling.js';
import {
  findRoundedIntegerError,
  hideRoundedIntegers,
  type RoundedReadWatcher,
} from '../../core/message/rounded-integers.js';

/** How payloads of one topic are read. */
export interface PayloadReader {
  readonly codec: Codec;
  readonly schema: StandardSchemaV1 | undefined;
  readonly tombstones?: boolean | undefined;
  /** Whether to accept a payload that has a field of `schema` only in another spelling. */
  readonly ignoresSpelling?: boolean | undefined;
}

/** Keeps the failure reason on a dead letter short. */
const MAX_VALIDATION_ISSUES_SHOWN = 20;

/** Why a payload cannot be given to a handler. */
export class DecodeFailure {
  readonly error: PulseworkError;

  constructor(reason: string, cause?: unknown) {
    this.error = new PulseworkError('PAYLOAD_UNDECODABLE', reason, { cause });
  }
}

/** A payload that was decoded, but that its schema rejects. */
export class SchemaMismatch extends DecodeFailure {
  readonly schema: StandardSchemaV1;
  readonly value: unknown;
  readonly issues: readonly StandardSchemaV1.Issue[];

  constructor(schema: StandardSchemaV1, value: unknown, issues: readonly StandardSchemaV1.Issue[]) {
    super(`payload does not match its schema: ${formatValidationIssues(issues)}`);
    this.schema = schema;
    this.value = value;
    this.issues = issues;
  }
}

/** Returns the validated payload or a DecodeFailure. Asynchronous only if the schema is. */
export function decodePayload(message: EncodedPayload, reader: PayloadReader, watcher?: RoundedReadWatcher): unknown {
  const { codec, tombstones } = reader;
  const { payload: bytes } = message;
  let value: unknown;
  try {
    value = decodeMessage(codec, copyForCodec(message, codec));
    if (isPromiseLike(value)) {
      catchIfPromise(value);
      throw new TypeError('a codec must decode synchronously, but it returned a promise');
    }
  } catch (error) {
    return new DecodeFailure(`payload is not valid ${codec.name}: ${toError(error).message}`, error);
  }
  if (value === null && tombstones === true) return null;
  try {
    if (codec.writesPlainJson === true && bytes !== null) hideRoundedIntegers(value, bytes, watcher);
    return validate(value, reader);
  } catch (error) {
    return failureIfRounded(error);
  }
}

/** A schema that reads a rounded integer rejects the payload. @throws any other error */
function failureIfRounded(error: unknown): DecodeFailure {
  const rounded = findRoundedIntegerError(error);
  if (rounded === undefined) throw error;
  return new DecodeFailure(rounded.message);
}

/** Retries, letters and the rest of a producer batch need the original, but a codec may change it or return a view of it. */
function copyForCodec(message: EncodedPayload, codec: Codec): EncodedPayload {
  if (codec === jsonCodec || codec === textCodec) return message;
  const { payload, key, schema } = message;
  // Only a schema codec is known to respect `byteOffset`. Another may read or transfer the whole buffer.
  const copy = codec.pulsar === undefined ? copyToOwnBuffer : copyToPooledBuffer;
  return { payload: payload && copy(payload), key: copyKey(key), schema };
}

function validate(value: unknown, { schema, ignoresSpelling = false }: PayloadReader): unknown {
  if (schema === undefined) return value;
  const valueOrMismatch = (result: StandardSchemaV1.Result<unknown>): unknown => {
    if (result.issues !== undefined) return new SchemaMismatch(schema, value, result.issues);
    const misspelled = ignoresSpelling ? undefined : findMisspelledField(value, schema);
    return misspelled === undefined
      ? result.value
      : new DecodeFailure(`payload does not match its schema: ${misspelled}`);
  };
  const result = schema['~standard'].validate(value);
  return isPromiseLike(result)
    ? Promise.resolve(result).then(valueOrMismatch, failureIfRounded)
    : valueOrMismatch(result);
}

/** Like `then`, but synchronous for a plain value. */
export function andThen<T, R>(value: T | PromiseLike<T>, next: (value: T) => R): R | Promise<R> {
  return isPromiseLike(value) ? Promise.resolve(value).then(next) : next(value);
}

/** A schema may return any thenable. */
export function isPromiseLike<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}

/** `customer.email: Invalid email; items.0.quantity: Too small`. */
export function formatValidationIssues(issues: readonly StandardSchemaV1.Issue[]): string {
  const shown = issues.slice(0, MAX_VALIDATION_ISSUES_SHOWN).map((issue) => {
    const path = (issue.path ?? []).map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
    return path === '' ? issue.message : `${path}: ${issue.message}`;
  });
  const more = issues.length - shown.length;
  return more > 0 ? `${shown.join('; ')}; and ${more} more` : shown.join('; ');
}
