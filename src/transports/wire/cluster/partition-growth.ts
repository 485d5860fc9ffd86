// Polls a partitioned topic for new partitions, with jitter.
import { toError } from '../../../core/base/errors.js';
import type { Timer } from '../../../ports/clock.js';
import { withJitter } from '../network/retry-transient.js';
import type { WireContext } from './wire-context.js';

export interface PartitionGrowthParts {
  /** Full name without a partition. */
  readonly topic: string;
  /** The known partition count, which never decreases. */
  readonly count: number;
  /** Milliseconds; 0 for never. */
  readonly everyMs: number;
  /** Handles the new partitions `from` to `to - 1`. If it rejects, the next poll calls it again. */
  readonly grew: (from: number, to: number) => Promise<void>;
}

export class PartitionGrowth {
  readonly #context: Pick<WireContext, 'lookup' | 'options'>;
  readonly #parts: PartitionGrowthParts;
  #count: number;
  #timer: Timer | undefined;
  #closed = false;

  constructor(context: Pick<WireContext, 'lookup' | 'options'>, parts: PartitionGrowthParts) {
    this.#context = context;
    this.#parts = parts;
    this.#count = parts.count;
    this.#schedule();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #schedule(): void {
    const { clock, random } = this.#context.options;
    const { everyMs } = this.#parts;
    if (everyMs === 0 || this.#closed) return;
    this.#timer = clock.setTimer(withJitter(everyMs, random), () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const { topic, grew } = this.#parts;
    const { lookup, options } = this.#context;
    try {
      const count = await lookup.partitionsNow(topic);
      if (count > this.#count && !this.#closed) {
        options.logger?.info(`${topic} grew from ${this.#count} to ${count} partitions`);
        await grew(this.#count, count);
        this.#count = count;
      }
    } catch (error) {
      options.logger?.warn(`${topic}: partition discovery failed and will be retried: ${toError(error).message}`, {
        error,
      });
    }
    this.#schedule();
  }
}
