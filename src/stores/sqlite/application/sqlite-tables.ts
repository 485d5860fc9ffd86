// Creates and migrates Pulsework's tables in a shared database. The version is stored in a table, because
// `user_version` belongs to the database's owner.
import { PulseworkError } from '../../../core/base/errors.js';
import type { SqliteConnection } from '../database/sqlite-driver.js';
import { applyAdditiveMigrations, type AdditiveMigrations, type SqliteFormat } from '../database/sqlite-format.js';

/** Migration n upgrades version n to n + 1. Never edit a released migration, and prefer `ADDITIVE_TABLE_MIGRATIONS` to a new one. */
export const TABLE_MIGRATIONS: readonly string[] = [
  `CREATE TABLE pulsework_idempotency (
     key TEXT NOT NULL PRIMARY KEY,
     owner TEXT NOT NULL,
     outcome TEXT,
     until_ms INTEGER NOT NULL
   ) WITHOUT ROWID;
   CREATE INDEX pulsework_idempotency_until ON pulsework_idempotency (until_ms);
   CREATE TABLE pulsework_attempt (
     key TEXT NOT NULL PRIMARY KEY,
     state TEXT NOT NULL,
     attempts INTEGER NOT NULL,
     deaths INTEGER NOT NULL,
     not_before_ms REAL,
     touched INTEGER NOT NULL
   ) WITHOUT ROWID;
   CREATE INDEX pulsework_attempt_touched ON pulsework_attempt (touched);
   CREATE TABLE pulsework_attempt_holder (host TEXT NOT NULL, process INTEGER NOT NULL, token TEXT NOT NULL);`,
  `CREATE TABLE pulsework_outbox (
     id INTEGER PRIMARY KEY AUTOINCREMENT,
     topic TEXT NOT NULL,
     ordered_by TEXT,
     payload BLOB,
     headers TEXT NOT NULL,
     added_ms INTEGER NOT NULL,
     number INTEGER,
     refused_ms INTEGER,
     reason TEXT
   );
   CREATE INDEX pulsework_outbox_waiting ON pulsework_outbox (id) WHERE number IS NULL AND refused_ms IS NULL;
   CREATE UNIQUE INDEX pulsework_outbox_claimed ON pulsework_outbox (number) WHERE number IS NOT NULL;
   CREATE INDEX pulsework_outbox_refused ON pulsework_outbox (id) WHERE refused_ms IS NOT NULL;
   CREATE TABLE pulsework_outbox_relay (
     outbox_id TEXT NOT NULL,
     last_number INTEGER NOT NULL,
     leader TEXT,
     host TEXT,
     process INTEGER,
     until_ms INTEGER NOT NULL
   );
   INSERT INTO pulsework_outbox_relay VALUES (lower(hex(randomblob(16))), 0, NULL, NULL, NULL, 0);`,
  `CREATE TABLE pulsework_workflow (
     number INTEGER PRIMARY KEY AUTOINCREMENT,
     name TEXT NOT NULL,
     id TEXT NOT NULL,
     status TEXT NOT NULL,
     state TEXT NOT NULL,
     created_ms REAL NOT NULL,
     ended_ms REAL,
     wake_ms REAL,
     epoch INTEGER NOT NULL,
     owner TEXT,
     until_ms REAL NOT NULL,
     write_version INTEGER NOT NULL,
     last_epoch INTEGER NOT NULL,
     was_released INTEGER NOT NULL,
     UNIQUE (name, id)
   );
   CREATE INDEX pulsework_workflow_wake ON pulsework_workflow (wake_ms) WHERE wake_ms IS NOT NULL;
   CREATE INDEX pulsework_workflow_created ON pulsework_workflow (created_ms, name, id);
   CREATE INDEX pulsework_workflow_status ON pulsework_workflow (status, created_ms, name, id);
   CREATE INDEX pulsework_workflow_ended ON pulsework_workflow (ended_ms) WHERE ended_ms IS NOT NULL;
   CREATE TABLE pulsework_workflow_attribute (
     workflow INTEGER NOT NULL,
     key TEXT NOT NULL,
     value TEXT NOT NULL,
     PRIMARY KEY (workflow, key)
   ) WITHOUT ROWID;
   CREATE INDEX pulsework_workflow_attribute_value ON pulsework_workflow_attribute (key, value);
   CREATE TABLE pulsework_workflow_entry (
     workflow INTEGER NOT NULL,
     seq INTEGER NOT NULL,
     entry TEXT NOT NULL,
     PRIMARY KEY (workflow, seq)
   ) WITHOUT ROWID;
   CREATE TABLE pulsework_workflow_event (
     seq INTEGER PRIMARY KEY AUTOINCREMENT,
     workflow INTEGER NOT NULL,
     event_id TEXT NOT NULL,
     event TEXT,
     UNIQUE (workflow, event_id)
   );
   CREATE INDEX pulsework_workflow_event_new ON pulsework_workflow_event (workflow, seq) WHERE event IS NOT NULL;
   CREATE TABLE pulsework_workflow_signal (
     seq INTEGER PRIMARY KEY AUTOINCREMENT,
     name TEXT NOT NULL,
     id TEXT NOT NULL,
     event_id TEXT NOT NULL,
     event TEXT NOT NULL,
     until_ms REAL NOT NULL
   );
   CREATE INDEX pulsework_workflow_signal_key ON pulsework_workflow_signal (name, id);
   CREATE INDEX pulsework_workflow_signal_until ON pulsework_workflow_signal (until_ms);
   CREATE TABLE pulsework_workflow_outgoing (
     seq INTEGER PRIMARY KEY AUTOINCREMENT,
     message_id TEXT NOT NULL UNIQUE,
     key TEXT NOT NULL,
     message TEXT NOT NULL,
     owner TEXT,
     until_ms REAL NOT NULL
   );
   CREATE INDEX pulsework_workflow_outgoing_key ON pulsework_workflow_outgoing (key, seq);`,
];

