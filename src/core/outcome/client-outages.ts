// The errors with which clients report that a service cannot be reached or cannot serve now. A later release can add an
// error but can hardly remove one, so an error that a single message can cause stays out. The `newest` campaign tries
// each row with the real client.
import { isFailedConnection } from '../base/connection-errors.js';
import { isError } from '../base/errors.js';
import { ignoreRejection } from '../base/async/is-promise.js';
import { tryRead } from '../base/try-read.js';
import { errorAndCauses } from './caused-by.js';

/**
 * An error matches if it has all of these properties. A key is a path, such as `response.status`. A minifier renames
 * classes, so a pattern uses `name` only if the client sets it to a literal.
 */
type Pattern = Readonly<Record<string, RegExp>>;

const HTTP_STATUS_PATHS: readonly string[] = [
  'status',
  'statusCode',
  'response.status',
  'response.statusCode',
  '$metadata.httpStatusCode',
];

/** Elasticsearch keeps only the text of the socket's error, and uses the same class for an invalid header. */
const ELASTICSEARCH_SOCKET_MESSAGE =
  /\bE(CONNREFUSED|CONNRESET|PIPE|TIMEDOUT|HOSTUNREACH|NETUNREACH|NOTFOUND|AI_AGAIN)\b|^(other side closed|socket hang up|Connect Timeout|Connection closed|connection failed)/;

const PATTERNS_BY_CLIENT: Readonly<Record<string, readonly Pattern[]>> = {
  HTTP: HTTP_STATUS_PATHS.map((path) => ({ [path]: /^503$/ })),
  // A response with `Connection: close` that ends early. The second error, for a chunked body, has no code.
  fetch: [
    { code: /^UND_ERR_RES_CONTENT_LENGTH_MISMATCH$/ },
    { name: /^HTTPParserError$/, message: /Invalid EOF state/ },
  ],
  got: [{ code: /^ERR_SOCKET_CLOSED_BEFORE_CONNECTION$/ }],
  Prisma: [
    { 'cause.kind': /^(DatabaseNotReachable|ConnectionClosed|SocketTimeout|TooManyConnections)$/ },
    // A missing parameter has the SQLSTATE of a pooler's lost server, but is not fatal.
    { 'cause.code': /^(08|57P0[123])/, 'cause.severity': /^FATAL$/ },
    // A transaction that runs for too long has the same code.
    { code: /^P2028$/, message: /Unable to start a transaction in the given time/ },
    // Prisma 8 reports a client that was closed on purpose with the same code.
    { code: /^DRIVER\.NOT_CONNECTED$/, message: /no longer usable/ },
  ],
  Sequelize: [{ name: /^SequelizeConnectionAcquireTimeoutError$/ }],
  Knex: [{ message: /^Knex: Timeout acquiring a connection/ }],
  'postgres.js': [{ code: /^(CONNECTION_CLOSED|CONNECT_TIMEOUT)$/ }, { code: /^08P01$/, severity_local: /^FATAL$/ }],
  mysql2: [{ code: /^(PROTOCOL_CONNECTION_LOST|ER_CON_COUNT_ERROR)$/ }],
  Redis: [{ message: /^(LOADING \w+ is loading|MASTERDOWN|CLUSTERDOWN) / }],
  ioredis: [{ message: /^(Reached the max retries per request limit|Stream isn't writeable and)/ }],
  'ioredis Cluster': [
    { message: /^(Cluster isn't ready and|None of startup nodes is available)/ },
    // The client reports an outage as a redirection once it has used up its attempts.
    { message: /^Too many Cluster redirections\. Last error: \w*Error: (CLUSTERDOWN |Connection is closed)/ },
  ],
  'ioredis Sentinel': [{ message: /^All sentinels are unreachable/ }],
  'node-redis Cluster': [{ message: /^All the root nodes are unavailable$/ }],
  'node-redis Sentinel': [{ message: /^None of the sentinels are available$/ }],
  'node-redis': [{ message: /^(The client is offline|Socket closed unexpectedly|Command timed out .* to be sent)$/ }],
  MongoDB: [{ name: /^(Mongo(ose)?ServerSelectionError|MongoNetworkError|PoolClearedOnNetworkError)$/ }],
  // The operation waited for a connection, and was never sent.
  Mongoose: [{ name: /^MongooseError$/, message: / buffering timed out after \d+ms$/ }],
  // Other libraries have a `ConnectionError` too, but no count of attempts at this path.
  Elasticsearch: [{ name: /^ConnectionError$/, 'meta.meta.attempts': /^\d+$/, message: ELASTICSEARCH_SOCKET_MESSAGE }],
  // The client also reports a proxy's 429, 502 and 504 as UNAVAILABLE.
  gRPC: [{ code: /^14$/, message: /^14 UNAVAILABLE: (?!Received HTTP status code (429|502|504))/ }],
  // A server can reject one email with a permanent reply, such as 552, and close before the end of that line.
  nodemailer: [{ code: /^(ESOCKET|ECONNECTION|EDNS)$/, message: /^(?!Connection closed unexpectedly: 5\d\d)/ }],
};

const PATTERNS: readonly Pattern[] = Object.values(PATTERNS_BY_CLIENT).flat();

/** Where Sequelize, Prisma and a bulk write of MongoDB keep the error of their driver. */
const DRIVER_ERROR_PATHS: readonly string[] = ['original', 'meta.driverAdapterError', 'errorResponse'];

const STRIPE_CONNECTION_ERROR: Pattern = { type: /^StripeConnectionError$/ };

/** Where Stripe keeps the error of a request, and that of reading a response. */
const STRIPE_DETAIL_PATHS: readonly string[] = ['detail', 'detail.exception'];

/** Whether the error, or an error that its client keeps outside `cause`, reports an outage. */
export function isClientOutage(error: Error): boolean {
  if (matches(error, STRIPE_CONNECTION_ERROR)) return errorsAt(error, STRIPE_DETAIL_PATHS).some(isStripeOutage);
  return [error, ...errorsAt(error, DRIVER_ERROR_PATHS)].some(isOutage);
}

function isOutage(error: Error): boolean {
  return isFailedConnection(error) || PATTERNS.some((pattern) => matches(error, pattern));
}

/** Stripe gives the timeout of a request the code of a socket's timeout, but no system call. */
function isStripeOutage(detail: Error): boolean {
  const isRequestTimeout = read(detail, 'code') === 'ETIMEDOUT' && read(detail, 'syscall') === undefined;
  return !isRequestTimeout && isOutage(detail);
}

function matches(error: Error, pattern: Pattern): boolean {
  return Object.entries(pattern).every(([path, expected]) => {
    const value = read(error, path);
    return (typeof value === 'string' || typeof value === 'number') && expected.test(String(value));
  });
}

/** The errors at these paths, and their causes. */
function errorsAt(error: Error, paths: readonly string[]): readonly Error[] {
  const values = paths.map((path) => read(error, path));
  return values.filter(isError).flatMap(errorAndCauses);
}

function read(error: Error, path: string): unknown {
  return tryRead(() => path.split('.').reduce<unknown>(readMember, error));
}

/** An application's error can have a getter of the same name that returns a promise. Its rejection would end the process. */
function readMember(owner: unknown, key: string): unknown {
  const member: unknown = Reflect.get(Object(owner), key);
  ignoreRejection(member);
  return member;
}
