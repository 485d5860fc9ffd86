// Detects, creates and migrates the Pulsework schema. Safe when several processes start at once.
import { PulseworkError } from '../../../core/base/errors.js';
import type { PostgresQuerier } from './postgres-client.js';
import { beginLongTransactionSql, type PostgresConnection } from './postgres-connection.js';
import { toPostgresStoreError } from './postgres-errors.js';

/**
 * Migration n upgrades version n to n + 1; version 0 is an empty schema. Unqualified names resolve to that schema.
 * Never edit a released migration. A new one locks older releases out, so prefer `ADDITIVE_MIGRATIONS`.
 */
export const MIGRATIONS: readonly string[] = [
  `CREATE TABLE idempotency (
     key text PRIMARY KEY,
     owner text NOT NULL,
     outcome text,
     until timestamptz NOT NULL
   );
   CREATE INDEX idempotency_until ON idempotency (until);
   CREATE SEQUENCE attempt_process AS integer CYCLE;
   CREATE SEQUENCE attempt_touched;
   CREATE TABLE attempt (
     key text PRIMARY KEY,
     state text NOT NULL CHECK (state IN ('open', 'alone', 'closed', 'suspect')),
     attempts bigint NOT NULL,
     deaths bigint NOT NULL,
     not_before_ms double precision,
     process integer NOT NULL,
     touched bigint NOT NULL,
     judged text
   );
   CREATE INDEX attempt_running ON attempt (process) WHERE state IN ('open', 'alone');
   CREATE INDEX attempt_touched_at ON attempt (touched);`,
  `CREATE TABLE outbox (
     id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
     topic text NOT NULL,
     ordered_by text,
     payload bytea,
     headers text NOT NULL,
     added timestamptz NOT NULL DEFAULT clock_timestamp(),
     number bigint,
     refused timestamptz,
     reason text
   );
   CREATE INDEX outbox_waiting ON outbox (id) WHERE number IS NULL AND refused IS NULL;
   CREATE UNIQUE INDEX outbox_claimed ON outbox (number) WHERE number IS NOT NULL;
   CREATE INDEX outbox_refused ON outbox (id) WHERE refused IS NOT NULL;
   CREATE TABLE outbox_relay (outbox_id uuid NOT NULL DEFAULT gen_random_uuid(), last_number bigint NOT NULL DEFAULT 0);
   INSERT INTO outbox_relay DEFAULT VALUES;`,
  `CREATE TABLE workflow (
     number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
     key text NOT NULL UNIQUE,
     name text COLLATE "C" NOT NULL,
     id text COLLATE "C" NOT NULL,
     beginning text NOT NULL,
     created_ms double precision NOT NULL,
     version bigint NOT NULL,
     run bigint NOT NULL,
     run_started_ms double precision NOT NULL,
     seed text NOT NULL,
     input text,
     status text NOT NULL,
     waits text NOT NULL,
     result text,
     error text,
     ended_ms double precision,
     wake_ms double precision,
     epoch bigint NOT NULL DEFAULT 0,
     owner text,
     until_ms double precision NOT NULL DEFAULT 0,
     write_version bigint NOT NULL DEFAULT 0,
     last_epoch bigint NOT NULL DEFAULT 0,
     was_released boolean NOT NULL DEFAULT false,
     last_event bigint NOT NULL DEFAULT 0
   );
   CREATE INDEX workflow_wake ON workflow (wake_ms) WHERE wake_ms IS NOT NULL;
   CREATE INDEX workflow_created ON workflow (created_ms);
   CREATE INDEX workflow_status ON workflow (status, created_ms);
   CREATE INDEX workflow_ended ON workflow (ended_ms) WHERE ended_ms IS NOT NULL;
   CREATE TABLE workflow_attribute (
     attribute text NOT NULL,
     workflow bigint NOT NULL,
     PRIMARY KEY (attribute, workflow)
   );
   CREATE INDEX workflow_attribute_workflow ON workflow_attribute (workflow);
   CREATE TABLE workflow_entry (
     workflow bigint NOT NULL,
     seq bigint GENERATED ALWAYS AS IDENTITY,
     entry text NOT NULL,
     PRIMARY KEY (workflow, seq)
   );
   CREATE TABLE workflow_event (
     workflow bigint NOT NULL,
     seq bigint NOT NULL,
     event_id text NOT NULL,
     event text,
     PRIMARY KEY (workflow, seq),
     UNIQUE (workflow, event_id)
   );
   CREATE INDEX workflow_event_new ON workflow_event (workflow, seq) WHERE event IS NOT NULL;
   CREATE TABLE workflow_signal (
     seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
     key text NOT NULL,
     event_id text NOT NULL,
     event text NOT NULL,
     until_ms double precision NOT NULL
   );
   CREATE INDEX workflow_signal_key ON workflow_signal (key);
   CREATE INDEX workflow_signal_until ON workflow_signal (until_ms);
   CREATE TABLE workflow_outgoing (
     seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
     workflow bigint NOT NULL,
     key text NOT NULL,
     message_id text NOT NULL UNIQUE,
     message text NOT NULL,
     owner text,
     until_ms double precision NOT NULL DEFAULT 0
   );
   CREATE INDEX workflow_outgoing_workflow ON workflow_outgoing (workflow, seq);`,
];