const ADDITIVE_TABLE_MIGRATIONS: AdditiveMigrations = {
  pulsework_outbox_topic:
    'CREATE INDEX pulsework_outbox_topic ON pulsework_outbox (topic, id) WHERE number IS NULL AND refused_ms IS NULL',
  // The highest epoch of any deleted workflow. New workflows start from it, so that a reused id never repeats an epoch.
  pulsework_workflow_epoch:
    'CREATE TABLE pulsework_workflow_epoch (epoch INTEGER NOT NULL); INSERT INTO pulsework_workflow_epoch VALUES (0)',
  pulsework_workflow_name: 'CREATE INDEX pulsework_workflow_name ON pulsework_workflow (name, created_ms, id)',
  pulsework_workflow_status_name:
    'CREATE INDEX pulsework_workflow_status_name ON pulsework_workflow (status, name, created_ms, id)',
  pulsework_outbox_refused_key:
    'CREATE INDEX pulsework_outbox_refused_key ON pulsework_outbox (topic, ordered_by) WHERE refused_ms IS NOT NULL',
  pulsework_workflow_name_ended:
    'CREATE INDEX pulsework_workflow_name_ended ON pulsework_workflow (name, ended_ms) WHERE ended_ms IS NOT NULL',
  // When an id was reused, 1.0.0 left the first run's creation time in the column that `list` sorts and filters by.
  pulsework_workflow_created_repair: `UPDATE pulsework_workflow SET created_ms = json_extract(state, '$.createdMs')
    WHERE CASE WHEN instr(state, '"runOffset":') AND json_valid(state)
      THEN created_ms <> json_extract(state, '$.createdMs') END`,
  // With the trigger, the purge of an older release also removes the batches.
  pulsework_workflow_stream: `CREATE TABLE pulsework_workflow_stream (
      seq INTEGER PRIMARY KEY,
      workflow INTEGER NOT NULL,
      batch TEXT NOT NULL
    );
    CREATE INDEX pulsework_workflow_stream_workflow ON pulsework_workflow_stream (workflow, seq);
    CREATE TRIGGER pulsework_workflow_stream_removal AFTER DELETE ON pulsework_workflow
    BEGIN DELETE FROM pulsework_workflow_stream WHERE workflow = old.number; END`,
};

/** Leaves all other tables untouched. */
export function createSharedTablesFormat(
  migrations: readonly string[] = TABLE_MIGRATIONS,
  additions: AdditiveMigrations = ADDITIVE_TABLE_MIGRATIONS,
): SqliteFormat {
  return {
    allowsOtherTables: true,
    check: (connection, name) => void readSupportedSchemaVersion(connection, name, migrations.length),
    migrate: (connection, name) => {
      const version = readSupportedSchemaVersion(connection, name, migrations.length);
      if (version < migrations.length) {
        if (version === 0) connection.exec('CREATE TABLE pulsework_format (version INTEGER NOT NULL)');
        for (const migration of migrations.slice(version)) connection.exec(migration);
        connection.exec(`DELETE FROM pulsework_format; INSERT INTO pulsework_format VALUES (${migrations.length})`);
      }
      applyAdditiveMigrations(connection, additions);
    },
  };
}

/** Returns 0 if the tables do not exist. @throws PulseworkError STORE_FORMAT_UNKNOWN */
function readSupportedSchemaVersion(connection: SqliteConnection, name: string, newest: number): number {
  const version = readStoredSchemaVersion(connection);
  if (version <= newest) return version;
  const rule = `its tables have format version ${version}, but this Pulsework release supports up to version ${newest}`;
  const remedy = 'upgrade Pulsework on this worker';
  throw new PulseworkError('STORE_FORMAT_UNKNOWN', `store "${name}": ${rule}; ${remedy}`);
}

function readStoredSchemaVersion(connection: SqliteConnection): number {
  const table = connection.prepare(`SELECT 1 FROM sqlite_schema WHERE name = 'pulsework_format'`).get();
  if (table === undefined) return 0;
  return Number(connection.prepare('SELECT version FROM pulsework_format').get()?.['version']);
}
