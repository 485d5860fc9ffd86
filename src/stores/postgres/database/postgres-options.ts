// Options, defaults and validation for the PostgreSQL stores.
import { ConfigurationError } from '../../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { CLOCK_METHODS, type Clock } from '../../../ports/clock.js';
import type { PgPool } from './pg-driver.js';
import type { PostgresPool } from './postgres-client.js';
import { PostgresDatabase } from './postgres-database.js';

export interface PostgresStoreOptions {
  /** A `Pool` from `pg`. You are responsible for closing it. */
  readonly pool: PostgresPool;
  /**
   * A schema reserved for Pulsework's tables, created if missing. Stores with the same schema share tables.
   * @default pulsework
   */
  readonly schema?: string | undefined;
  /**
   * The time source, for tests. Idempotency and `effects` keys always follow the server's clock.
   * @default the system clock, and the server's clock for workflows and attempt records
   */
  readonly clock?: Clock | undefined;
}

export interface PostgresAttemptOptions extends PostgresStoreOptions {
  /**
   * Maximum records across all processes. The least recently updated are evicted, after which their attempt counts may
   * be too low.
   * @default 100,000
   */
  readonly maxRecords?: number | undefined;
}

export interface PostgresOutboxOptions extends PostgresStoreOptions {
  /**
   * Wakes the relay with NOTIFY when a transaction commits messages. PostgreSQL serializes such commits, so a busy
   * relay polls instead. With `false`, messages wait up to one second.
   * @default true
   */
  readonly notify?: boolean | undefined;
}

export interface PostgresEffectsOptions<Pool extends PostgresPool = PostgresPool> extends PostgresStoreOptions {
  /** A `Pool` from `pg`. You are responsible for closing it. `tx` has the type of its clients. */
  readonly pool: Pool;
}

const DEFAULT_SCHEMA = 'pulsework';
const DEFAULT_MAX_ATTEMPT_RECORDS = 100_000;
/** PostgreSQL truncates longer identifiers. */
const MAX_IDENTIFIER_BYTES = 63;

export interface PostgresSettings {
  readonly database: PostgresDatabase;
  readonly schema: string;
  readonly clock: Clock;
}

const STORE_OPTIONS = {
  pool: option.methods(['connect', 'query'], 'a pg.Pool', { required: 'a pg.Pool' }),
  schema: option.custom((check, _, value) => checkSchemaName(check, value)),
  clock: option.methods(CLOCK_METHODS, 'e.g. a FakeClock'),
} satisfies OptionTable<PostgresStoreOptions>;

const ATTEMPT_OPTIONS = {
  ...STORE_OPTIONS,
  maxRecords: option.positiveInteger(),
} satisfies OptionTable<PostgresAttemptOptions>;

const OUTBOX_OPTIONS = {
  ...STORE_OPTIONS,
  notify: option.boolean(),
} satisfies OptionTable<PostgresOutboxOptions>;

/** @throws ConfigurationError listing every problem */
export function resolvePostgresOptions(
  subject: string,
  options: PostgresStoreOptions,
  systemClock: Clock,
): PostgresSettings {
  assertValidOptions(subject, STORE_OPTIONS, options, '{ pool }');
  return settingsOf(options, systemClock);
}

/** @throws ConfigurationError listing every problem */
export function resolvePostgresAttemptOptions(
  options: PostgresAttemptOptions,
  systemClock: Clock,
): PostgresSettings & { readonly maxRecords: number } {
  assertValidOptions('postgresAttemptStore', ATTEMPT_OPTIONS, options, '{ pool }');
  return { ...settingsOf(options, systemClock), maxRecords: options.maxRecords ?? DEFAULT_MAX_ATTEMPT_RECORDS };
}

/** @throws ConfigurationError listing every problem */
export function resolvePostgresOutboxOptions(
  options: PostgresOutboxOptions,
  systemClock: Clock,
): PostgresSettings & { readonly notifies: boolean } {
  assertValidOptions('postgresOutbox', OUTBOX_OPTIONS, options, '{ pool }');
  return { ...settingsOf(options, systemClock), notifies: options.notify ?? true };
}

function settingsOf(options: PostgresStoreOptions, systemClock: Clock): PostgresSettings {
  refuseIgnoredUrlSchema(options);
  const { pool, schema = DEFAULT_SCHEMA, clock = systemClock } = options;
  const database = new PostgresDatabase({ pool, schema, clock, usesServerClock: clock === systemClock });
  return { database, schema, clock };
}

/** Prisma writes `?schema=public` into every new project, so that name does not separate environments. */
function refuseIgnoredUrlSchema({ pool, schema }: PostgresStoreOptions): void {
  const { options }: PgPool = pool;
  const named = /[?&]schema=([^&#]+)/.exec(options?.connectionString ?? '')?.[1];
  if (named === undefined || named === 'public' || named === DEFAULT_SCHEMA || schema !== undefined) return;
  throw new ConfigurationError([
    `the PostgreSQL stores ignore "schema=${named}" in the pool's URL, so all environments in this database would share their workflows and messages; set the "schema" option of each store to "${DEFAULT_SCHEMA}" in the environment that keeps the stored data, and to a new name in each of the others`,
  ]);
}

function checkSchemaName(check: OptionChecker, schema: unknown): void {
  check.nonEmptyString('schema', schema);
  if (typeof schema !== 'string') return;
  if (Buffer.byteLength(schema) > MAX_IDENTIFIER_BYTES || schema.includes('\0')) {
    check.problem(`"schema" must be a name of at most ${MAX_IDENTIFIER_BYTES} bytes without NUL`);
  }
}
