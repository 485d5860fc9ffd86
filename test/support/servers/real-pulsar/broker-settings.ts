// The settings in which every test broker differs from Pulsar's defaults. A suite can add its own.

export interface BrokerPorts {
  readonly broker: number;
  readonly web: number;
  /** One pair of ports per proxy. Lookups send clients to `proxy`, which forwards to `behind`. */
  readonly proxies: readonly ProxyPorts[];
}

export interface ProxyPorts {
  readonly proxy: number;
  readonly behind: number;
}

export interface BrokerSettingsOptions {
  /** @default '4.0.7' */
  readonly version?: '4.0.7' | '3.3.5' | undefined;
  /** Enables transactions until the next restart; see `RealPulsar.restart`. @default false */
  readonly transactions?: boolean | undefined;
  /** Any other key of `standalone.conf` (TLS, authentication, limits); also overrides what is set here. */
  readonly settings?: Readonly<Record<string, string | number | boolean>> | undefined;
}

const HOST = '127.0.0.1';

/** The text of a `standalone.conf`. */
export function brokerSettings(ports: BrokerPorts, options: BrokerSettingsOptions = {}): string {
  const settings = {
    ...BASE,
    ...listeners(ports),
    transactionCoordinatorEnabled: options.transactions ?? false,
    ...(options.version !== '3.3.5' && SERIAL_SNAPSHOT_RECOVERY),
    ...options.settings,
  };
  return Object.entries(settings)
    .map(([key, value]) => `${key}=${value}\n`)
    .join('');
}

const BASE = {
  clusterName: 'standalone',
  bindAddress: HOST,
  allowLoopback: true,
  // One bookie.
  managedLedgerDefaultEnsembleSize: 1,
  managedLedgerDefaultWriteQuorum: 1,
  managedLedgerDefaultAckQuorum: 1,
  loadBalancerEnabled: false,
  functionsWorkerEnabled: false,
  webSocketServiceEnabled: false,
  // Written data survives a killed process even without fsync.
  journalSyncData: false,
  // By default, the bookie's limit equals the maximum message size, so the write of an entry just below 5 MiB is
  // retried forever.
  nettyMaxFrameSizeBytes: 5_253_120,
  dbStorage_writeCacheMaxSizeMb: 64,
  dbStorage_readAheadCacheMaxSizeMb: 32,
  managedLedgerCacheSizeMB: 64,
  // Each eviction visits every loaded topic. At the default of 10 ms, that is the broker's largest cost in a test run.
  managedLedgerCacheEvictionIntervalMs: 500,
  systemTopicEnabled: true,
  topicLevelPoliciesEnabled: true,
  forceDeleteNamespaceAllowed: true,
  forceDeleteTenantAllowed: true,
};

/**
 * In Pulsar 4.0.7, the topics of a namespace read their transaction snapshots from one reader, without a lock. If two
 * load at once, one can wait 30 s for a snapshot that the other has taken. Pulsar 3.3 runs other work on the same
 * threads, so a single one can deadlock there.
 */
const SERIAL_SNAPSHOT_RECOVERY = { numTransactionReplayThreadPoolSize: 1 };

function listeners(ports: BrokerPorts): Record<string, string | number> {
  const plain = { brokerServicePort: ports.broker, webServicePort: ports.web };
  if (ports.proxies.length === 0) return { ...plain, advertisedAddress: HOST };
  // A lookup through a proxy returns the proxy's address, so clients need no extra option.
  const advertised = ports.proxies.map(({ proxy }, index) => `proxy${index}:pulsar://${HOST}:${proxy}`);
  const bound = ports.proxies.map(({ behind }, index) => `proxy${index}:pulsar://${HOST}:${behind}`);
  return {
    ...plain,
    advertisedListeners: [`internal:pulsar://${HOST}:${ports.broker}`, ...advertised].join(','),
    internalListenerName: 'internal',
    bindAddresses: bound.join(','),
  };
}
