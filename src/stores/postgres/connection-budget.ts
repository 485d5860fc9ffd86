// Decides whether the server has room for the connections that the workflow store opens beyond its pool's size.
//
// The open connections do not show that, because a quiet pool closes them and needs them again in a burst. Each store
// therefore declares its size on the connections that it uses, in the key of a shared advisory lock that blocks nobody.
// There is room if every limit covers all declared sizes, and the connections of other clients.
import { randomInt } from 'node:crypto';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { ConnectionLimit } from '../../ports/store-database.js';
import type { PostgresClient, PostgresQuerier } from './postgres-client.js';
import type { PostgresConnection } from './postgres-connection.js';
import { sqlState } from './postgres-errors.js';

/** One slow statement must not hold up the lease renewals. */
export const SPARE_CONNECTIONS = 2;
/** The spare connections and the listener. */
const EXTRA_CONNECTIONS = SPARE_CONNECTIONS + 1;
/** The first key of a declaration. The second is a random id of the store times `SIZE_RANGE`, plus its size. */
export const DECLARATION_LOCK_CLASS = 0x70_77_63_62;
const SIZE_RANGE = 4_096;
const STORE_ID_RANGE = 2 ** 31 / SIZE_RANGE;
/** The next check is this much later for each further store that would fit. */
const RECHECK_MS_PER_FREE_PLACE = seconds(2);
const MAX_RECHECK_MS = seconds(60);
/** Missing rights, objects and features. Such a server gives no reason to do without the connections. */
const UNANSWERABLE_SQLSTATE = /^(42|0A)/;

/**
 * Returns the limit with the least room. `$1` is a declaration that counts even before its lock is visible.
 *
 * A connection without a declaration may belong to a store's pool. A host with more connections than its stores declare
 * has another pool, which may be waiting for the places of the extra connections. Those then count on top.
 */
const TIGHTEST_LIMIT_SQL = `WITH declared AS (
    SELECT pid, objid::bigint AS key FROM pg_catalog.pg_locks
      WHERE locktype = 'advisory' AND objsubid = 2 AND classid = ${DECLARATION_LOCK_CLASS}
    UNION SELECT pg_backend_pid(), $1::integer
      WHERE $1::integer IS NOT NULL AND pg_try_advisory_lock_shared(${DECLARATION_LOCK_CLASS}, $1::integer)),
  stores AS (SELECT usename, datname, client_addr, key, array_agg(pid) AS pids
    FROM pg_catalog.pg_stat_activity LEFT JOIN declared USING (pid)
    WHERE usename IS NOT NULL AND datname IS NOT NULL GROUP BY 1, 2, 3, 4),
  hosts AS (SELECT usename, datname,
      CASE WHEN count(DISTINCT pid) <= sum(key % ${SIZE_RANGE}) FILTER (WHERE pid = pids[1])
        THEN sum(key % ${SIZE_RANGE}) FILTER (WHERE pid = pids[1])
        ELSE count(DISTINCT pid) + ${EXTRA_CONNECTIONS} * count(DISTINCT key) END AS needed
    FROM stores, unnest(pids) AS pid GROUP BY usename, datname, client_addr)
  SELECT scope, allowed::integer, needed::integer
  FROM pg_catalog.pg_roles, pg_catalog.pg_database, LATERAL (VALUES
    ('role', CASE WHEN rolsuper THEN -1 ELSE rolconnlimit END,
      (SELECT sum(needed) FROM hosts WHERE usename = session_user)),
    ('database', CASE WHEN rolsuper THEN -1 ELSE datconnlimit END,
      (SELECT sum(needed) FROM hosts WHERE datname = current_database())),
    ('server', current_setting('max_connections')::integer - CASE WHEN rolsuper THEN 0 ELSE
        current_setting('superuser_reserved_connections')::integer
        + coalesce(current_setting('reserved_connections', true), '0')::integer END,
      (SELECT sum(needed) FROM hosts))) AS limits (scope, allowed, needed)
  WHERE rolname = session_user AND datname = current_database() AND allowed >= 0
  ORDER BY allowed - needed LIMIT 1`;

/** For `doctor`. Counts the running stores, or one with a pool of `poolSize` if that needs more. Declares nothing. */
export async function inspectConnectionLimit(
  querier: PostgresQuerier,
  poolSize: number,
): Promise<ConnectionLimit | undefined> {
  const limit = await readTightestLimit(querier, null);
  return limit && { ...limit, needed: Math.max(limit.needed, poolSize + EXTRA_CONNECTIONS) };
}

/** Needs connections with server sessions of their own, so it cannot work behind a pooler. */
export class ConnectionBudget {
  readonly #clock: Clock;
  readonly #size: number;
  readonly #declaration: number;
  readonly #declaringClients: WeakSet<PostgresClient> = new WeakSet();
  #hasRoom = false;
  #nextCheckMs = -Infinity;

  constructor(clock: Clock, poolSize: number) {
    this.#clock = clock;
    this.#size = Math.min(poolSize + EXTRA_CONNECTIONS, SIZE_RANGE - 1);
    this.#declaration = randomInt(STORE_ID_RANGE) * SIZE_RANGE + this.#size;
  }

  get hasRoom(): boolean {
    return this.#hasRoom;
  }

  isCheckDue({ client }: PostgresConnection): boolean {
    return !this.#declaringClients.has(client) || this.#clock.elapsedMs() >= this.#nextCheckMs;
  }

  /** Declares this store on the connection, and updates `hasRoom`. */
  async check(connection: PostgresConnection): Promise<void> {
    this.#nextCheckMs = this.#clock.elapsedMs() + RECHECK_MS_PER_FREE_PLACE;
    const limit = await readTightestLimit(connection, this.#declaration);
    this.#declaringClients.add(connection.client);
    const free = limit === undefined ? Infinity : limit.allowed - limit.needed;
    this.#hasRoom = free >= 0;
    const delayMs = this.#hasRoom ? (1 + Math.floor(free / this.#size)) * RECHECK_MS_PER_FREE_PLACE : Infinity;
    this.#nextCheckMs = this.#clock.elapsedMs() + Math.min(delayMs, MAX_RECHECK_MS);
  }
}

async function readTightestLimit(
  querier: PostgresQuerier,
  declaration: number | null,
): Promise<ConnectionLimit | undefined> {
  try {
    const [row] = (await querier.query(TIGHTEST_LIMIT_SQL, [declaration])).rows;
    if (row === undefined) return undefined;
    const scope = row['scope'] as ConnectionLimit['scope'];
    return { scope, allowed: Number(row['allowed']), needed: Number(row['needed']) };
  } catch (error) {
    if (UNANSWERABLE_SQLSTATE.test(sqlState(error) ?? '')) return undefined;
    throw error;
  }
}
