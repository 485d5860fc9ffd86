// Counts what a pool asks of its server.
import type pg from 'pg';

/** Call before the pool connects. @returns a function that gives the round trips since its last call */
export function countRoundTrips(pool: pg.Pool): () => number {
  let count = 0;
  pool.on('connect', (client) => (client as unknown as pg.Client).connection.on('readyForQuery', () => (count += 1)));
  return () => {
    const sinceLastCall = count;
    count = 0;
    return sinceLastCall;
  };
}
