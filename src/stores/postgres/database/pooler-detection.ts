// Detects a proxy that shares server sessions between clients, such as PgBouncer in transaction mode. Behind one,
// session settings, advisory locks, LISTEN and named prepared statements are unsafe. Detection changes no session state.
import { releaseOnArrival, endsWithin } from '../../../core/base/async/waits.js';
import type { ConnectionSource } from './connection-source.js';
import type { PostgresQuerier } from './postgres-client.js';
import type { PostgresConnection } from './postgres-connection.js';

/** An idle pooler is detected in the first round. On a busy one, a client can get the same session again by chance. */
const POOLER_DETECTION_ROUNDS = 8;
/** A pooler in session mode keeps a second client waiting if it has no free session. */
const SECOND_CONNECTION_TIMEOUT_MS = 5_000;

export type PoolerMode = 'none' | 'session' | 'transaction';

/** @param first a connection from `source` with no open transaction */
export async function detectPoolerMode(source: ConnectionSource, first: PostgresConnection): Promise<PoolerMode> {
  const session = await readServerSessionId(first);
  // A pooler invents the process id that it sends at login.
  if (session.startsWith(`${String(first.client.processID)} `)) return 'none';
  const connecting = source.connectEvenIfPoolFull();
  connecting.catch(noop);
  try {
    for (let round = 0; round < POOLER_DETECTION_ROUNDS; round++) {
      // Ask twice, because two clients that alternate can stay in step with a round-robin pooler.
      if ((await readServerSessionId(first)) !== session || (await readServerSessionId(first)) !== session) {
        return 'transaction';
      }
      const other = connecting.then(readServerSessionId);
      const answered = other.then(noop, noop);
      if (!(await endsWithin(source.clock, answered, SECOND_CONNECTION_TIMEOUT_MS))) {
        return (await readServerSessionId(first)) === session ? 'session' : 'transaction';
      }
      if ((await other) === session) return 'transaction';
    }
    return 'session';
  } finally {
    releaseOnArrival(connecting, (second) => second.close());
  }
}

/** Includes the server's start time, because process ids are unique only within one server. */
async function readServerSessionId(client: PostgresQuerier): Promise<string> {
  const { rows } = await client.query(`SELECT pg_backend_pid() || ' ' || pg_postmaster_start_time() AS session`);
  return String(rows[0]?.['session']);
}

function noop(): void {}
