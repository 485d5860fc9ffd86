// What one run owns besides the broker: a tenant, the database, the bank, the courier, the workers and the customers.
import { randomUUID } from 'node:crypto';
import { consoleLogger } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { scattered } from '../../support/seeded.js';
import { Bank } from '../drills/bank.js';
import { readTopic, type Cluster, type StoredMessage } from '../drills/cluster.js';
import { Database } from '../drills/database.js';
import { Guide } from '../drills/guide.js';
import { Operator } from '../drills/operator.js';
import { Provider } from './provider.js';
import { courierService, openShop } from './shop.js';
import { Traffic } from './traffic.js';

const PARTITIONS = [0, 1, 2];

export interface Site {
  readonly cluster: Cluster;
  readonly namespace: string;
  readonly guide: Guide;
  readonly database: Database;
  readonly bank: Bank;
  readonly provider: Provider;
  readonly operator: Operator;
  readonly traffic: Traffic;
}

/** @returns the problems that the drill found */
export async function withSite(
  cluster: Cluster,
  seed: number,
  drill: (site: Site) => Promise<string[]>,
): Promise<string[]> {
  const { admin, serviceUrl } = cluster.broker;
  const tenant = `acme-${randomUUID().slice(0, 8)}`;
  const namespace = `${tenant}/shop`;
  await admin.call('PUT', `/tenants/${tenant}`, { allowedClusters: [cluster.name] });
  await admin.createNamespace(namespace);
  await admin.createPartitionedTopic(`persistent://${namespace}/orders`, PARTITIONS.length);
  const [database, bank, provider] = await Promise.all([Database.start(), Bank.start(), Provider.start()]);
  const settings = { namespace, databaseUrl: database.url, bankUrl: bank.url, providerUrl: provider.url };
  const guide = new Guide('database-incidents.md', tenant);
  const configFile = new URL('pulsework.config.ts', import.meta.url);
  const operator = new Operator({ configFile, settings, open: () => openShop(settings) });
  const traffic = new Traffic(settings, scattered(seed));
  const logger = consoleLogger({ level: 'silent' });
  const courier = await startApplication({ ...courierService(settings), logger }, wire({ serviceUrl }));
  try {
    const site = { cluster, namespace, guide, database, bank, provider, operator, traffic };
    return operator.withLogs(await drill(site).catch((error: unknown) => [String(error)]));
  } finally {
    await operator.stopWorkers('SIGKILL');
    await Promise.allSettled([traffic.close(), traffic.stopApi(), courier.runtime.close()]);
    await database.stop();
    bank.stop();
    provider.stop();
  }
}

export async function readOrders({ cluster, namespace }: Site): Promise<StoredMessage[]> {
  const partitions = PARTITIONS.map((at) => readTopic(cluster, `persistent://${namespace}/orders-partition-${at}`));
  return (await Promise.all(partitions)).flat();
}