/**
 * Changes that older releases can ignore, such as a table, an index or a column with a default. They are counted apart
 * from the format version, which allows a rolling deploy and a rollback. They run after all migrations. Only append.
 * Recording one locks `format` exclusively. During a dump, the first new worker then waits, and so does every other start.
 */
export const ADDITIVE_MIGRATIONS: readonly string[] = [
  'CREATE INDEX outbox_topic ON outbox (topic, id) WHERE number IS NULL AND refused IS NULL',
  'CREATE INDEX workflow_unfinished ON workflow (name) WHERE ended_ms IS NULL',
  'CREATE INDEX workflow_name ON workflow (name, status, created_ms)',
  'CREATE INDEX workflow_name_ended ON workflow (name, ended_ms) WHERE ended_ms IS NOT NULL',
  'ALTER TABLE outbox_relay REPLICA IDENTITY FULL',
  // With the foreign key, the purge of any release removes the batches, and needs no rights on this table.
  `CREATE TABLE IF NOT EXISTS workflow_stream (
     workflow bigint NOT NULL REFERENCES workflow ON DELETE CASCADE,
     seq bigint GENERATED ALWAYS AS IDENTITY,
     batch text NOT NULL,
     PRIMARY KEY (workflow, seq)
   )`,
];

/** A store works without these additions, so an upgrade still starts if it lacks DDL privileges or they time out. */
const OPTIONAL_ADDITION_PATTERN =
  /^CREATE INDEX |^ALTER TABLE \w+ REPLICA IDENTITY |^CREATE TABLE IF NOT EXISTS workflow_stream /;

/** How many migrations and additions a schema has. */
export interface SchemaVersion {
  readonly version: number;
  readonly additiveMigrationCount: number;
}

/** How long to wait for another process's migration. */
const MIGRATION_LOCK_TIMEOUT = '30s';
const CREATE_VERSION_TABLE_SQL = 'CREATE TABLE format (version integer NOT NULL); INSERT INTO format VALUES (0)';
/** A publication `FOR ALL TABLES` forbids updating a table without a replica identity. Run this before each update. */
const ALLOW_VERSION_UPDATES_SQL = 'ALTER TABLE format REPLICA IDENTITY FULL';
const ADD_ADDITIVE_COUNT_COLUMN_SQL = 'ALTER TABLE format ADD COLUMN IF NOT EXISTS additions integer';
/**
 * Leaves room for a claim to update a message on its own page, which adds no index entries. Behind an old snapshot, the
 * next claim would otherwise jump between two pages for every published message. This is not one of the additions, so
 * that a worker takes no lock for it when it starts on existing tables.
 */
const SET_FILLFACTOR_SQL = 'ALTER TABLE workflow_outgoing SET (fillfactor = 45)';
const LACKS_FILLFACTOR_SQL = `SELECT 1 FROM pg_catalog.pg_class
    WHERE oid = to_regclass('workflow_outgoing') AND coalesce(reloptions::text, '') NOT LIKE '%fillfactor=%'`;

