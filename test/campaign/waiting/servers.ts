// The broker and the database of the two campaigns about waiting work. The environment may name existing ones.
import { randomUUID } from 'node:crypto';
import process from 'node:process';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';

/** Where one application lives. */
export interface Place {
  readonly namespace: string;
  readonly schema: string;
  readonly postgresUrl: string;
  readonly env: { readonly PULSAR_URL: string; readonly PULSAR_ADMIN_URL: string };
}

const { PULSAR_URL = '', PULSAR_ADMIN_URL = '', POSTGRES_URL = '' } = process.env;
let postgres: PostgresServer | undefined;
let pulsar: RealPulsar | undefined;

/** @returns why the servers cannot start */
export async function startServers(): Promise<string | undefined> {
  if (PULSAR_URL !== '' && PULSAR_ADMIN_URL === '') return 'set PULSAR_ADMIN_URL together with PULSAR_URL';
  const missing =
    (POSTGRES_URL === '' ? postgresMissing() : undefined) ?? (PULSAR_URL === '' ? await missingTools() : undefined);
  if (missing !== undefined) return missing;
  if (POSTGRES_URL === '') postgres = await PostgresServer.start();
  if (PULSAR_URL === '') pulsar = await startPulsar({ memoryMb: 512 });
  return undefined;
}

export async function createPlace(): Promise<Place> {
  const schema = `waiting_${randomUUID().slice(0, 8)}`;
  const env = { PULSAR_URL: pulsar?.serviceUrl ?? PULSAR_URL, PULSAR_ADMIN_URL: pulsar?.adminUrl ?? PULSAR_ADMIN_URL };
  await new PulsarAdmin(env.PULSAR_ADMIN_URL).createNamespace(`public/${schema}`);
  return { namespace: `public/${schema}`, schema, postgresUrl: postgres?.url ?? POSTGRES_URL, env };
}

export async function stopServers(): Promise<void> {
  await postgres?.stop();
  await pulsar?.stop();
}
