// Returns the surplus of a Shared consumer that no runtime manages: the messages beyond `prefetch` that the application will
// not take soon. Only the broker knows whether the application still holds a message of a topic.
import type { PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import { isNonPersistentTopic } from '../../../core/message/topic-name.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

const SURPLUS_CHECK_INTERVAL_MS = 1_000;
/** Messages that will be taken within this many intervals are not worth returning. */
const CHECK_INTERVALS_OF_PREFETCH_TO_KEEP = 5;

export interface SurplusPrefetchMonitorOptions {
  readonly prefetch: number;
  readonly isPrefetchAdaptive: boolean;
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
  #limitPrefetchUntilConsumedCount = 0;

  constructor(options: SurplusPrefetchMonitorOptions) {
    this.#options = options;
  }

  freeHandlerSlotCount(): number | undefined {
    const { prefetch, consumedCount } = this.#options;
    return consumedCount() < this.#limitPrefetchUntilConsumedCount ? prefetch : undefined;
  }

  onMessagesQueued(): void {
    const { prefetch, isPrefetchAdaptive, consumers, queue, clock, consumedCount } = this.#options;
    if (this.#timer !== undefined || queue.length <= prefetch || (!isPrefetchAdaptive && consumers.size === 1)) return;
    const takenBefore = consumedCount();
    this.#timer = clock.setTimer(
      SURPLUS_CHECK_INTERVAL_MS,
      () => void this.#checkForSurplus(consumedCount() - takenBefore),
    );
  }

  close(): void {
    this.#timer?.cancel();
  }

  async #checkForSurplus(takenInInterval: number): Promise<void> {
    const { prefetch, consumers, queue, isPaused, consumedCount, replaceConsumer } = this.#options;
    for (const consumer of consumers.all()) {
      const { queuedMessageCount } = consumer;
      const keep = isPaused() ? 0 : Math.max(prefetch, takenInInterval * CHECK_INTERVALS_OF_PREFETCH_TO_KEEP);
      if (
        queuedMessageCount === 0 ||
        queue.length - queuedMessageCount < keep ||
        isNonPersistentTopic(consumer.topic)
      ) {
        continue;
      }
      const taken = consumedCount();
      if ((await consumer.fetchUnackedCount()) !== queuedMessageCount) continue;
      await replaceConsumer(consumer, () => {
        if (consumedCount() !== taken) return false;
        this.#limitPrefetchUntilConsumedCount = taken + consumers.size;
        return true;
      });
    }
    this.#timer = undefined;
    this.onMessagesQueued();
  }
}