/**
 * Migrates the schema atomically, one process at a time. A current schema needs no DDL privileges.
 * @param client an exclusive connection with no open transaction
 * @param name the store name, for errors
 * @returns whether the schema changed, or the error that prevented the optional additions
 * @throws PulseworkError STORE_FORMAT_UNKNOWN, or a PostgreSQL error
 */
export async function migrate(
  client: PostgresQuerier & Partial<Pick<PostgresConnection, 'keepTransactionAlive'>>,
  schema: string,
  name: string,
  migrations: readonly string[] = MIGRATIONS,
  additions: readonly string[] = ADDITIVE_MIGRATIONS,
): Promise<boolean | PulseworkError> {
  const seen = await readSchemaVersion(client, schema, name, migrations);
  if (seen.version === migrations.length && seen.additiveMigrationCount >= additions.length) return false;
  try {
    // Statements must see what other processes committed while this one waited for the lock.
    await client.query(
      `${beginLongTransactionSql('ISOLATION LEVEL READ COMMITTED READ WRITE')} SET LOCAL lock_timeout = '${MIGRATION_LOCK_TIMEOUT}'`,
    );
    const { rows } = await client.query('SELECT txid_current()::text AS id');
    client.keepTransactionAlive?.(String(rows[0]?.['id']));
    await client.query('SELECT pg_advisory_xact_lock(hashtext($1))', [migrationLockName(schema)]);
    const found = await readSchemaVersion(client, schema, name, migrations);
    if (found.version < migrations.length) await applyMigrations(client, schema, found.version, migrations);
    if (found.additiveMigrationCount < additions.length) {
      await applyAdditiveMigrations(client, schema, found.additiveMigrationCount, additions);
    }
    await client.query('COMMIT');
    return true;
  } catch (error) {
    await client.query('ROLLBACK').catch(() => undefined);
    const lacksOnlyOptional =
      seen.version === migrations.length &&
      additions.slice(seen.additiveMigrationCount).every((sql) => OPTIONAL_ADDITION_PATTERN.test(sql));
    // A PulseworkError means that a newer release has migrated the schema in the meantime.
    if (!lacksOnlyOptional || error instanceof PulseworkError) throw error;
    return toPostgresStoreError(name, 'migrating', error);
  }
}

/**
 * Keeps a fillfactor that an administrator has set. It can wait for a VACUUM, but blocks no read or write of the table.
 * @param client a connection in a transaction
 * @returns whether the table changed
 */
export async function setMissingFillfactor(client: PostgresQuerier, schema: string): Promise<boolean> {
  await client.query(`SET LOCAL search_path = ${quoteIdentifier(schema)}`);
  if ((await client.query(LACKS_FILLFACTOR_SQL)).rows.length === 0) return false;
  await client.query(SET_FILLFACTOR_SQL);
  return true;
}

/**
 * SQL with the effect of `pulsework migrate` on a schema of any version, followed by the grants for `role`. It alters
 * `format` only if it must, because that waits for a dump, and workers cannot start meanwhile.
 */
export function migrationScript(schema: string, role: string | undefined): string {
  const steps = (column: string, statements: readonly string[]): string[] =>
    statements.map(
      (sql, applied) => `IF (SELECT coalesce(${column}, 0) FROM format) = ${applied} THEN
  ${sql.replace(/;?$/, ';').replaceAll('\n   ', '\n  ')}
  UPDATE format SET ${column} = ${applied + 1};
END IF;`,
    );
  const name = quoteIdentifier(schema);
  const text = quoteLiteral(schema);
  return `BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;
SET LOCAL lock_timeout = '${MIGRATION_LOCK_TIMEOUT}';
SET LOCAL search_path = ${name};
DO $pulsework$ BEGIN
PERFORM pg_advisory_xact_lock(hashtext(${quoteLiteral(migrationLockName(schema))}));
IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = ${text}) THEN
  CREATE SCHEMA ${name};
END IF;
IF to_regclass('format') IS NULL THEN
  IF EXISTS (${listRelationsSql(text)}) THEN
    RAISE 'the schema contains tables that Pulsework did not create';
  END IF;
  ${CREATE_VERSION_TABLE_SQL};
END IF;
IF (SELECT relreplident FROM pg_catalog.pg_class WHERE oid = to_regclass('format')) <> 'f' THEN
  ${ALLOW_VERSION_UPDATES_SQL};
END IF;
${steps('version', MIGRATIONS).join('\n')}
IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass('format') AND attname = 'additions') THEN
  ${ADD_ADDITIVE_COUNT_COLUMN_SQL};
END IF;
${steps('additions', ADDITIVE_MIGRATIONS).join('\n')}
IF EXISTS (${LACKS_FILLFACTOR_SQL}) THEN
  ${SET_FILLFACTOR_SQL};
END IF;
END $pulsework$;
${role === undefined ? '' : `${grantStatements(schema, role)}\n`}COMMIT;`;
}

