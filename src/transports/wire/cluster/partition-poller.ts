// Polls a partitioned topic for new partitions, with jitter.
import { toError } from '../../../core/base/errors.js';
import type { Timer } from '../../../ports/clock.js';
import { withJitter } from '../network/retry-transient.js';
import type { WireContext } from './wire-context.js';

export interface PartitionPollerDependencies {
  /** Full name without a partition. */
  readonly topic: string;
  /** The known partition count, which never decreases. */
  readonly partitionCount: number;
  /** Milliseconds; 0 for never. */
  readonly pollIntervalMs: number;
  /** Handles the new partitions `from` to `to - 1`. If it rejects, the next poll calls it again. */
  readonly onPartitionsAdded: (from: number, to: number) => Promise<void>;
}

export class PartitionPoller {
  readonly #context: Pick<WireContext, 'lookup' | 'options'>;
  readonly #deps: PartitionPollerDependencies;
  #partitionCount: number;
  #pollTimer: Timer | undefined;
  #closed = false;

  constructor(context: Pick<WireContext, 'lookup' | 'options'>, deps: PartitionPollerDependencies) {
    this.#context = context;
    this.#deps = deps;
    this.#partitionCount = deps.partitionCount;
    this.#schedulePoll();
  }

  close(): void {
    this.#closed = true;
    this.#pollTimer?.cancel();
  }

  #schedulePoll(): void {
    const { clock, random } = this.#context.options;
    const { pollIntervalMs } = this.#deps;
    if (pollIntervalMs === 0 || this.#closed) return;
    this.#pollTimer = clock.setTimer(withJitter(pollIntervalMs, random), () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const { topic, onPartitionsAdded } = this.#deps;
    const { lookup, options } = this.#context;
    try {
      const count = await lookup.partitionsNow(topic);
      if (count > this.#partitionCount && !this.#closed) {
        options.logger?.info(`${topic} grew from ${this.#partitionCount} to ${count} partitions`);
        await onPartitionsAdded(this.#partitionCount, count);
        this.#partitionCount = count;
      }
    } catch (error) {
      options.logger?.warn(`${topic}: partition discovery failed and will be retried: ${toError(error).message}`, {
        error,
      });
    }
    this.#schedulePoll();
  }
}
