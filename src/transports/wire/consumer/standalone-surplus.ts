// Returns the surplus of a Shared consumer that no runtime manages: the messages beyond `prefetch` that the application will
// not take soon. Only the broker knows whether the application still holds a message of a topic.
import type { PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

const CHECK_INTERVAL_MS = 1_000;
/** Messages that will be taken within this many intervals are not worth returning. */
const MAX_BUFFERED_INTERVALS = 5;

export interface SurplusPrefetchMonitorOptions {
  readonly prefetch: number;
  readonly isAdaptive: boolean;
  readonly consumers: TopicConsumers;
  readonly queue: ReceiveQueue;
  readonly clock: Clock;
  readonly isPaused: () => boolean;
  /** How many messages the application has taken so far. */
  readonly consumedCount: () => number;
  readonly replaceConsumer: (consumer: TopicConsumer, isAllowed: () => boolean) => Promise<boolean>;
}

export class SurplusPrefetchMonitor implements PrefetchWorker {
  readonly #options: SurplusPrefetchMonitorOptions;
  #timer: Timer | undefined;
  /** After a return, topics take turns until the application has taken this many messages. */
  #rationUntilConsumedCount = 0;

  constructor(options: SurplusPrefetchMonitorOptions) {
    this.#options = options;
  }

  freeSlots(): number | undefined {
    const { prefetch, consumedCount } = this.#options;
    return consumedCount() < this.#rationUntilConsumedCount ? prefetch : undefined;
  }

  messagesQueued(): void {
    const { prefetch, isAdaptive, consumers, queue, clock, consumedCount } = this.#options;
    if (this.#timer !== undefined || queue.length <= prefetch || (!isAdaptive && consumers.size === 1)) return;
    const takenBefore = consumedCount();
    this.#timer = clock.setTimer(CHECK_INTERVAL_MS, () => void this.#checkForSurplus(consumedCount() - takenBefore));
  }

  close(): void {
    this.#timer?.cancel();
  }

  async #checkForSurplus(takenInInterval: number): Promise<void> {
    const { prefetch, consumers, queue, isPaused, consumedCount, replaceConsumer } = this.#options;
    for (const consumer of consumers.all()) {
      const { queuedMessages } = consumer;
      const keep = isPaused() ? 0 : Math.max(prefetch, takenInInterval * MAX_BUFFERED_INTERVALS);
      if (queuedMessages === 0 || queue.length - queuedMessages < keep || consumer.topic.startsWith('non-persistent:'))
        continue;
      const taken = consumedCount();
      if ((await consumer.unacknowledgedAtBroker()) !== queuedMessages) continue;
      await replaceConsumer(consumer, () => {
        if (consumedCount() !== taken) return false;
        this.#rationUntilConsumedCount = taken + consumers.size;
        return true;
      });
    }
    this.#timer = undefined;
    this.messagesQueued();
  }
}
