// Polls a partitioned topic for new partitions, with jitter. The producers and consumers of a topic share one request.
import { CheckScheduler, type CheckSubject, type ScheduledCheck } from '../../../core/client/check-scheduler.js';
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
  readonly #context: Pick<WireContext, 'lookup' | 'options' | 'reports'>;
  readonly #deps: PartitionPollerDependencies;
  #partitionCount: number;
  readonly #subject: CheckSubject;
  readonly #polling: ScheduledCheck;
  #isClosed = false;

  constructor(context: Pick<WireContext, 'lookup' | 'options' | 'reports'>, deps: PartitionPollerDependencies) {
    this.#context = context;
    this.#deps = deps;
    this.#partitionCount = deps.partitionCount;
    const { clock, random } = context.options;
    this.#subject = { client: context.lookup, name: `partitions of ${deps.topic}` };
    this.#polling = CheckScheduler.of(clock).add({
      subject: this.#subject,
      minPauseMs: deps.pollIntervalMs,
      jitter: (pauseMs) => withJitter(pauseMs, random),
      run: () => this.#poll().then(() => 'unchanged'),
    });
    if (deps.pollIntervalMs > 0) this.#polling.wake();
  }

  close(): void {
    this.#isClosed = true;
    this.#polling.close();
  }

  async #poll(): Promise<void> {
    const { topic, onPartitionsAdded } = this.#deps;
    const { lookup, options, reports } = this.#context;
    try {
      const count = await CheckScheduler.of(options.clock).ask(this.#subject, () => lookup.partitionsNow(topic));
      if (count > this.#partitionCount && !this.#isClosed) {
        options.logger?.info(`${topic} grew from ${this.#partitionCount} to ${count} partitions`);
        await onPartitionsAdded(this.#partitionCount, count);
        this.#partitionCount = count;
      }
    } catch (error) {
      options.logger?.warn(`${topic}: partition discovery failed and will be retried: ${reports.messageOf(error)}`, {
        error,
      });
    }
  }
}
