// Slows time for the workers. Their CPU time then counts for almost nothing, and only waits limit the throughput.
import pg from 'pg';
import type { Clock } from '../../src/index.js';

const MAX_NODE_DELAY_MS = 2 ** 31 - 1;
/** Matches where `SET` or `set_config` assigns one, but not the custom variable that saves its value. */
const SERVER_TIMEOUTS = /(?<![\w.])(?:lock|idle_session|idle_in_transaction_session)_timeout(?= = |', )/g;

export function slowClock(slowdown: number): Clock {
  const startMs = Date.now();
  const elapsedMs = (): number => performance.now() / slowdown;
  return {
    now: () => Math.floor(startMs + elapsedMs()),
    elapsedMs,
    nextTurn: (run) => void setImmediate(run),
    setTimer(delayMs, run) {
      // Node may fire up to a millisecond early.
      const timer = setTimeout(run, Math.min(MAX_NODE_DELAY_MS, Math.ceil(delayMs * slowdown) + 1));
      return { cancel: () => clearTimeout(timer) };
    },
  };
}

/** The server's clock is not slowed, so its timeouts would fire early. This client sets unused variables instead. */
export class ClientWithoutServerTimeouts extends pg.Client {
  constructor(config?: pg.ClientConfig) {
    super(config);
    const { connection } = this;
    const query = connection.query.bind(connection);
    const parse = connection.parse.bind(connection);
    const rename = (sql: string): string => sql.replace(SERVER_TIMEOUTS, 'unused.$&');
    connection.query = (text) => query(rename(text));
    connection.parse = (statement, more) => parse({ ...statement, text: rename(statement.text) }, more);
  }
}
