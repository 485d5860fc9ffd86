// When a step that has failed runs again: the jitter of the default backoff, and the workflow's `outage` rules.
import { hasErrorClass } from '../../core/base/error-class.js';
import { hours, seconds } from '../../core/base/options.js';
import type { OutageRule } from '../../core/handler/handler-definition.js';
import { DEFAULT_REDELIVERY_POLICY, redeliveryDelayMs } from '../../core/outcome/redelivery-policy.js';
import type { StepCommand } from './commands/step.js';

/** With the attempts that follow, this stays below the day for which a provider keeps an idempotency key. */
export const MAX_OUTAGE_MS: number = hours(12);
/** Jitter would move such a retry by less than a second. */
const MAX_EXACT_DELAY_MS = seconds(4);
const MAX_JITTER_RATIO = 1 / 4;

/**
 * Each retry comes up to a quarter of its delay early. The next delay makes up for that, so the attempts of a step
 * cover about the same time as without jitter.
 */
export function defaultRetryDelayMs(command: StepCommand, failures: number): number {
  return plainDelayMs(failures) + earlyMs(command, failures - 1) - earlyMs(command, failures);
}

function plainDelayMs(failures: number): number {
  return redeliveryDelayMs(DEFAULT_REDELIVERY_POLICY, failures, () => 0);
}

function earlyMs(command: StepCommand, failures: number): number {
  const delayMs = failures === 0 ? 0 : plainDelayMs(failures);
  return delayMs <= MAX_EXACT_DELAY_MS ? 0 : Math.trunc(delayMs * MAX_JITTER_RATIO * command.spreadOf(failures));
}

/** A step with its own `maxDeliveries` may not be safe to repeat, so no rule applies to it. */
export function findOutageRule(command: StepCommand, error: unknown, nowMs: number): OutageRule | undefined {
  const { context, step, failures } = command;
  const failingSinceMs = failures.sinceMs ?? nowMs;
  if (step.hasOwnLimit === true || nowMs - failingSinceMs >= MAX_OUTAGE_MS) return undefined;
  return context.workflow.options.outage?.find(({ errors = [] }) => errors.some((each) => hasErrorClass(error, each)));
}
