// Translates producer and consumer options to the settings of `pulsar-client`.
import type { ConsumerOptions } from '../../core/message/consumer-options.js';
import { resolveBatching, type ProducerOptions } from '../../core/message/producer-options.js';
import { MAX_INT32 } from './pulsar-options.js';

const COMPRESSION_TYPE_NAMES = { none: 'None', lz4: 'LZ4', zlib: 'Zlib', zstd: 'ZSTD', snappy: 'SNAPPY' } as const;
const ACCESS_MODE_NAMES = {
  shared: 'Shared',
  exclusive: 'Exclusive',
  'wait-for-exclusive': 'WaitForExclusive',
  'exclusive-with-fencing': 'ExclusiveWithFencing',
} as const;
const UNSUPPORTED_OPTIONS = ['encryptWith', 'priorityLevel', 'subscriptionProperties'] as const;

export function describeUnsupportedOptions(options: {
  readonly [K in (typeof UNSUPPORTED_OPTIONS)[number]]?: unknown;
}): string[] {
  return UNSUPPORTED_OPTIONS.filter((name) => options[name] !== undefined).map(
    (name) => `"${name}" is not supported by pulsework/pulsar; remove it or use pulsework/wire`,
  );
}

/** The settings that override the adapter's defaults. Unset options are omitted, because the addon rejects `undefined`. */
export function toProducerConfig(options: ProducerOptions): object {
  const { producerName, compression, sendTimeoutMs, accessMode, chunking } = options;
  const batching = resolveBatching(options.batching);
  return {
    ...(producerName !== undefined && { producerName }),
    ...(compression !== undefined && { compressionType: COMPRESSION_TYPE_NAMES[compression] }),
    ...(sendTimeoutMs !== undefined && { sendTimeoutMs: clampToPositiveInt32(sendTimeoutMs) }),
    ...(accessMode !== undefined && { accessMode: ACCESS_MODE_NAMES[accessMode] }),
    ...(chunking === true && { chunkingEnabled: true }),
    ...(batching !== undefined && {
      batchingEnabled: true,
      batchingType: batching.byKey ? 'KeyBasedBatching' : 'DefaultBatching',
      batchingMaxMessages: clampToPositiveInt32(batching.maxMessages),
      batchingMaxAllowedSizeInBytes: clampToPositiveInt32(batching.maxBytes),
      batchingMaxPublishDelayMs: clampToPositiveInt32(batching.maxDelayMs),
    }),
  };
}

export function toConsumerConfig({ readCompacted, replicateSubscriptionState, stickyRanges }: ConsumerOptions): object {
  return {
    ...(readCompacted === true && { readCompacted }),
    ...(replicateSubscriptionState === true && { replicateSubscriptionState }),
    ...(stickyRanges !== undefined && { keySharedPolicy: { keyShareMode: 'Sticky', stickyRanges } }),
  };
}

/** The addon truncates to 32 bits and treats 0 as unset. */
function clampToPositiveInt32(value: number): number {
  return Math.min(MAX_INT32, Math.max(1, Math.ceil(value)));
}
