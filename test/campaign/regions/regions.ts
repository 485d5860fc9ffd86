// Two real clusters that replicate to each other. They share no configuration store, so each gets every setting.
import { randomUUID } from 'node:crypto';
import { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import { startPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Cluster } from '../drills/cluster.js';
import { until } from '../drills/until.js';

export interface Region extends Cluster {
  readonly name: 'east' | 'west';
}

export interface Regions {
  readonly east: Region;
  readonly west: Region;
  /** Carries the replication from east to west. */
  readonly link: FaultyProxy;
}

/** Each position has the form `ledger:entry`. */
interface InternalStats {
  readonly lastConfirmedEntry: string;
  readonly cursors: Readonly<Record<string, { readonly markDeletePosition: string }>>;
}

export async function startRegions(): Promise<Regions> {
  const start = async (name: Region['name']): Promise<Region> => {
    const settings = { clusterName: name, listeningInterface: 'lo' };
    return { name, broker: await startPulsar({ proxies: 1, memoryMb: 512, settings }) };
  };
  const [east, west] = await Promise.all([start('east'), start('west')]);
  const { proxy, behind } = west.broker.proxies[0]!;
  const link = await FaultyProxy.start({ port: proxy, targetPort: behind });
  const introduce = (here: Region, { name, broker }: Region, brokerServiceUrl: string) =>
    here.broker.admin.call('PUT', `/clusters/${name}`, { serviceUrl: broker.adminUrl, brokerServiceUrl });
  await introduce(east, west, link.serviceUrl);
  await introduce(west, east, east.broker.serviceUrl);
  return { east, west, link };
}

export async function stopRegions({ east, west, link }: Regions): Promise<void> {
  await Promise.all([link.close(), east.broker.stop(), west.broker.stop()]);
}

/** Creates a tenant with the namespaces `shop` and `local`. Only the first can be replicated. */
export async function createTenant({ east, west }: Regions, isReplicated: boolean): Promise<string> {
  const tenant = `acme-${randomUUID().slice(0, 8)}`;
  const both = [east.name, west.name];
  for (const { name, broker } of [east, west]) {
    await broker.admin.call('PUT', `/tenants/${tenant}`, { allowedClusters: both });
    await broker.admin.call('PUT', `/namespaces/${tenant}/shop`, {
      replication_clusters: isReplicated ? both : [name],
    });
    await broker.admin.call('PUT', `/namespaces/${tenant}/local`, { replication_clusters: [name] });
  }
  return tenant;
}

/** Creates a topic whose messages get the same ids in both clusters, as they would in two fresh ones. */
export async function createTopicWithSameIds({ east, west }: Regions, topic: string): Promise<void> {
  const takeLedger = async ({ broker: { admin } }: Region, name = `${topic}-${randomUUID()}`): Promise<number> => {
    await admin.createTopic(name);
    const stats = await admin.call('GET', `/${name.replace('://', '/')}/internalStats`);
    const [ledger] = (stats as { readonly ledgers: readonly { readonly ledgerId: number }[] }).ledgers;
    if (name !== topic) await admin.deleteTopic(name);
    return ledger!.ledgerId;
  };
  // The brokers also take ledgers in the background.
  for (;;) {
    let inEast = await takeLedger(east);
    let inWest = await takeLedger(west);
    while (inEast !== inWest) {
      if (inEast < inWest) inEast = await takeLedger(east);
      else inWest = await takeLedger(west);
    }
    if ((await takeLedger(east, topic)) === (await takeLedger(west, topic))) return;
    for (const { broker } of [east, west]) await broker.admin.deleteTopic(topic);
  }
}

/** Whether the other cluster has everything that was published here. */
export async function isReplicated({ broker }: Region, topic: string): Promise<boolean> {
  const stats = await broker.admin.call('GET', `/${topic.replace('://', '/')}/stats`);
  const { replication } = stats as { readonly replication: Record<string, { readonly replicationBacklog: number }> };
  const replicators = Object.values(replication);
  return replicators.length > 0 && replicators.every(({ replicationBacklog }) => replicationBacklog === 0);
}

/** Resolves once a subscription has acknowledged everything that its topic has now. */
export async function waitForSubscription({ broker }: Region, topic: string, subscription: string): Promise<void> {
  const readStats = async (): Promise<InternalStats> =>
    (await broker.admin.call('GET', `/persistent/${topic}/internalStats`)) as InternalStats;
  const { lastConfirmedEntry } = await readStats();
  await until(`the end of the backlog of "${subscription}" on ${topic}`, async () => {
    const { markDeletePosition } = (await readStats()).cursors[subscription]!;
    return markDeletePosition.localeCompare(lastConfirmedEntry, 'en', { numeric: true }) >= 0;
  });
}
