// Turns on producer batching for the outgoing messages of grouped transactions. Pulsar writes the transactional entries of
// a partition one at a time, so a group without batches is hardly faster than separate transactions.
import type { ProducerOptions } from '../../core/message/producer-options.js';
import type { PendingPublish } from '../state/pending-settlement.js';

const BATCHING_ONLY_OPTIONS: ProducerOptions = { batching: true };
/** The producer cache recognises options fastest by identity. */
const batchingOptionsByOriginal = new WeakMap<ProducerOptions, ProducerOptions>();

export function withProducerBatching(publish: PendingPublish): PendingPublish {
  const producer = withBatching(publish.message.producer);
  return producer === publish.message.producer ? publish : { ...publish, message: { ...publish.message, producer } };
}

function withBatching(options: ProducerOptions | undefined): ProducerOptions {
  if (options === undefined) return BATCHING_ONLY_OPTIONS;
  const { batching, chunking = false, producerName, accessMode = 'shared' } = options;
  // A named or exclusive producer cannot exist twice, and other code may use it without batching.
  if (batching !== undefined || chunking || producerName !== undefined || accessMode !== 'shared') return options;
  const batched = batchingOptionsByOriginal.get(options) ?? { ...options, batching: true };
  batchingOptionsByOriginal.set(options, batched);
  return batched;
}
