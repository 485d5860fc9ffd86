// Producer settings of a topic. They are plain data, so that a stored message can keep them until it is published.
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';
import { ACCESS_MODES, type AccessMode } from './access-mode.js';

/** Limits for combining messages into one entry. */
export interface ProducerBatching {
  /** @default 1,000 */
  readonly maxMessages?: number | undefined;
  /** @default 128 KiB */
  readonly maxBytes?: number | undefined;
  /** How long a batch waits for more messages. @default 0: until the end of the event loop turn */
  readonly maxDelayMs?: number | undefined;
  /** Builds one batch per key, which Key_Shared subscriptions need. @default true */
  readonly byKey?: boolean | undefined;
}

export interface ProducerOptions {
  /** Must be unique among the topic's connected producers. @default assigned by the broker */
  readonly producerName?: string | undefined;
  /** @default 'none' */
  readonly compression?: 'none' | 'lz4' | 'zlib' | 'zstd' | 'snappy' | undefined;
  /**
   * Combines messages into one entry for throughput. The broker dispatches and redelivers an entry as a whole.
   * @default false
   */
  readonly batching?: boolean | ProducerBatching | undefined;
  /** Splits messages above the broker's size limit into chunks. Cannot be combined with `batching`. @default false */
  readonly chunking?: boolean | undefined;
  /** The timeout from publishing to the receipt. The runtime's `callTimeoutMs` also applies. @default 30 s */
  readonly sendTimeoutMs?: number | undefined;
  /** @default 'shared' */
  readonly accessMode?: AccessMode | undefined;
  /** Restricts geo-replication to these clusters. An empty array disables it. @default the namespace's clusters */
  readonly replicationClusters?: readonly string[] | undefined;
  /** The hash that routes keys to partitions. `boost` is the default of `pulsar-client`. @default 'java' */
  readonly keyHash?: 'java' | 'murmur3' | 'boost' | undefined;
  /** Encrypts payloads for these keys, which are named in the transport's `encryptionKeys`. @default none */
  readonly encryptWith?: readonly string[] | undefined;
}

export const PRODUCER_OPTION_NAMES: readonly (keyof ProducerOptions)[] = [
  'producerName',
  'compression',
  'batching',
  'chunking',
  'sendTimeoutMs',
  'accessMode',
  'replicationClusters',
  'keyHash',
  'encryptWith',
];

/** Validates the `producer` option of a topic. */
export function checkProducerOptions(producer: unknown, check: OptionChecker): void {
  if (producer === undefined || !check.object('producer', producer, "{ compression: 'lz4' }")) return;
  check.unknownOptions(producer, PRODUCER_OPTION_NAMES, 'producer.');
  check.boolean('producer.chunking', producer['chunking']);
  checkProducerFields(producer, check, 'producer.');
  if (producer['chunking'] === true && (producer['batching'] ?? false) !== false)
    check.problem('"producer.chunking" cannot be combined with "producer.batching"; remove one of them');
}

/** Validates the known fields except `chunking`, whose rules depend on the topic. */
export function checkProducerFields(
  options: { readonly [K in keyof ProducerOptions]?: unknown },
  check: OptionChecker,
  prefix = '',
): void {
  const { batching, encryptWith } = options;
  check.nonEmptyString(`${prefix}producerName`, options.producerName);
  check.oneOf(`${prefix}compression`, options.compression, ['none', 'lz4', 'zlib', 'zstd', 'snappy']);
  check.durationMs(`${prefix}sendTimeoutMs`, options.sendTimeoutMs, { minMs: 1 });
  check.oneOf(`${prefix}accessMode`, options.accessMode, ACCESS_MODES);
  check.oneOf(`${prefix}keyHash`, options.keyHash, ['java', 'murmur3', 'boost']);
  checkNames(`${prefix}replicationClusters`, options.replicationClusters, check);
  checkNames(`${prefix}encryptWith`, encryptWith, check);
  if (Array.isArray(encryptWith) && encryptWith.length === 0)
    check.problem(`"${prefix}encryptWith" must name at least one key`);
  if (typeof batching !== 'boolean') checkBatching(`${prefix}batching`, batching, check);
}

export function checkBatching(name: string, batching: unknown, check: OptionChecker): void {
  if (batching === undefined || !check.object(name, batching)) return;
  check.unknownOptions(batching, ['maxMessages', 'maxBytes', 'maxDelayMs', 'byKey']);
  check.positiveInteger(`${name}.maxMessages`, batching['maxMessages']);
  check.positiveInteger(`${name}.maxBytes`, batching['maxBytes']);
  check.durationMs(`${name}.maxDelayMs`, batching['maxDelayMs']);
  check.boolean(`${name}.byKey`, batching['byKey']);
}

function checkNames(name: string, names: unknown, check: OptionChecker): void {
  if (names === undefined) return;
  if (Array.isArray(names) && names.every((each) => typeof each === 'string' && each !== '')) return;
  check.problem(`"${name}" must be an array of names, got ${describeValue(names)}`);
}

export type ResolvedBatching = { readonly [K in keyof ProducerBatching]-?: NonNullable<ProducerBatching[K]> };

/** Undefined if batching is off. */
export function resolveBatching(batching: ProducerOptions['batching'] = false): ResolvedBatching | undefined {
  if (batching === false) return undefined;
  const {
    maxMessages = 1_000,
    maxBytes = 128 * 1024,
    maxDelayMs = 0,
    byKey = true,
  } = batching === true ? {} : batching;
  return { maxMessages, maxBytes, maxDelayMs, byKey };
}

/** The clusters to name in a message. Brokers reserve `__local__` for a message that is not replicated. */
export function replicationTargets({ replicationClusters }: ProducerOptions): readonly string[] | undefined {
  return replicationClusters?.length === 0 ? ['__local__'] : replicationClusters;
}