/** The rights that a worker needs on a migrated schema. */
export function grantStatements(schema: string, role: string): string {
  const to = `SCHEMA ${quoteIdentifier(schema)} TO ${quoteIdentifier(role)};`;
  return `GRANT USAGE ON ${to}
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN ${to}
GRANT USAGE ON ALL SEQUENCES IN ${to}`;
}

function migrationLockName(schema: string): string {
  return `pulsework migrations of ${schema}`;
}

/** @param schema an SQL expression */
function listRelationsSql(schema: string): string {
  return `SELECT relname AS name FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace ON relnamespace = pg_namespace.oid
    WHERE nspname = ${schema} AND relkind IN ('r', 'p', 'v', 'm', 'S', 'f')`;
}

function quoteLiteral(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** Quotes a PostgreSQL identifier. */
export function quoteIdentifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

async function applyMigrations(
  client: PostgresQuerier,
  schema: string,
  version: number,
  migrations: readonly string[],
): Promise<void> {
  const quoted = quoteIdentifier(schema);
  // Check first, because `IF NOT EXISTS` needs the CREATE privilege even if the schema exists.
  const { rows } = await client.query('SELECT 1 FROM pg_catalog.pg_namespace WHERE nspname = $1', [schema]);
  if (rows.length === 0) await client.query(`CREATE SCHEMA ${quoted}`);
  await client.query(`SET LOCAL search_path = ${quoted}`);
  if (version === 0) await client.query(CREATE_VERSION_TABLE_SQL);
  for (const migration of migrations.slice(version)) await client.query(migration);
  if (version === 0) await setMissingFillfactor(client, schema);
  await client.query(ALLOW_VERSION_UPDATES_SQL);
  await client.query('UPDATE format SET version = $1', [migrations.length]);
}

async function applyAdditiveMigrations(
  client: PostgresQuerier,
  schema: string,
  applied: number,
  additions: readonly string[],
): Promise<void> {
  await client.query(`SET LOCAL search_path = ${quoteIdentifier(schema)}`);
  for (const addition of additions.slice(applied)) await client.query(addition);
  await client.query(`${ADD_ADDITIVE_COUNT_COLUMN_SQL}; ${ALLOW_VERSION_UPDATES_SQL}`);
  await client.query('UPDATE format SET additions = $1', [additions.length]);
}

/** Returns version 0 for an empty schema. Rejects another application's schema before any write. */
export async function readSchemaVersion(
  client: PostgresQuerier,
  schema: string,
  name: string,
  migrations: readonly string[],
): Promise<SchemaVersion> {
  const { rows } = await client.query(listRelationsSql('$1'), [schema]);
  if (rows.length === 0) return { version: 0, additiveMigrationCount: 0 };
  if (!rows.some((row) => row['name'] === 'format')) {
    throw unknownFormatError(name, 'the schema contains tables that Pulsework did not create; set another "schema"');
  }
  const found = await client.query(`SELECT * FROM ${quoteIdentifier(schema)}.format`);
  const version = Number(found.rows[0]?.['version']);
  if (!Number.isInteger(version)) {
    throw unknownFormatError(name, 'the "format" table was not created by Pulsework; set another "schema"');
  }
  if (version > migrations.length) {
    throw unknownFormatError(
      name,
      `it has format version ${version}, but this Pulsework release supports up to version ${migrations.length}; upgrade Pulsework on this worker`,
    );
  }
  return { version, additiveMigrationCount: Number(found.rows[0]?.['additions'] ?? 0) };
}

function unknownFormatError(name: string, rule: string): PulseworkError {
  return new PulseworkError('STORE_FORMAT_UNKNOWN', `store "${name}": ${rule}`);
}
