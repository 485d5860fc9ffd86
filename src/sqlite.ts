// Entry point `pulsework/sqlite`: SQLite stores that use an installed or user-supplied driver.
import type { AttemptStore } from './ports/attempt-store.js';
import type { DurableBrokerStore } from './ports/broker-store.js';
import type { EffectStore } from './ports/effect-store.js';
import type { MetadataStore } from './ports/metadata-store.js';
import { SqliteAttemptStore } from './stores/sqlite/application/sqlite-attempt-store.js';
import { resolveSqliteStoreOptions, type SqliteStoreOptions } from './stores/sqlite/broker/sqlite-broker-options.js';
import { SqliteBrokerStore } from './stores/sqlite/broker/sqlite-broker-store.js';
import { SqliteEffectStore } from './stores/sqlite/application/sqlite-effect-store.js';
import {
  SqliteIdempotencyStoreImpl,
  type SqliteIdempotencyStore,
} from './stores/sqlite/application/sqlite-idempotency-store.js';
import {
  resolveSqliteMetadataStoreOptions,
  type SqliteMetadataStoreOptions,
} from './stores/sqlite/broker/sqlite-metadata-options.js';
import { SqliteOutboxStore } from './stores/sqlite/application/sqlite-outbox-store.js';
import { SqliteMetadataStore } from './stores/sqlite/broker/sqlite-metadata-store.js';
import type { SqliteDatabase } from './stores/sqlite/database/sqlite-driver.js';
import {
  resolveSqliteAttemptOptions,
  resolveSqliteEffectsOptions,
  resolveSqliteUserDatabaseOptions,
  resolveSqliteTableOptions,
  type SqliteAttemptOptions,
  type SqliteEffectsOptions,
  type SqliteUserDatabaseOptions,
  type SqliteTableOptions,
} from './stores/sqlite/application/sqlite-table-options.js';
import { SqliteWorkflowStore } from './stores/sqlite/application/sqlite-workflow-store.js';
import type { WorkflowStore } from './ports/workflow/workflow-store.js';
import { SyncOutbox } from './handlers/effects/outbox.js';
import { systemProcessTable } from './system/process-table.js';
import { withVolatilityCheck } from './stores/sqlite/database/volatility-check.js';
import { consoleLogger } from './system/console-logger.js';
import { systemClock } from './system/system-clock.js';
import { isCallerFromTransaction, txOfRunningCaller } from './system/transaction-run.js';

export { NO_ENTRY } from './core/formats/metadata-rules.js';
export type { SqliteStoreOptions } from './stores/sqlite/broker/sqlite-broker-options.js';
export type { SqliteDatabase, SqliteDatabaseClass } from './stores/sqlite/database/sqlite-driver.js';
export type { SqliteIdempotencyStore } from './stores/sqlite/application/sqlite-idempotency-store.js';
export type { SqliteMetadataStoreOptions } from './stores/sqlite/broker/sqlite-metadata-options.js';
export type {
  SqliteAttemptOptions,
  SqliteEffectsOptions,
  SqliteUserDatabaseOptions,
  SqliteTableOptions,
} from './stores/sqlite/application/sqlite-table-options.js';
export type { SyncOutbox } from './handlers/effects/outbox.js';
export type {
  BrokerChange,
  DurableBrokerStore,
  StoredBroker,
  StoredEntry,
  StoredLedger,
  StoredSubscription,
  StoredTopic,
} from './ports/broker-store.js';
export type {
  IndexedEntry,
  IndexKey,
  IndexRange,
  MetadataEntry,
  MetadataStore,
  PathRange,
  PutOptions,
  SequenceWatch,
} from './ports/metadata-store.js';

/**
 * Stores metadata in a SQLite file. Writes are synced to disk and survive a machine crash. Processes on one machine can
 * share the file unless `exclusive` is set. Call `open()` before use.
 * @throws ConfigurationError if an option is invalid or unknown.
 */
