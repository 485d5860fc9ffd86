// Converts an error to the response that Pulsar clients expect for each request.
import { PulseworkError, TransportError, toError, type ErrorCode } from '../../core/base/errors.js';
import { SERVER_ERROR_NUMBERS } from '../client/network/server-errors.js';
import type { Command } from '../client/protocol/commands.js';
import { encodeCommand } from '../client/protocol/frames.js';
import type { RequestId } from '../client/protocol/request-id.js';

const METADATA_ERROR = 1;

/** The protocol's ServerError values. */
const SERVER_ERROR_BY_CODE: Readonly<Partial<Record<ErrorCode, number>>> = {
  STORE_FULL: 2,
  STORE_FAILED: 2,
  STORE_NOT_WRITABLE: 2,
  CONSUMER_BUSY: 5,
  TOPIC_NOT_FOUND: 11,
  CONNECTION_LOST: 13,
  TOPIC_TERMINATED: 15,
  PRODUCER_BUSY: 16,
  TOPIC_NAME_INVALID: 17,
  SCHEMA_INCOMPATIBLE: 18,
  TRANSACTION_ENDED: 21,
  TRANSACTION_CONFLICT: 23,
  PRODUCER_FENCED: 25,
};

/** A permanent error without a number of its own becomes NotAllowedError, which clients do not retry. */
export function errorFields(cause: unknown): { readonly error: number; readonly message: string } {
  const known = cause instanceof PulseworkError ? SERVER_ERROR_BY_CODE[cause.code] : undefined;
  const general = cause instanceof TransportError && cause.retriable ? METADATA_ERROR : SERVER_ERROR_NUMBERS.notAllowed;
  return { error: known ?? general, message: toError(cause).message };
}

/** Returns undefined if the command has no request id. */
export function errorResponse({ name, body }: Command, cause: unknown): Buffer | undefined {
  const { requestId } = body as { readonly requestId?: RequestId | undefined };
  if (requestId === undefined) return undefined;
  const failure = { requestId, ...errorFields(cause) };
  if (name === 'LOOKUP') return encodeCommand('LOOKUP_RESPONSE', { ...failure, response: 2 });
  if (name === 'PARTITIONED_METADATA') return encodeCommand(`${name}_RESPONSE`, { ...failure, response: 1 });
  if (name === 'ACK') return encodeCommand('ACK_RESPONSE', { ...body, ...failure });
  if (name === 'TC_CLIENT_CONNECT_REQUEST') return encodeCommand('TC_CLIENT_CONNECT_RESPONSE', failure);
  if (name === 'NEW_TXN' || name === 'END_TXN') {
    return encodeCommand(`${name}_RESPONSE`, { txnidMostBits: 0n, ...body, ...failure });
  }
  if (name === 'GET_SCHEMA' || name === 'GET_OR_CREATE_SCHEMA' || name === 'CONSUMER_STATS') {
    return encodeCommand(`${name}_RESPONSE`, { requestId, errorCode: failure.error, errorMessage: failure.message });
  }
  return encodeCommand('ERROR', failure);
}
