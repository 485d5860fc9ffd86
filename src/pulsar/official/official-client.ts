// Loads `pulsar-client` and declares the parts that the adapter uses. The types are local because the package is an
// optional peer dependency, and importing its types would break compilation without it.
import { PulseworkError, toError } from '../../core/base/errors.js';

export interface OfficialMessageId {
  serialize(): Uint8Array;
  toString(): string;
}

export interface OfficialMessage {
  getTopicName(): string;
  /** Returns an array with named fields. Throws if a property named `length` is not a valid array length. */
  getProperties(): unknown;
  getData(): Uint8Array;
  getMessageId(): OfficialMessageId;
  getPublishTimestamp(): number;
  getEventTimestamp(): number;
  getRedeliveryCount(): number;
  getPartitionKey(): string;
  getOrderingKey(): string;
  getProducerName(): string;
  getEncryptionContext?(): { readonly isDecryptionFailed: boolean } | null;
}

export interface OfficialConsumer {
  /** Never pass a timeout: that form blocks a libuv pool thread, possibly forever. */
  receive(): Promise<OfficialMessage>;
  acknowledgeId(id: OfficialMessageId): Promise<unknown>;
  acknowledgeCumulativeId(id: OfficialMessageId): Promise<unknown>;
  negativeAcknowledgeId(id: OfficialMessageId): void;
  seek(id: OfficialMessageId): Promise<unknown>;
  seekTimestamp(epochMs: number): Promise<unknown>;
  isConnected(): boolean;
  close(): Promise<unknown>;
}

export interface OfficialProducer {
  send(message: OfficialOutgoingMessage): Promise<OfficialMessageId>;
  getProducerName?(): string;
  flush(): Promise<unknown>;
  close(): Promise<unknown>;
}

export interface OfficialOutgoingMessage {
  data: Buffer;
  properties: Record<string, string>;
  sequenceId: number;
  partitionKey?: string;
  orderingKey?: string;
  eventTimestamp?: number;
  deliverAt?: number;
  replicationClusters?: string[];
}

/** The consumer settings that the adapter uses. It sets no listener, dead letter policy or pattern. */
export interface OfficialConsumerConfig {
  topic: string;
  subscription: string;
  subscriptionType: 'Exclusive' | 'Failover' | 'Shared' | 'KeyShared';
  subscriptionInitialPosition: 'Earliest' | 'Latest';
  receiverQueueSize: number;
  consumerName?: string;
  nAckRedeliverTimeoutMs: number;
  ackTimeoutMs: number;
  batchIndexAckEnabled: boolean;
  maxPendingChunkedMessage?: number;
  cryptoFailureAction?: 'CONSUME';
}

export interface OfficialProducerConfig {
  topic: string;
  producerName?: string;
  sendTimeoutMs: number;
  maxPendingMessages: number;
  batchingEnabled: false;
  blockIfQueueFull: false;
  messageRoutingMode: 'RoundRobinDistribution';
  hashingScheme: 'JavaStringHash' | 'Murmur3_32Hash';
  compressionType: 'None' | 'Zlib' | 'LZ4' | 'ZSTD' | 'SNAPPY';
}

/** @advanced */
export interface OfficialClient {
  subscribe(config: OfficialConsumerConfig): Promise<OfficialConsumer>;
  createProducer(config: OfficialProducerConfig): Promise<OfficialProducer>;
  getPartitionsForTopic(topic: string): Promise<string[]>;
  close(): Promise<unknown>;
}

/** The result of `import('pulsar-client')`. @advanced */
export interface OfficialModule {
  // oxlint-disable-next-line typescript/no-explicit-any -- the package's own type is a union that nobody here builds by hand
  readonly Client: (new (config: any) => OfficialClient) & {
    setLogHandler(handler: (level: number, file: string, line: number, message: string) => void): void;
  };
  readonly MessageId: {
    earliest(): OfficialMessageId;
    latest(): OfficialMessageId;
    deserialize(bytes: Buffer): OfficialMessageId;
  };
  readonly AuthenticationToken: new (parameters: { token: string | (() => Promise<string>) }) => object;
  readonly AuthenticationTls: new (parameters: { certificatePath: string; privateKeyPath: string }) => object;
  readonly AuthenticationBasic: new (parameters: { username: string; password: string }) => object;
  readonly AuthenticationOauth2: new (parameters: {
    type: string;
    issuer_url: string;
    client_id?: string;
    client_secret?: string;
    private_key?: string;
    audience?: string;
    scope?: string;
  }) => object;
}

