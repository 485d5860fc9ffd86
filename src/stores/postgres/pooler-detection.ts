// Detects a proxy that shares server sessions between clients, such as PgBouncer in transaction mode. Behind one,
// session settings, advisory locks, LISTEN and named prepared statements are unsafe. Detection changes no session state.
import { endsWithin } from '../../core/base/waits.js';
import type { Clock } from '../../ports/clock.js';
import type { PostgresClient, PostgresPool, PostgresQuerier } from './postgres-client.js';

/** An idle pooler is detected in the first round. On a busy one, a client can get the same session again by chance. */
const ROUNDS = 8;
/** A pooler in session mode keeps a second client waiting if it has no free session. */
const SECOND_CLIENT_WAIT_MS = 5_000;

/** The members of a `pg` pool that open a connection without counting towards `max`. */
interface ClientFactory {
  readonly options?: unknown;
  readonly Client?: new (options: unknown) => PostgresClient & { connect(): Promise<unknown>; end(): Promise<void> };
}

/** @param client a connection from `pool` with no open transaction */
export async function sharesSessions(pool: PostgresPool, client: PostgresClient, clock: Clock): Promise<boolean> {
  const session = await sessionOf(client);
  // A pooler invents the process id that it sends at login.
  if ('processID' in client && session.startsWith(`${String(client.processID)} `)) return false;
  const connecting = connectSecondClient(pool);
  connecting.catch(ignore);
  try {
    for (let round = 0; round < ROUNDS; round++) {
      // Ask twice, because two clients that alternate can stay in step with a round-robin pooler.
      if ((await sessionOf(client)) !== session || (await sessionOf(client)) !== session) return true;
      const other = connecting.then(sessionOf);
      const answered = other.then(ignore, ignore);
      if (!(await endsWithin(clock, answered, SECOND_CLIENT_WAIT_MS))) return (await sessionOf(client)) !== session;
      if ((await other) === session) return true;
    }
    return false;
  } finally {
    void connecting.then((second) => second.release(true)).catch(ignore);
  }
}

/** Includes the server's start time, because process ids are unique only within one server. */
async function sessionOf(client: PostgresQuerier): Promise<string> {
  const { rows } = await client.query(`SELECT pg_backend_pid() || ' ' || pg_postmaster_start_time() AS session`);
  return String(rows[0]?.['session']);
}

async function connectSecondClient(pool: PostgresPool & ClientFactory): Promise<PostgresClient> {
  if (pool.Client === undefined) {
    const pooled = await pool.connect();
    pooled.on('error', ignore);
    return pooled;
  }
  const client = new pool.Client(pool.options);
  client.on('error', ignore);
  await client.connect();
  return Object.assign(client, { release: (): void => void client.end().catch(ignore) });
}

function ignore(): void {}
