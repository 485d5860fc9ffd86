// ioredis and node-redis, with real servers.
import { randomBytes } from 'node:crypto';
import { describe } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { LOST_SERVERS, refusingPort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { HOST, doesNotMatch, ignore, matches } from './trials.js';

/** Restarts a server that takes a second to load each of its keys, and answers between them. */
async function loadingServer(): Promise<ServerProcess> {
  const settings = ['--key-load-delay', '1000000', '--loading-process-events-interval-bytes', '1024'];
  const server = await ServerProcess.redis(...settings);
  const redis = new Redis({ host: HOST, port: server.port });
  for (let key = 0; key < 600; key++) await redis.set(String(key), randomBytes(2_048));
  redis.disconnect();
  await server.stop();
  await server.start();
  return server;
}

const replicaOf = ['--replicaof', HOST, String(await refusingPort())];
const healthy = await ServerProcess.redis();
const replica = await ServerProcess.redis(...replicaOf);
const UNABLE_SERVERS: Readonly<Record<string, ServerProcess>> = {
  LOADING: await loadingServer(),
  MASTERDOWN: await ServerProcess.redis(...replicaOf, '--replica-serve-stale-data', 'no'),
  CLUSTERDOWN: await ServerProcess.redis('--cluster-enabled', 'yes'),
};

function ioredisAt(port: number, options: { enableOfflineQueue?: boolean; commandTimeout?: number } = {}): Redis {
  // The ready check would wait until the server has loaded its data.
  const redis = new Redis({ host: HOST, port, maxRetriesPerRequest: 0, enableReadyCheck: false, ...options });
  return redis.on('error', ignore);
}

function nodeRedisAt(port: number, options: { disableOfflineQueue?: boolean } = {}) {
  const client = createClient({ url: `redis://${HOST}:${port}`, ...options }).on('error', ignore);
  client.connect().catch(ignore);
  return client;
}

const COMMANDS: Readonly<Record<string, (port: number, name: string, ...args: string[]) => Promise<unknown>>> = {
  ioredis: (port, name, ...args) => ioredisAt(port).call(name, ...args),
  'node-redis': (port, ...command) => nodeRedisAt(port).sendCommand(command),
};

for (const [client, send] of Object.entries(COMMANDS)) {
  describe(client, () => {
    for (const [fault, open] of LOST_SERVERS) matches(fault, async () => send(await open(), 'GET', 'a'));
    for (const [reply, { port }] of Object.entries(UNABLE_SERVERS)) matches(reply, () => send(port, 'GET', 'a'));
    doesNotMatch('an invalid value', /not an integer/, () => send(healthy.port, 'INCRBY', 'a', 'many'));
    doesNotMatch('a write to a replica', /READONLY/, () => send(replica.port, 'SET', 'a', 'A'));
  });
}

describe('the options of the Redis clients', () => {
  matches('ioredis without a queue', async () =>
    ioredisAt(await refusingPort(), { enableOfflineQueue: false }).get('a'),
  );
  matches('node-redis without a queue', async () =>
    nodeRedisAt(await refusingPort(), { disableOfflineQueue: true }).get('a'),
  );
  doesNotMatch('a slow command of ioredis', /Command timed out/, () =>
    ioredisAt(healthy.port, { commandTimeout: 1_000 }).blpop('empty', 0),
  );
});

describe('Redis Cluster and Sentinel', () => {
  const stoppedNodes = async () => [{ host: HOST, port: await refusingPort() }];

  matches('ioredis Cluster without a queue', async () =>
    new Cluster(await stoppedNodes(), { enableOfflineQueue: false }).on('error', ignore).get('a'),
  );
  matches('ioredis Cluster that stops reconnecting', async () =>
    new Cluster(await stoppedNodes(), { clusterRetryStrategy: () => null }).on('error', ignore).get('a'),
  );
  matches('ioredis Cluster that is down after it was ready', async () => {
    const { port } = await ServerProcess.redis('--cluster-enabled', 'yes', '--cluster-announce-ip', HOST);
    const node = ioredisAt(port);
    await node.cluster('ADDSLOTSRANGE', 0, 16_383);
    const cluster = new Cluster([{ host: HOST, port }]).on('error', ignore);
    await cluster.get('a');
    await node.cluster('DELSLOTS', 0);
    return cluster.get('a');
  });
  matches('ioredis Sentinel without a queue', async () =>
    new Redis({ name: 'main', sentinels: await stoppedNodes(), enableOfflineQueue: false })
      .on('error', ignore)
      .get('a'),
  );
  matches('ioredis Sentinel that stops reconnecting', async () =>
    new Redis({ name: 'main', sentinels: await stoppedNodes(), sentinelRetryStrategy: () => null })
      .on('error', ignore)
      .get('a'),
  );
  matches('node-redis Cluster', async () =>
    createCluster({ rootNodes: [{ socket: { host: HOST, port: await refusingPort(), reconnectStrategy: false } }] })
      .on('error', ignore)
      .connect(),
  );
  matches('node-redis Sentinel', async () =>
    createSentinel({ name: 'main', sentinelRootNodes: await stoppedNodes(), maxCommandRediscovers: 0 })
      .on('error', ignore)
      .connect(),
  );
});
