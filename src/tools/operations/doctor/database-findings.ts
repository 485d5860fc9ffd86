// Checks the PostgreSQL databases of an application, their pools, and their clocks.
import { sqlStateOf } from '../../../core/base/connection-errors.js';
import { PulseworkError, toError } from '../../../core/base/errors.js';
import type { ConnectionLimit, DatabaseInspection, StoreDatabase } from '../../../ports/store-database.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { listDatabaseUses, distinctDatabases, type DatabaseUse } from '../application-databases.js';
import type { PulseworkConfig } from '../config.js';
import { databaseUpkeepFindings } from './database-upkeep-findings.js';
import { createFinding, createNote, withPassedChecks, type Finding } from './finding.js';

const MIN_POSTGRES_VERSION = 13;
const TOO_MANY_CONNECTIONS = '53300';

const PASSED_CHECK_MESSAGES = {
  database: 'the database is not read-only, and the role can use or create its tables (free disk space is not checked)',
  pool: 'each pool has enough connections of the right kind',
  clock: "this machine's clock agrees with the database's",
} as const;

/** Returns nothing if the application has no PostgreSQL store. */
export async function databaseFindings(config: PulseworkConfig, plans: readonly HandlerPlan[]): Promise<Finding[]> {
  const uses = listDatabaseUses(config, plans);
  if (uses.length === 0) return [];
  const found: Finding[] = [];
  for (const database of distinctDatabases(uses)) {
    const poolUses = uses.filter((use) => use.database.pool === database.pool);
    try {
      const inspection = await database.inspect();
      found.push(
        ...serverFindings(database, inspection, poolUses),
        ...sizeFindings(database, inspection),
        ...databaseUpkeepFindings(database, inspection),
        ...poolFindings(inspection, poolUses),
        ...clockFindings(database, inspection),
      );
    } catch (error) {
      found.push(inspectionFailureFinding(toError(error)));
      for (const check of ['pool', 'clock'] as const) {
        found.push(
          createFinding(check, 'skipped', 'a database could not be checked', 'fix the errors and run doctor again'),
        );
      }
    }
  }
  const distinct = [...new Map(found.map((each) => [each.check + each.message, each])).values()];
  return withPassedChecks(distinct, PASSED_CHECK_MESSAGES);
}

function inspectionFailureFinding(error: Error): Finding {
  const limitFix = fixForFullConnectionLimit(toError(error.cause));
  if (limitFix !== undefined) {
    return createFinding('database', 'error', `the database's connection limit is full: ${error.message}`, limitFix);
  }
  const isFormat = error instanceof PulseworkError && error.code === 'STORE_FORMAT_UNKNOWN';
  const fix = isFormat
    ? 'check the "schema" option and the version of Pulsework'
    : "check the pool's options and that the server is running";
  return createFinding('database', 'error', error.message, fix);
}

/** Undefined for any other error of the driver. */
function fixForFullConnectionLimit(cause: Error): string | undefined {
  const lowerDemand = 'close idle sessions, run fewer workers or lower the "max" pool option';
  if (sqlStateOf(cause) === TOO_MANY_CONNECTIONS) {
    return `${lowerDemand}, or raise max_connections or the CONNECTION LIMIT of the role or database`;
  }
  // PgBouncer has one SQLSTATE for all its errors.
  return cause.message.includes('max_client_conn')
    ? `${lowerDemand}, or raise the pooler's max_client_conn`
    : undefined;
}

function* serverFindings(
  { name }: StoreDatabase,
  inspection: DatabaseInspection,
  uses: readonly DatabaseUse[],
): Generator<Finding> {
  const { role, version } = inspection;
  const migrate = `run as an administrator: pulsework migrate --grant ${role}`;
  const problem = (status: 'warning' | 'error', message: string, fix: string): Finding =>
    createFinding('database', status, `store "${name}": ${message}`, fix);
  if (version < MIN_POSTGRES_VERSION) {
    yield problem(
      'error',
      `PostgreSQL ${version} is not supported`,
      `upgrade to version ${MIN_POSTGRES_VERSION} or newer`,
    );
  } else if (version === MIN_POSTGRES_VERSION && uses.some(needsDedicatedConnection)) {
    yield problem(
      'warning',
      'PostgreSQL 13 cannot free the session locks of a frozen worker',
      'upgrade to version 14 or newer',
    );
  }
  if (inspection.isReadOnly) yield problem('error', 'the server is read-only', 'connect to the primary');
  if (
    inspection.lacksTableRights ||
    (inspection.lacksSequenceRights && uses.some(({ feature }) => feature === 'attemptStore'))
  ) {
    yield problem('error', `the role ${role} lacks rights on the tables or sequences`, migrate);
  } else if (inspection.lacksTables && !inspection.mayMigrate) {
    yield problem('error', `the tables are missing or outdated, and the role ${role} may not migrate them`, migrate);
  } else if (inspection.lacksIndexes && !inspection.mayMigrate) {
    yield problem(
      'warning',
      `optional tables or indexes are missing, and the role ${role} may not create them`,
      migrate,
    );
  }
  // This is also the state just before an upgrade, which `--strict` must not prevent.
  else if (inspection.lacksIndexes && !inspection.lacksTables) {
    yield {
      ...problem(
        'warning',
        'optional tables or indexes are missing, and a worker starts without them if their creation times out',
        'run "pulsework migrate" while the database is not busy, with a pool that has no short query timeout',
      ),
      isOptional: true,
    };
  }
}

