// Tracks the reasons why a subscription is paused. The transport is paused while there is at least one.
import type { LogFields, Logger } from '../../ports/logger.js';
import type { PauseReason } from '../../ports/runtime-view.js';

interface PauseTarget {
  pause(): void;
  resume(): void;
  onReasonChanged(reason: PauseReason, on: boolean): void;
}

export class SubscriptionPauses {
  onChange: ((isPaused: boolean) => void) | undefined;
  readonly #reasons = new Set<PauseReason>();
  readonly #handlerName: string;
  readonly #logger: Logger;
  readonly #target: PauseTarget;
  #isAwaitingTrialDelivery = false;
  #stopsReceiving = false;

  constructor(handlerName: string, logger: Logger, target: PauseTarget) {
    this.#handlerName = handlerName;
    this.#logger = logger;
    this.#target = target;
  }

  get isPaused(): boolean {
    return this.#reasons.size > 0;
  }

  get stopsReceiving(): boolean {
    return this.#stopsReceiving;
  }

  /** While set, an outage alone does not stop receiving, because a new message is needed to test the dependency. */
  setAwaitingTrialDelivery(on: boolean): void {
    this.#isAwaitingTrialDelivery = on;
    this.#pauseOrResumeTarget();
  }

  has(reason: PauseReason): boolean {
    return this.isPaused && this.#reasons.has(reason);
  }

  /** Whether messages that were already received must wait too. Other reasons only stop receiving. */
  get stopsHandlerRuns(): boolean {
    return this.has('operator') || this.has('abandoned-runs');
  }

  get reasons(): readonly PauseReason[] {
    return [...this.#reasons];
  }

  /** @param cause is logged when the pause begins. @returns whether anything changed. */
  set(reason: PauseReason, on: boolean, cause?: LogFields, level: 'info' | 'warn' = 'warn'): boolean {
    if (this.#reasons.has(reason) === on) return false;
    if (on) this.#reasons.add(reason);
    else this.#reasons.delete(reason);
    if (on) this.#logger[level]('subscription paused', { handler: this.#handlerName, reason, ...cause });
    else this.#logger.info('pause ended', { handler: this.#handlerName, reason, stillPaused: this.reasons });
    this.#target.onReasonChanged(reason, on);
    this.onChange?.(this.isPaused);
    this.#pauseOrResumeTarget();
    return true;
  }

  #pauseOrResumeTarget(): void {
    const stops = this.#reasons.size > (this.#isAwaitingTrialDelivery && this.has('outage') ? 1 : 0);
    if (stops === this.#stopsReceiving) return;
    this.#stopsReceiving = stops;
    if (stops) this.#target.pause();
    else this.#target.resume();
  }
}
