// Restarts an Exclusive or Failover subscription that the broker has stopped serving.
//
// In Pulsar 4.0.7, a read that overlaps a redelivery request or a change of the active consumer can be lost. The broker
// then delivers nothing until the next publish, and may not tell a standby consumer that it is now active. Another
// redelivery request starts a new read. The request repeats no work, because the watch ends with the first delivery,
// and the broker ignores the request from a real standby.
import {
  CheckScheduler,
  IDLE_CHECK_INTERVAL_MS,
  type CheckResult,
  type ScheduledCheck,
} from '../../../../core/client/check-scheduler.js';
import { comparePositions } from '../../../../core/client/entry-order.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';
import { OperationStallTracker } from '../../../../ports/operation-stall-tracker.js';
import type { WireContext } from '../../cluster/wire-context.js';
import { markDeleteIfBacklogged, type LastMessageIdResponse } from './last-message.js';

/** Longer than the broker's default failover delay of 1 s. */
const MIN_CHECK_INTERVAL_MS = 3_000;
const MAX_CHECK_INTERVAL_WITH_BACKLOG_MS = 30_000;
/** The stall is reported once this many redelivery requests have had no effect. */
const REDELIVERY_REQUESTS_BEFORE_STALL = 2;

export interface DispatchWatchdogDependencies {
  readonly topic: string;
  readonly subscription: string;
  /** Whether the broker has permits and no seek is in progress. */
  readonly isReadyForMessages: () => boolean;
  readonly isStandby: () => boolean;
  readonly fetchLastMessageId: () => Promise<LastMessageIdResponse>;
  readonly redeliverAll: () => void;
}

/** One wait for a delivery. */
interface WatchdogState {
  readonly checks: ScheduledCheck;
  /** The mark-delete position at the last check, if messages followed it. */
  lastMarkDeletePosition: EntryPosition | undefined;
  redeliveryRequestCount: number;
}

export class DispatchWatchdog {
  readonly #context: WireContext;
  readonly #deps: DispatchWatchdogDependencies;
  readonly #stall: OperationStallTracker;
  #watchState: WatchdogState | undefined;

  constructor(context: WireContext, deps: DispatchWatchdogDependencies) {
    const { topic, subscription } = deps;
    this.#context = context;
    this.#deps = deps;
    this.#stall = new OperationStallTracker(context.reports, { kind: 'connection', topic, subscription });
  }

  /** Whether the watch has requested a redelivery. A message that answers it proves that this consumer is active. */
  get hasRequestedRedelivery(): boolean {
    return (this.#watchState?.redeliveryRequestCount ?? 0) > 0;
  }

  /** Call when the consumer holds no message, so that the broker must start at the oldest unacknowledged one. */
  start(): void {
    this.stop();
    const wait: WatchdogState = {
      checks: CheckScheduler.of(this.#context.options.clock).add({
        minPauseMs: MIN_CHECK_INTERVAL_MS,
        maxPauseMs: () => (wait.lastMarkDeletePosition ? MAX_CHECK_INTERVAL_WITH_BACKLOG_MS : IDLE_CHECK_INTERVAL_MS),
        run: (pauseMs) => this.#checkForStall(wait, pauseMs),
      }),
      lastMarkDeletePosition: undefined,
      redeliveryRequestCount: 0,
    };
    this.#watchState = wait;
    wait.checks.wake();
  }

  stop(): void {
    if (this.#watchState === undefined) return;
    this.#watchState.checks.close();
    this.#watchState = undefined;
    this.#stall.clear();
  }

  async #checkForStall(wait: WatchdogState, pauseMs: number): Promise<CheckResult> {
    const { topic, isReadyForMessages, isStandby, redeliverAll } = this.#deps;
    const position = isReadyForMessages() ? await this.#fetchMarkDeleteIfBacklogged() : undefined;
    if (this.#watchState !== wait) return 'finished';
    // One sighting is not enough, because the message may be on its way.
    const isStuck =
      position &&
      wait.lastMarkDeletePosition &&
      comparePositions(position, wait.lastMarkDeletePosition) === 0 &&
      isReadyForMessages();
    // A standby sees the backlog of the active consumer, so it confirms only the first sighting after an idle time.
    const confirmsSoon =
      position !== undefined &&
      wait.redeliveryRequestCount <= REDELIVERY_REQUESTS_BEFORE_STALL &&
      (!isStandby() || pauseMs > MAX_CHECK_INTERVAL_WITH_BACKLOG_MS);
    const result = confirmsSoon ? 'active' : 'unchanged';
    wait.lastMarkDeletePosition = position;
    if (isStuck !== true) {
      this.#stall.clear();
      return result;
    }

    if (wait.redeliveryRequestCount >= REDELIVERY_REQUESTS_BEFORE_STALL && !isStandby()) {
      const text = `the broker delivers nothing from ${topic} although messages are waiting; unload ${topic} with "pulsar-admin topics unload"`;
      this.#stall.set(new Error(text));
    }
    wait.redeliveryRequestCount += 1;
    redeliverAll();
    return result;
  }

  /** A failed request is reported elsewhere. */
  async #fetchMarkDeleteIfBacklogged(): Promise<EntryPosition | undefined> {
    const response = await this.#deps.fetchLastMessageId().catch(() => undefined);
    return response && markDeleteIfBacklogged(response);
  }
}
