// Two real clusters that replicate to each other. They share no configuration store, so each gets every setting.
import { randomUUID } from 'node:crypto';
import { consoleLogger, type MessageId } from 'pulsework';
import { WireClient } from 'pulsework/wire';
import { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { until } from './until.js';

export interface Region {
  readonly name: 'east' | 'west';
  readonly broker: RealPulsar;
}

export interface Regions {
  readonly east: Region;
  readonly west: Region;
  /** Carries the replication from east to west. */
  readonly link: FaultyProxy;
}

export interface StoredMessage {
  readonly id: MessageId;
  readonly orderId: string;
}

/** Each position has the form `ledger:entry`. */
interface InternalStats {
  readonly lastConfirmedEntry: string;
  readonly cursors: Readonly<Record<string, { readonly markDeletePosition: string }>>;
}

const READ_LIMIT_MS = 60_000;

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
    let [inEast, inWest] = [await takeLedger(east), await takeLedger(west)];
    while (inEast !== inWest)
      if (inEast < inWest) inEast = await takeLedger(east);
      else inWest = await takeLedger(west);
    if ((await takeLedger(east, topic)) === (await takeLedger(west, topic))) return;
    for (const { broker } of [east, west]) await broker.admin.deleteTopic(topic);
  }
}

export function connectTo({ broker }: Region): WireClient {
  return new WireClient({ serviceUrl: broker.serviceUrl, logger: consoleLogger({ level: 'silent' }) });
}

/** Every message that a cluster has on a topic. */
export async function readTopic(region: Region, topic: string): Promise<StoredMessage[]> {
  const client = connectTo(region);
  try {
    const reader = await client.reader({ topic, start: 'earliest' });
    const messages: StoredMessage[] = [];
    while (await reader.hasMessageAvailable()) {
      const message = await reader.read(AbortSignal.timeout(READ_LIMIT_MS));
      if (message === undefined) throw new Error(`${topic} in ${region.name} did not deliver its last message`);
      const { orderId } = JSON.parse(Buffer.from(message.payload ?? []).toString()) as StoredMessage;
      messages.push({ id: message.id, orderId });
    }
    return messages;
  } finally {
    await client.close();
  }
}

export async function listTopics({ broker }: Region, namespace: string): Promise<string[]> {
  const topics = (await broker.admin.call('GET', `/persistent/${namespace}`)) as string[];
  return topics.filter((topic) => !topic.includes('/__'));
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
