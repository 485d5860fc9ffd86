// Skips the status reports in the middle of a long `advanceBy`, for as long as their topic has no reader.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { Timer } from '../../ports/clock.js';
import { replaceSampleTimers } from '../../ports/sample-timers.js';
import { HISTORY_RETENTION_MS } from '../../handlers/status/handler-activity.js';
import { STATUS_TOPIC } from '../../handlers/status/status-messages.js';
import type { CrashableClock } from '../faults/crashable-clock.js';

export class UnreadReports {
  readonly #broker: EmbeddedBroker;
  readonly #statusTopics = new Set<string>();
  /** Each function sends one postponed report at once. */
  readonly #postponed = new Set<() => void>();
  #skipUntilMs = -Infinity;

  constructor(broker: EmbeddedBroker) {
    this.#broker = broker;
    broker.onSubscribe = (topic) => {
      if (this.#isStatusTopic(topic)) this.resume();
    };
  }

  /** @param fullName resolves topics as the worker does, whose config may rename the status topic. */
  addWorker(clock: CrashableClock, fullName: (name: string) => string): void {
    this.#statusTopics.add(fullName(STATUS_TOPIC));
    replaceSampleTimers(clock, { setTimer: (intervalMs, report) => this.#setTimer(clock, intervalMs, report) });
  }

  /** The last reports are all sent, so that rates and charts are complete when the test looks at them. */
  skipDuring(ms: number, advance: () => Promise<void>): Promise<void> {
    this.resume();
    this.#skipUntilMs = this.#broker.clock.now() + ms - HISTORY_RETENTION_MS;
    return advance().finally(() => this.resume());
  }

  /** Sends the postponed reports, and skips no more of them in this `advanceBy`. */
  resume(): void {
    this.#skipUntilMs = -Infinity;
    for (const report of this.#postponed) report();
  }

  #setTimer(clock: CrashableClock, intervalMs: number, report: () => void): Timer {
    const intervals = Math.floor((this.#skipUntilMs - clock.now()) / intervalMs);
    const canSkip = intervals > 1 && !this.#hasReader();
    if (!canSkip) return clock.setTimer(intervalMs, report);
    const cancel = (): void => {
      timer.cancel();
      this.#postponed.delete(reportNow);
    };
    const reportNow = (): void => {
      cancel();
      if (!clock.hasCrashed) report();
    };
    const timer = clock.setTimer(intervals * intervalMs, reportNow);
    this.#postponed.add(reportNow);
    return { cancel };
  }

  #hasReader(): boolean {
    const broker = this.#broker;
    return broker.topics().some((topic) => this.#isStatusTopic(topic) && broker.stats(topic).subscriptions.size > 0);
  }

  #isStatusTopic(topic: string): boolean {
    return this.#statusTopics.has(withoutPartition(topic));
  }
}
