// When the requests of one remote step expire. A request is valid only for its own attempt, so that a stopped run does
// not wait long for it. If a handler reports an expired request, its service is behind, and would find every such
// request expired. The step then sends a *renewal*, which is valid for as long as all attempts take.
//
// A handler sends a *receipt* before it begins. A stopped step goes on while a request with a receipt has no answer.
import { redeliveryDelayMs } from '../../../core/outcome/redelivery-policy.js';
import type { EntryOfKind } from '../../../core/formats/decoded-entry.js';
import type { StepReceipt } from '../../../core/formats/workflow-journal.js';
import type { StepSpec } from '../command-specs.js';
import type { StepFailures } from './step-failures.js';

/** The renewals of a step with more attempts do not expire. */
const MAX_ATTEMPTS_WITH_EXPIRY = 100;

interface RequestingStep {
  readonly kind: 'step' | 'compensate';
  readonly step: StepSpec;
  readonly failures: StepFailures;
  readonly isCleanup: boolean;
  readonly compensatesLateReply: boolean;
}

export class RemoteRequests {
  /** The attempts that have a receipt, but no answer. */
  readonly begunAttempts: Set<number> = new Set();
  readonly #command: RequestingStep;
  #latest: EntryOfKind<'attempt'> | undefined;
  #renewal: EntryOfKind<'attempt'> | undefined;
  #failuresBeforeLatest = 0;
  /** When the last of the unanswered requests expires. */
  #expiresMs = 0;
  #isAskingAgain = false;

  constructor(command: RequestingStep) {
    this.#command = command;
  }

  get isAskingAgain(): boolean {
    return this.#isAskingAgain;
  }

  /** How long the request of an attempt is valid. Undefined if it never expires. */
  get #lifetimeMs(): number | undefined {
    const { kind, isCleanup, step } = this.#command;
    return kind === 'compensate' || isCleanup ? undefined : step.timeoutMs;
  }

  /**
   * How long the next request is valid. Undefined if it never expires.
   * @param expiredAttempt set for a renewal
   * @param endMs when the run stops waiting for the step, or Infinity
   */
  nextLifetimeMs(expiredAttempt: number | undefined, nowMs: number, endMs: number): number | undefined {
    // A handler that reports an expiry too early has a wrong clock, and might take any lifetime for over.
    if (this.#latest?.attempt === expiredAttempt && nowMs < (this.#latest?.expiresMs ?? 0)) return undefined;
    const usualMs = expiredAttempt === undefined ? this.#lifetimeMs : this.#remainingAttemptsMs(0);
    return endMs === Infinity ? usualMs : Math.min(usualMs ?? Infinity, Math.max(0, endMs - nowMs));
  }

  /** Whether a renewal has been sent since the request of this attempt. */
  isRenewed(attempt: number): boolean {
    return attempt < (this.#renewal?.attempt ?? 0);
  }

  onSent(entry: EntryOfKind<'attempt'>, followsUnanswered: boolean): void {
    this.#latest = entry;
    this.#failuresBeforeLatest = this.#command.failures.counted;
    this.#expiresMs = Math.max(entry.expiresMs ?? 0, followsUnanswered ? this.#expiresMs : 0);
    if (entry.isRenewal === true) this.#renewal = entry;
    else if (!followsUnanswered) this.#renewal = undefined;
  }

  onReceipt({ attempt, isAnswered }: StepReceipt): void {
    if (isAnswered === true) this.begunAttempts.delete(attempt);
    else this.begunAttempts.add(attempt);
  }

  onAskingAgain(): void {
    this.#isAskingAgain = true;
  }

  /** A renewal joins the end of the service's backlog, so the last attempt does not time out before it expires. */
  attemptDueMs(sentMs: number): number | undefined {
    const { step, failures } = this.#command;
    if (step.timeoutMs === undefined) return undefined;
    const renewal = failures.counted + 1 >= step.policy.maxDeliveries ? this.#renewal : undefined;
    return Math.max(sentMs + step.timeoutMs, renewal?.expiresMs ?? 0);
  }

  /** Until when a result may arrive. A handler that begins just before the timeout has another `timeoutMs`. */
  lastReplyMs(timedOutMs: number): number {
    const { timeoutMs = 0 } = this.#command.step;
    const hasExpiry = this.#latest?.expiresMs !== undefined;
    const totalMs = (hasExpiry ? undefined : this.#remainingAttemptsMs(this.#failuresBeforeLatest)) ?? 2 * timeoutMs;
    return Math.max(timedOutMs - timeoutMs + totalMs, this.#expiresMs);
  }

  /** How long the step goes on after this many failures, if no attempt is answered. */
  #remainingAttemptsMs(failures: number): number | undefined {
    const { step, compensatesLateReply } = this.#command;
    const attempts = Math.max(1, step.policy.maxDeliveries - failures);
    if (this.#lifetimeMs === undefined || attempts > MAX_ATTEMPTS_WITH_EXPIRY) return undefined;
    let totalMs = this.#lifetimeMs * (attempts + Number(compensatesLateReply));
    try {
      for (let next = 1; next < attempts; next++) totalMs += redeliveryDelayMs(step.policy, failures + next, () => 0);
    } catch {
      // The step fails when it reaches this backoff.
    }
    return totalMs;
  }
}
