// A pool that counts its round trips, and reads the commits and the CPU time of its server. Needs Linux.
import { readFileSync } from 'node:fs';
import pg from 'pg';
import { databaseUrl } from '../harness/database.js';
import type { Meter } from './inbox-load.js';

interface Totals {
  readonly roundTrips: number;
  readonly commits: number;
  readonly serverNs: number;
}

/** Another variant's server processes are idle meanwhile, so the transaction ids count this pool's commits. */
export function meteredPool(messages: number): { readonly pool: pg.Pool; readonly meter: Meter } {
  const pool = new pg.Pool({ connectionString: databaseUrl(), idleTimeoutMillis: 0 });
  const processIds: unknown[] = [];
  let roundTrips = 0;
  pool.on('connect', (client) => {
    processIds.push(Reflect.get(client, 'processID'));
    (client as unknown as pg.Client).connection.on('readyForQuery', () => (roundTrips += 1));
  });
  const observer = new pg.Pool({ connectionString: databaseUrl(), max: 1 });
  const readTotals = async (): Promise<Totals> => {
    const { rows } = await observer.query<{ id: string }>('SELECT txid_current() AS id');
    const serverNs = processIds.reduce((sum: number, id) => sum + cpuNsOf(id), 0);
    return { roundTrips, commits: Number(rows[0]?.id), serverNs };
  };
  const meter: Meter = async () => {
    const before = await readTotals();
    return async () => {
      const after = await readTotals();
      return {
        'round trips/1,000 messages': ((after.roundTrips - before.roundTrips) * 1_000) / messages,
        // The observer takes one id.
        'commits/1,000 messages': ((after.commits - before.commits - 1) * 1_000) / messages,
        'server cpu-ns/message': (after.serverNs - before.serverNs) / messages,
      };
    };
  };
  return { pool, meter };
}

function cpuNsOf(processId: unknown): number {
  return Number(readFileSync(`/proc/${String(processId)}/schedstat`, 'utf8').split(' ')[0]);
}
