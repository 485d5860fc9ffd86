// The errors with which Node, `fetch`, axios and `pg` report a failed connection. `ConnectionFailure` and the PostgreSQL
// stores share this list.

const SOCKET_ERROR_CODES: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
  'ETIMEDOUT',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENOTFOUND',
  'EAI_AGAIN',
  'UND_ERR_CONNECT_TIMEOUT',
  'UND_ERR_SOCKET', // the server closed the connection of a `fetch`
]);

/** SQLSTATEs, or their two-character classes. */
const CONNECTION_SQLSTATES: readonly string[] = [
  '08', // connection exceptions
  '25P03', // idle in a transaction for too long
  '28', // authentication failed
  '3D', // no such database
  '53300', // too many connections
  '57P01', // server shutting down
  '57P02', // the server crashed
  '57P03', // server starting
  '57P05', // idle for too long
];

const PROTOCOL_VIOLATION = '08P01';

/** The error message of a `pg` pool when `connectionTimeoutMillis` expires. */
export const POOL_TIMEOUT_MESSAGE = 'timeout exceeded when trying to connect';

/** `pg` gives these errors neither a class nor a code. */
const PG_CONNECTION_MESSAGES: ReadonlySet<unknown> = new Set([
  'Connection terminated unexpectedly',
  'Connection terminated due to connection timeout',
  'Client has encountered a connection error and is not queryable',
  'timeout expired',
  POOL_TIMEOUT_MESSAGE,
]);

/** The server closed the connection during a response. axios uses the code of this error for an HTTP status too. */
const AXIOS_CUT_RESPONSE_MESSAGE = 'stream has been aborted';

/** Returns undefined unless a PostgreSQL server or pooler sent the error. */
export function sqlStateOf(error: Error): string | undefined {
  const { code, severity } = error as Error & Readonly<Record<string, unknown>>;
  return typeof code === 'string' && severity !== undefined ? code : undefined;
}

export function isConnectionSqlState(state: string): boolean {
  return CONNECTION_SQLSTATES.some((prefix) => state.startsWith(prefix));
}

/** Whether the error itself, without its causes, reports a connection that could not be opened or was lost. */
export function isFailedConnection(error: Error): boolean {
  const { code, syscall, routine, message } = error as Error & Readonly<Record<string, unknown>>;
  const state = sqlStateOf(error);
  // PgBouncer reports a lost server with this state. PostgreSQL, which names a routine, uses it for a missing parameter.
  if (state === PROTOCOL_VIOLATION) return routine === undefined;
  if (state !== undefined) return isConnectionSqlState(state);
  if (code === 'ERR_BAD_RESPONSE') return message === AXIOS_CUT_RESPONSE_MESSAGE;
  // The Unix socket of a stopped server gives ENOENT, like any missing file.
  return syscall === 'connect' || SOCKET_ERROR_CODES.has(code) || PG_CONNECTION_MESSAGES.has(message);
}
