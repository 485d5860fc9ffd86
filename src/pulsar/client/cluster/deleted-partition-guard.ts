// Keeps a reconnecting producer or consumer from recreating a partition of a deleted topic. The broker would create the
// bare partition, which other clients do not use.
import { TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { isNonPersistentTopic, partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
import type { WireContext } from './wire-context.js';

/** A broker deletes the partitions before their topic, so the topic may still be listed for this long. */
const TOPIC_DELETION_MS = seconds(5);

export class DeletedPartitionGuard {
  readonly #context: Pick<WireContext, 'lookup' | 'options'>;
  readonly #partitionTopic: string;
  #missingSinceMs: number | undefined;

  constructor(context: Pick<WireContext, 'lookup' | 'options'>, partitionTopic: string) {
    this.#context = context;
    this.#partitionTopic = partitionTopic;
  }

  /**
   * Call before a registration that would create the missing partition.
   * @throws TransportError TOPIC_NOT_FOUND (retriable) if the topic no longer has the partition, or may be about to lose it.
   */
  async checkMayRecreate(): Promise<void> {
    const { lookup, options } = this.#context;
    const partition = partitionOf(this.#partitionTopic);
    const topic = withoutPartition(this.#partitionTopic);
    const nowMs = options.clock.elapsedMs();
    const missingForMs = nowMs - (this.#missingSinceMs ??= nowMs);
    const count = await lookup.partitionsNow(topic).catch((error: unknown) => {
      if (error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND') return 0;
      throw error;
    });
    // A non-persistent partition also disappears at every unload, and loses messages while it has no consumer.
    const mayBeDeletedNext = missingForMs < TOPIC_DELETION_MS && !isNonPersistentTopic(topic);
    if (partition < count && !mayBeDeletedNext) return;
    const text =
      partition < count
        ? `${this.#partitionTopic} was deleted; it is created again in a few seconds, unless its topic is deleted too`
        : `${topic} was deleted or no longer has partition ${partition}; create it again with its former partitions, or create its replacement and then restart all workers`;
    throw new TransportError('TOPIC_NOT_FOUND', text, { retriable: true });
  }

  /** Call after a successful registration. */
  reset(): void {
    this.#missingSinceMs = undefined;
  }
}
