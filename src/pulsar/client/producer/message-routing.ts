// Chooses a partition for each message. Keys are hashed. Messages without a key stay on one partition until its batch
// is sent, which keeps batches large.
import { PulseworkError, describeValue } from '../../../core/base/errors.js';
import { KEY_HASH_FUNCTIONS, keyToStringOrBase64 } from '../../../core/message/key-hash.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { ResolvedPublisherOptions } from './publisher-options.js';

export interface Partition {
  /** Increases whenever a batch is sent. */
  readonly batchesSent: number;
}

export class MessageRouting<P extends Partition> {
  readonly #partitions: readonly P[];
  readonly #options: Pick<ResolvedPublisherOptions, 'routing' | 'keyHash'>;
  readonly #random: () => number;
  /** The current partition for messages without a key, or -1 before the first one. */
  #currentPartition = -1;
  #batchCountAtLastSwitch = -1;

  /**
   * @param partitions may grow.
   * @param random returns a number in [0, 1) to pick the starting partition.
   */
  constructor(
    partitions: readonly P[],
    options: Pick<ResolvedPublisherOptions, 'routing' | 'keyHash'>,
    random: () => number,
  ) {
    this.#partitions = partitions;
    this.#options = options;
    this.#random = random;
  }

  /** @throws PulseworkError CONFIGURATION_INVALID if a custom router returns an invalid partition. */
  partitionFor(message: EncodedMessage): P {
    const [only] = this.#partitions;
    if (this.#partitions.length === 1 && only !== undefined) return only;
    const index = this.#indexFor(message);
    const partition = this.#partitions[index];
    if (partition !== undefined) return partition;
    const rule = `routing must return a partition from 0 to ${this.#partitions.length - 1}, got ${describeValue(index)}`;
    throw new PulseworkError('CONFIGURATION_INVALID', rule);
  }

  #indexFor(message: EncodedMessage): number {
    const { routing, keyHash } = this.#options;
    if (typeof routing === 'function') return routing(message, this.#partitions.length);
    if (message.key !== undefined) {
      const text = keyToStringOrBase64(message.key);
      return KEY_HASH_FUNCTIONS[keyHash](text) % this.#partitions.length;
    }
    if (this.#currentPartition < 0) this.#currentPartition = Math.floor(this.#random() * this.#partitions.length);
    return routing === 'single' ? this.#currentPartition : this.#roundRobin();
  }

  #roundRobin(): number {
    if (this.#partitions[this.#currentPartition]?.batchesSent !== this.#batchCountAtLastSwitch) {
      if (this.#batchCountAtLastSwitch >= 0) {
        this.#currentPartition = (this.#currentPartition + 1) % this.#partitions.length;
      }
      this.#batchCountAtLastSwitch = this.#partitions[this.#currentPartition]?.batchesSent ?? 0;
    }
    return this.#currentPartition;
  }
}
