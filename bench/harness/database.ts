// A PostgreSQL server whose commits reach the disk. The parent starts it, and the variants find it in the environment.
import { randomBytes } from 'node:crypto';
import type * as Server from '../../test/support/servers/postgres/postgres-server.js';
import { requiredVariable } from '../wire/wire-broker.js';

const DATABASE = 'PULSEWORK_BENCH_DURABLE_DATABASE';
const SERVER_MODULE = '../../test/support/servers/postgres/postgres-server.js';

/** Returns the reason if the server cannot run. */
export async function prepareDatabase(): Promise<string | undefined> {
  const { PostgresServer, postgresMissing } = (await import(SERVER_MODULE)) as typeof Server;
  const missing = postgresMissing();
  if (missing === undefined) {
    process.env[DATABASE] ??= (await PostgresServer.start({ fsync: 'on', full_page_writes: 'on' })).url;
  }
  return missing;
}

export function databaseUrl(): string {
  return requiredVariable(DATABASE);
}

export function newSchemaName(): string {
  return `bench_${randomBytes(6).toString('hex')}`;
}
