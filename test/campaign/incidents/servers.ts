// Gives each drill a namespace and a database, on the shared servers or on its own.
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Drill } from './drill.js';

export interface SharedServers {
  readonly broker: { readonly serviceUrl: string; readonly adminUrl: string };
  readonly database: PostgresServer;
}

export interface DrillServers {
  readonly serviceUrl: string;
  readonly adminUrl: string;
  readonly admin: PulsarAdmin;
  /** It retains acknowledged messages, as the runbook advises. */
  readonly namespace: string;
  readonly databaseUrl: string;
  /** Only for a drill that owns it. */
  readonly broker: RealPulsar | undefined;
  /** Only for a drill that owns it. */
  readonly database: PostgresServer | undefined;
}

type AtEnd = (undo: () => unknown) => void;

export async function serversFor(drill: Drill, shared: SharedServers, atEnd: AtEnd): Promise<DrillServers> {
  const name = `drill${randomUUID().slice(0, 8)}`;
  const database = drill.owns?.includes('database') ? await PostgresServer.start() : undefined;
  atEnd(() => database?.stop());
  const settings = drill.brokerSettings ?? {};
  const broker = drill.owns?.includes('broker') ? await startPulsar({ proxies: 0, settings }) : undefined;
  atEnd(() => broker?.stop());

  const { serviceUrl, adminUrl } = broker ?? shared.broker;
  const admin = new PulsarAdmin(adminUrl);
  const namespace = `public/${name}`;
  const retention = { retentionTimeInMinutes: 24 * 60, retentionSizeInMB: -1 };
  await admin.call('PUT', `/namespaces/${namespace}`, { retention_policies: retention });
  if (broker === undefined) atEnd(() => admin.deleteNamespace(namespace));

  const { url } = database ?? shared.database;
  await query(url, `CREATE DATABASE ${name}`);
  return { serviceUrl, adminUrl, admin, namespace, databaseUrl: url.replace(/\w+$/, name), broker, database };
}

export async function query<Row extends pg.QueryResultRow>(
  url: string,
  sql: string,
  values: unknown[] = [],
): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url }).on('error', () => undefined);
  await client.connect();
  try {
    return (await client.query<Row>(sql, values)).rows;
  } finally {
    await client.end();
  }
}
