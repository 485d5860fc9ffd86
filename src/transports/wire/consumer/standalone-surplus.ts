// Returns the surplus of a Shared consumer that no runtime manages: the messages beyond `prefetch` that the application will
// not take soon. Only the broker knows whether the application still holds a message of a topic.
import type { PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

const CHECK_INTERVAL_MS = 1_000;
/** Messages that will be taken within this many intervals are not worth returning. */
const INTERVALS_TO_KEEP = 5;

export interface StandaloneSurplusOptions {
  readonly prefetch: number;
  readonly isAdaptive: boolean;
  readonly consumers: TopicConsumers;
  readonly queue: ReceiveQueue;
  readonly clock: Clock;
  readonly isPaused: () => boolean;
  /** How many messages the application has taken so far. */
  readonly takenCount: () => number;
  readonly replace: (consumer: TopicConsumer, isAllowed: () => boolean) => Promise<boolean>;
}

export class StandaloneSurplus implements PrefetchWorker {
  readonly #options: StandaloneSurplusOptions;
  #timer: Timer | undefined;
  /** After a return, topics take turns until the application has taken this many messages. */
  #rationsUntilCount = 0;

  constructor(options: StandaloneSurplusOptions) {
    this.#options = options;
  }

  freeSlots(): number | undefined {
    const { prefetch, takenCount } = this.#options;
    return takenCount() < this.#rationsUntilCount ? prefetch : undefined;
  }

  messagesQueued(): void {
    const { prefetch, isAdaptive, consumers, queue, clock, takenCount } = this.#options;
    if (this.#timer !== undefined || queue.length <= prefetch || (!isAdaptive && consumers.size === 1)) return;
    const takenBefore = takenCount();
    this.#timer = clock.setTimer(CHECK_INTERVAL_MS, () => void this.#check(takenCount() - takenBefore));
  }

  close(): void {
    this.#timer?.cancel();
  }

  async #check(takenInInterval: number): Promise<void> {
    const { prefetch, consumers, queue, isPaused, takenCount, replace } = this.#options;
    for (const consumer of consumers.all()) {
      const { queued } = consumer;
      const keep = isPaused() ? 0 : Math.max(prefetch, takenInInterval * INTERVALS_TO_KEEP);
      if (queued === 0 || queue.length - queued < keep || consumer.topic.startsWith('non-persistent:')) continue;
      const taken = takenCount();
      if ((await consumer.unacknowledgedAtBroker()) !== queued) continue;
      await replace(consumer, () => {
        if (takenCount() !== taken) return false;
        this.#rationsUntilCount = taken + consumers.size;
        return true;
      });
    }
    this.#timer = undefined;
    this.messagesQueued();
  }
}
