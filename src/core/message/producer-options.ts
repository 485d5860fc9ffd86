// Producer settings of a topic. They are plain data, so that a stored message can keep them until it is published.
import {
  checkKnownOptionValues,
  option,
  optionNames,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../base/option-table.js';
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

export const BATCHING_OPTIONS = {
  maxMessages: option.positiveInteger({ default: 1_000 }),
  maxBytes: option.positiveInteger({ default: 128 * 1024 }),
  maxDelayMs: option.durationMs({ default: 0 }),
  byKey: option.boolean({ default: true }),
} satisfies OptionTable<ProducerBatching>;

const nameListOption = option.satisfying(
  'an array of names',
  (value) => Array.isArray(value) && value.every((each) => typeof each === 'string' && each !== ''),
);

export const PRODUCER_OPTIONS = {
  producerName: option.nonEmptyString(),
  compression: option.oneOf(['none', 'lz4', 'zlib', 'zstd', 'snappy']),
  batching: option.custom((check, name, value) => {
    if (typeof value !== 'boolean') checkBatching(name, value, check);
  }),
  chunking: option.boolean(),
  sendTimeoutMs: option.durationMs({ minMs: 1 }),
  accessMode: option.oneOf(ACCESS_MODES),
  replicationClusters: nameListOption,
  keyHash: option.oneOf(['java', 'murmur3', 'boost']),
  encryptWith: option.custom((check, name, value) => {
    nameListOption.check(check, name, value);
    if (Array.isArray(value) && value.length === 0) check.problem(`"${name}" must name at least one key`);
  }),
} satisfies OptionTable<ProducerOptions>;

export const PRODUCER_OPTION_NAMES = optionNames(PRODUCER_OPTIONS);

export const producerOption = option.nested(
  PRODUCER_OPTIONS,
  "{ compression: 'lz4' }",
  (check, options: ProducerOptions) => {
    if (options.chunking === true && (options.batching ?? false) !== false) {
      check.problem('"producer.chunking" cannot be combined with "producer.batching"; remove one of them');
    }
  },
);

/** Validates the known fields except `chunking`, whose rules depend on the topic. */
export function checkProducerFields(options: object, check: OptionChecker): void {
  checkKnownOptionValues(PRODUCER_OPTIONS, { ...options, chunking: undefined }, check);
}

export function checkBatching(name: string, batching: unknown, check: OptionChecker): void {
  if (batching === undefined || !check.object(name, batching)) return;
  check.unknownOptions(batching, optionNames(BATCHING_OPTIONS));
  checkKnownOptionValues(BATCHING_OPTIONS, batching, check, `${name}.`);
}

export type ResolvedBatching = WithDefaults<ProducerBatching, typeof BATCHING_OPTIONS>;

/** Undefined if batching is off. */
export function resolveBatching(batching: ProducerOptions['batching'] = false): ResolvedBatching | undefined {
  const options: ProducerBatching = typeof batching === 'object' ? batching : {};
  return batching === false ? undefined : withDefaults(BATCHING_OPTIONS, options);
}

/** The clusters to name in a message. Brokers reserve `__local__` for a message that is not replicated. */
export function replicationTargets({ replicationClusters }: ProducerOptions): readonly string[] | undefined {
  return replicationClusters?.length === 0 ? ['__local__'] : replicationClusters;
}
