// When a step that has failed runs again: the jitter of the default backoff, and the workflow's `outage` rules.
import { hasErrorClass } from '../../core/base/error-class.js';
import { hours, seconds } from '../../core/base/options.js';
import type { OutageRule } from '../../core/handler/handler-definition.js';
import { DEFAULT_REDELIVERY_POLICY, redeliveryDelayMs } from '../../core/outcome/redelivery-policy.js';
import type { StepCommand } from './commands/step.js';

/** With the attempts that follow, this stays below the day for which a provider keeps an idempotency key. */
export const MAX_OUTAGE_MS: number = hours(12);
/** A smaller jitter would leave the retries in the same second. */
const MIN_JITTER_MS = seconds(1);
const JITTER_RATIO = -1 / 4;
const LAST_JITTER_RATIO = 1 / 10;

/**
 * Each retry comes up to a quarter of its delay early, and the next delay makes up for that. The last one comes up to a
 * tenth late instead, so that a step outlasts every outage that it would outlast without jitter.
 */
export function defaultRetryDelayMs(command: StepCommand, failures: number): number {
  return plainDelayMs(failures) - jitterMs(command, failures - 1) + jitterMs(command, failures);
}

function plainDelayMs(failures: number): number {
  return redeliveryDelayMs(DEFAULT_REDELIVERY_POLICY, failures, () => 0);
}

/** How much later than without jitter the retry after these failures comes. It is negative for an early retry. */
function jitterMs(command: StepCommand, failures: number): number {
  if (failures === 0) return 0;
  const isLastRetry = failures + 1 === command.step.policy.maxDeliveries;
  const rangeMs = plainDelayMs(failures) * (isLastRetry ? LAST_JITTER_RATIO : JITTER_RATIO);
  return Math.abs(rangeMs) <= MIN_JITTER_MS ? 0 : Math.trunc(rangeMs * command.spreadOf(failures));
}

/** A step with its own `maxDeliveries` may not be safe to repeat, so no rule applies to it. */
export function findOutageRule(command: StepCommand, error: unknown, nowMs: number): OutageRule | undefined {
  const { context, step, failures } = command;
  const failingSinceMs = failures.sinceMs ?? nowMs;
  if (step.hasOwnLimit === true || nowMs - failingSinceMs >= MAX_OUTAGE_MS) return undefined;
  return context.workflow.options.outage?.find(({ errors = [] }) => errors.some((each) => hasErrorClass(error, each)));
}
