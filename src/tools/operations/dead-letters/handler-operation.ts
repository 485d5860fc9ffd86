// What the handlers in this process need from the redrive or replay that feeds them.
import type { Clock } from '../../../ports/clock.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';

export interface HandlerOperation {
  readonly clock: Clock;
  /** Aborts when the caller cancels or `fail` is called. */
  readonly signal: AbortSignal;
  /** The handlers that may receive a message. */
  readonly activePlans: readonly HandlerPlan[];
  fail(error: unknown): void;
}