function* sizeFindings({ name }: StoreDatabase, { tableSizes = [] }: DatabaseInspection): Generator<Finding> {
  if (tableSizes.length > 0) {
    yield createNote('database', `store "${name}": the tables and their indexes use: ${tableSizes.join(', ')}`);
  }
}

function* clockFindings({ name }: StoreDatabase, { clockSkewMs }: DatabaseInspection): Generator<Finding> {
  if (clockSkewMs === 0) return;
  const skew = `${Math.round(Math.abs(clockSkewMs) / 1_000)} s ${clockSkewMs > 0 ? 'ahead of' : 'behind'}`;
  yield createFinding(
    'clock',
    'warning',
    `this machine's clock is ${skew} the database of store "${name}"`,
    'synchronise both clocks, for example with NTP',
  );
}

function* poolFindings(inspection: DatabaseInspection, uses: readonly DatabaseUse[]): Generator<Finding> {
  const { poolSize, maxConnections, connectionLimit } = inspection;
  const pool = `the pool of ${[...new Set(uses.map(({ feature }) => `"${feature}"`))].join(', ')}`;
  const held = uses.filter(needsDedicatedConnection).length;
  if (inspection.sharesSessions && held > 0) {
    yield createFinding(
      'pool',
      'error',
      `${pool} connects through a pooler in transaction mode, which cannot hold a session lock`,
      'give the outbox and the attempt store a pool that connects directly or in session mode',
    );
  }
  if (inspection.lacksErrorListener) {
    yield createFinding(
      'pool',
      'warning',
      `${pool} has no error listener, so losing an idle connection crashes the worker`,
      "add pool.on('error', ...)",
    );
  }
  if (poolSize === undefined) return;
  const transactions = uses.reduce(
    (sum, { feature, handlerPlan }) => sum + (feature === 'effects' ? (handlerPlan?.concurrency ?? 0) : 0),
    0,
  );
  const calls = uses.some(({ feature }) => feature === 'workflows' || feature === 'idempotent') ? 1 : 0;
  // Handlers leave two connections free, which also serve the other calls.
  const needed = held + (transactions > 0 ? transactions + 2 : calls);
  if (poolSize < needed) {
    yield createFinding(
      'pool',
      poolSize <= held ? 'error' : 'warning',
      `${pool} allows ${poolSize} connections, but its stores need ${needed} to run at full concurrency`,
      `raise the "max" pool option to ${needed} or more`,
    );
  }
  if (!inspection.sharesSessions && poolSize > maxConnections) {
    yield createFinding(
      'pool',
      'warning',
      `${pool} allows ${poolSize} connections, but the server accepts ${maxConnections} for all workers together`,
      'lower the "max" pool option, or raise max_connections',
    );
  } else if (connectionLimit !== undefined && uses.some(({ feature }) => feature === 'workflows')) {
    yield* connectionLimitFindings(connectionLimit);
  }
}

/** Workers are safe without the room, so `--strict` passes. */
function* connectionLimitFindings({ scope, allowed, needed }: ConnectionLimit): Generator<Finding> {
  if (needed <= allowed) return;
  const setting = scope === 'server' ? 'max_connections' : `the CONNECTION LIMIT of the ${scope}`;
  const effect =
    scope === 'server'
      ? 'wake-ups and results take longer, and a burst can fail with "too many clients"'
      : 'the store opens none beyond its pool, so busy steps can delay its lease renewals and run twice';
  const finding = createFinding(
    'pool',
    'warning',
    `the pools and the workflow store's extra connections can need ${needed} connections, but the limit of the ${scope} is ${allowed}; ${effect}`,
    `lower the "max" pool option, or raise ${setting} to allow ${needed} or more`,
  );
  yield { ...finding, isOptional: true };
}

function needsDedicatedConnection({ feature }: DatabaseUse): boolean {
  return feature === 'attemptStore' || feature === 'outbox';
}