export function sqliteMetadataStore(options: SqliteMetadataStoreOptions): MetadataStore {
  return new SqliteMetadataStore(resolveSqliteMetadataStoreOptions(options, systemClock));
}

/**
 * Persists an embedded broker in a SQLite file. Publishes and acknowledgements are synced to disk before they are
 * confirmed. A second process that opens the directory gets STORE_LOCKED. The lock is released on exit or crash.
 *
 * Redelivery counts and non-persistent topics do not survive a restart. Space is reused once every subscription has
 * acknowledged most of a ledger, and a seek then skips the released messages.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const transport = embedded({ store: sqliteStore({ dir: 'data' }) });
 */
export function sqliteStore(options: SqliteStoreOptions): DurableBrokerStore {
  return new SqliteBrokerStore(resolveSqliteStoreOptions(options, systemClock));
}

/**
 * Stores attempt counts in SQLite, for one thread of one process at a time. With `path`, they survive a process crash
 * but not a machine crash. With `database`, durability depends on its settings.
 * @throws ConfigurationError if an option is invalid or unknown.
 */
export function sqliteAttemptStore(options: SqliteAttemptOptions): AttemptStore {
  const settings = resolveSqliteAttemptOptions(options, systemProcessTable, systemClock);
  return withVolatilityCheck(new SqliteAttemptStore(settings), options);
}

/**
 * Stores idempotency keys and outcomes in SQLite, shared by processes on this machine. With `path`, writes are synced
 * to disk. With `database`, durability depends on its settings. Opens on first use.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const store = sqliteIdempotencyStore({ path: 'keys.db' });
 */
export function sqliteIdempotencyStore(options: SqliteTableOptions): SqliteIdempotencyStore {
  const settings = resolveSqliteTableOptions('sqliteIdempotencyStore', options, systemClock);
  return withVolatilityCheck(new SqliteIdempotencyStoreImpl(settings), options);
}

/**
 * Creates a transactional outbox. Call `outbox.add(database, ...)` between BEGIN and COMMIT, or inside
 * `database.transaction(() => ...)`. One runtime on this machine with this outbox relays the messages.
 * @throws ConfigurationError if an option is invalid or unknown.
 */
export function sqliteOutbox(options: SqliteUserDatabaseOptions): SyncOutbox<SqliteDatabase> {
  const settings = resolveSqliteUserDatabaseOptions('sqliteOutbox', options, systemClock);
  const store = new SqliteOutboxStore({ ...settings, processes: systemProcessTable });
  return new SyncOutbox(withVolatilityCheck(store, options), settings.clock);
}

/**
 * Creates the store for `effects({ store })`. `effects.transaction(delivery)` returns `tx`, a view of the database
 * with an open transaction. After a rollback, nothing that the attempt writes through `tx` is stored. Handlers run one
 * at a time, and commits are synced to disk.
 *
 * Write through `tx`. While a handler runs, a write on any other connection to the file waits or fails.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const store = sqliteEffects({ path: 'shop.db', driver: DatabaseSync });
 */
export function sqliteEffects(options: SqliteEffectsOptions): EffectStore<SqliteDatabase> {
  const settings = resolveSqliteEffectsOptions(options, systemClock);
  return new SqliteEffectStore({ ...settings, logger: consoleLogger(), txOfRunningCaller, isCallerFromTransaction });
}

/**
 * Stores workflows in SQLite, shared by processes on this machine. With `path`, writes are synced to disk. With
 * `database`, durability depends on its settings. `Workflows.start` opens the store and closes it with the runtime, so
 * create one per runtime.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const store = sqliteWorkflowStore({ path: 'workflows.db' });
 */
export function sqliteWorkflowStore(options: SqliteTableOptions): WorkflowStore {
  return new SqliteWorkflowStore(resolveSqliteTableOptions('sqliteWorkflowStore', options, systemClock));
}
