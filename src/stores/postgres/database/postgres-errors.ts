// Maps PostgreSQL errors to Pulsework codes. Server errors have an SQLSTATE; errors without one are connection errors
// from the driver.
import { POOL_TIMEOUT_MESSAGE, isConnectionSqlState, sqlStateOf } from '../../../core/base/connection-errors.js';
import { PulseworkError, toError, type ErrorCode } from '../../../core/base/errors.js';
import { COPY_REPAIR_ADVICE } from '../../../ports/store-database.js';
import { findTableAheadOfSequence } from './sequence-guard.js';

export const UNIQUE_VIOLATION = '23505';
export const PERMISSION_DENIED = '42501';

const ERROR_CODE_BY_SQLSTATE: Readonly<Record<string, ErrorCode>> = {
  '53100': 'STORE_FULL', // disk full
  '55P03': 'STORE_LOCKED', // lock timeout
  '25006': 'STORE_NOT_WRITABLE', // read only, such as a standby
  [PERMISSION_DENIED]: 'STORE_NOT_WRITABLE',
};

/** Serialization failure and deadlock. The transaction was rolled back and can be retried. */
const CONFLICT_SQLSTATES: readonly string[] = ['40001', '40P01'];

const REMEDY_BY_ERROR_CODE: Readonly<Partial<Record<ErrorCode, string>>> = {
  STORE_FULL: 'free up disk space on the database server',
  STORE_LOCKED: 'another session is holding the lock; check pg_stat_activity',
  STORE_NOT_WRITABLE:
    'the database user needs permission to read and write the schema; run "pulsework migrate --grant <role>" as an administrator',
};

/** Matches connection strings and passwords in driver messages. */
const SECRET_PATTERN = /\b(postgres(?:ql)?:\/\/|password=)\S+/gi;

/**
 * Converts an error from the operation `doing`, with credentials redacted.
 * @param name the store name, for example `postgres pulsework`
 * @param tries the number of attempts made
 */
export function toPostgresStoreError(name: string, doing: string, thrown: unknown, tries = 1): PulseworkError {
  if (thrown instanceof PulseworkError) return thrown;
  const cause = withoutSecrets(toError(thrown));
  const code = storeErrorCodeOf(thrown);
  const message = `store "${name}": ${doing} failed${tries > 1 ? ` ${tries} times` : ''} with ${messageOf(cause)}`;
  const remedy = remedyOf(code, cause);
  return new PulseworkError(code, remedy === undefined ? message : `${message}; ${remedy}`, { cause });
}

/** Whether the transaction was rolled back because of a conflict and can be retried. */
export function isTransactionConflict(error: unknown): boolean {
  return CONFLICT_SQLSTATES.includes(sqlState(error) ?? '');
}

export function isSerializationFailure(error: unknown): boolean {
  return sqlState(error) === '40001';
}

/** Whether a failed COMMIT may have succeeded: the response was lost, or the server reports an unknown result. */
export function isCommitOutcomeUnknown(error: unknown): boolean {
  return sqlState(error) === '40003' || isConnectionError(error);
}

/** Whether the connection is unusable. A server that is shutting down reports an error before it disconnects. */
export function isConnectionError(error: unknown): boolean {
  return storeErrorCodeOf(error) === 'STORE_UNREACHABLE';
}

/** Whether the server lacks an object or a feature, or the role lacks the right to use it. */
export function isUnanswerable(error: unknown): boolean {
  return /^(42|0A)/.test(sqlState(error) ?? '');
}

export function isReadOnlyServerError(error: unknown): boolean {
  return sqlState(error) === '25006';
}

/** Whether the pool's `query_timeout` expired. The statement is still running. */
export function isQueryTimeout(error: Error): boolean {
  return error.message === 'Query read timeout';
}

function storeErrorCodeOf(thrown: unknown): ErrorCode {
  const state = sqlState(thrown);
  if (state === undefined || isConnectionSqlState(state)) return 'STORE_UNREACHABLE';
  return ERROR_CODE_BY_SQLSTATE[state] ?? 'STORE_FAILED';
}

/** Returns undefined for driver errors. */
export function sqlState(thrown: unknown): string | undefined {
  return sqlStateOf(toError(thrown));
}

/** A host with several addresses produces an AggregateError with an empty message. */
function messageOf(error: Error): string {
  const { message, code } = error as Error & { readonly code?: unknown };
  return message === '' && typeof code === 'string' ? code : message;
}

function remedyOf(code: ErrorCode, cause: Error): string | undefined {
  if (code === 'STORE_UNREACHABLE' && cause.message.includes(POOL_TIMEOUT_MESSAGE)) {
    return 'the connection pool is exhausted or the server is not responding; check the server or raise the "max" pool option';
  }
  if (isReadOnlyServerError(cause)) {
    return 'the server is a standby or is read-only; the next attempt uses a new connection, which must lead to the primary';
  }
  const table = sqlState(cause) === UNIQUE_VIOLATION ? findTableAheadOfSequence(cause.message) : undefined;
  if (table !== undefined) {
    return `the sequence of the table ${table} is behind; if its CACHE is above 1, set it to 1; after a copy by logical replication, ${COPY_REPAIR_ADVICE}`;
  }
  return REMEDY_BY_ERROR_CODE[code];
}

function withoutSecrets(error: Error): Error {
  const message = error.message.replace(SECRET_PATTERN, '$1[redacted]');
  // An invalid URL error holds the URL in `input`.
  if (message === error.message && !('input' in error)) return error;
  return Object.assign(new Error(message), { code: (error as { readonly code?: unknown }).code });
}