/** The required static and instance methods, by class. */
const REQUIRED_METHODS_BY_CLASS: Readonly<
  Record<string, { readonly statics: readonly string[]; readonly methods: readonly string[] }>
> = {
  Client: { statics: ['setLogHandler'], methods: ['subscribe', 'createProducer', 'getPartitionsForTopic', 'close'] },
  MessageId: { statics: ['earliest', 'latest', 'deserialize'], methods: [] },
  AuthenticationToken: { statics: [], methods: [] },
  AuthenticationTls: { statics: [], methods: [] },
  AuthenticationBasic: { statics: [], methods: [] },
  AuthenticationOauth2: { statics: [], methods: [] },
};

/** Lists missing members, such as `MessageId.earliest`, so that an unsuitable module fails at startup. */
export function findMissingModuleMembers(value: unknown): readonly string[] {
  const module = (typeof value === 'object' && value !== null ? value : {}) as Record<string, unknown>;
  return Object.entries(REQUIRED_METHODS_BY_CLASS).flatMap(([name, { statics, methods }]) => {
    const given = module[name];
    if (typeof given !== 'function') return [name];
    const { prototype } = given as { readonly prototype?: unknown };
    const of = (object: unknown, field: string): unknown => (object as Record<string, unknown> | undefined)?.[field];
    return [
      ...statics.filter((field) => typeof of(given, field) !== 'function').map((field) => `${name}.${field}`),
      ...methods.filter((field) => typeof of(prototype, field) !== 'function').map((field) => `${name}#${field}`),
    ];
  });
}

const PACKAGE_NAME = 'pulsar-client';

/**
 * Loads `pulsar-client`.
 * @param load replaces `import` in tests.
 * @throws PulseworkError PEER_NOT_INSTALLED if the package is missing, PEER_NOT_LOADABLE if its addon is unusable.
 */
export async function loadOfficialModule(
  load = (): Promise<unknown> => import('pulsar-client'),
): Promise<OfficialModule> {
  let loaded: unknown;
  try {
    loaded = await load();
  } catch (error) {
    throw toModuleLoadError(toError(error));
  }
  // A CommonJS module's exports may be available only under `default`.
  const found = [loaded, (loaded as { readonly default?: unknown } | undefined)?.default];
  const module = found.find((candidate) => findMissingModuleMembers(candidate).length === 0);
  if (module !== undefined) return module as OfficialModule;
  const missing = found.map(findMissingModuleMembers).sort((a, b) => a.length - b.length)[0] ?? [];
  const text = `"${PACKAGE_NAME}" was loaded, but has no ${missing.join(', ')}: install version 1.18 or a later 1.x`;
  throw new PulseworkError('PEER_NOT_LOADABLE', text);
}

function toModuleLoadError(cause: Error): PulseworkError {
  const { code } = cause as { readonly code?: unknown };
  const isMissing = code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND';
  // A missing file inside the package is reported by path, so the bare name means the package is missing.
  if (isMissing && /Cannot find (package|module) 'pulsar-client'/.test(cause.message)) {
    const text = `"pulsework/pulsar" needs the package "${PACKAGE_NAME}": npm install ${PACKAGE_NAME}`;
    return new PulseworkError('PEER_NOT_INSTALLED', text, { cause });
  }
  const remedy =
    'its native addon is missing or was built for another platform; reinstall it with its install script allowed (npm rebuild pulsar-client), or use "pulsework/wire", which needs no addon';
  return new PulseworkError('PEER_NOT_LOADABLE', `"${PACKAGE_NAME}" is installed but could not be loaded: ${remedy}`, {
    cause,
  });
}
