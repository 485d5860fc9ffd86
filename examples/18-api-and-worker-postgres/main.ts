// Runs the API, the worker and a publisher in one process, on temporary schemas, and follows one order.
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';
import { consoleLogger } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { wireFromEnv } from 'pulsework/wire';
import { startFailed, topics, transport } from '../broker.js';
import { startApi } from './api.js';
import { fulfilment, invoice, parcelsSent } from './contracts.js';
import { postgresDatabase } from './database.js';
import { workerConfig } from './worker.js';

const connectionString = process.env['DATABASE_URL'];
if (!connectionString) {
  console.error(
    'this example needs a PostgreSQL: set DATABASE_URL, e.g. postgres://postgres:secret@localhost/postgres',
  );
  process.exit(1);
}
const schema = `example_${randomUUID().slice(0, 8)}`;

/** Each service has its own connection to the broker. */
async function startService(config: PulseworkConfig) {
  const own = 'broker' in transport ? embedded({ broker: transport.broker }) : wireFromEnv();
  const shared = { namespace: 'public/default', topics, logger: consoleLogger({ level: 'silent' }) };
  return (await startApplication({ ...config, ...shared }, own).catch(startFailed)).runtime;
}

async function call(method: string, path: string, body?: object): Promise<void> {
  const response = await fetch(api.url + path, { method, ...(body && { body: JSON.stringify(body) }) });
  console.log(`${method} ${path}: ${response.status} ${await response.text()}`);
}

const api = await startApi(await startService({}), postgresDatabase(schema), 0);
await call('POST', '/orders', { id: 'A-1', cents: 4200 });
await call('POST', '/orders', { id: 'A-1', cents: 4200 });
await call('GET', '/orders/A-1');

console.log('the worker starts');
const worker = await startService(workerConfig(postgresDatabase(schema)));
while ((await api.workflows.describe(fulfilment, 'A-1')) === undefined) await setTimeout(50);

console.log('the warehouse sends the parcel');
const warehouse = await startService({});
await warehouse.publisher(parcelsSent).publish({ orderId: 'A-1', tracking: 'T-77' }, { key: 'A-1' });
await api.workflows.handle(fulfilment, 'A-1').result();
await call('GET', '/orders/A-1');

await call('POST', '/orders/A-1/invoice');
console.log(await api.workflows.handle(invoice, 'A-1').result());

await Promise.all([api.stop(), warehouse.drain(), worker.drain()]);
await transport.close();
const cleaner = new pg.Pool({ connectionString }).on('error', console.error);
await cleaner.query(`DROP SCHEMA ${schema}, ${schema}_pulsework CASCADE`);
await cleaner.end();
