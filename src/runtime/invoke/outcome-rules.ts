// Converts a handler's result or error to an Outcome. Errors are matched against the handler's `onError`, then `outage`,
// then the config's `onError`, and are otherwise retried. An invalid outcome fails the run.
import { PulseworkError, catchIfPromise, describeValue, toError } from '../../core/base/errors.js';
import {
  dependencyDown,
  isOutcome,
  outcomeProblem,
  retry,
  undecodableOutcome,
  type ErrorRule,
  type Outcome,
} from '../../core/outcome/outcome.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { findOutageCause } from '../base/publish-failure.js';
import { hasErrorClass } from '../../core/base/error-class.js';
import { RoundedKeyError } from '../base/rounded-integers.js';

type RulesPlan = Pick<HandlerPlan, 'name' | 'ordering' | 'onError' | 'outage' | 'sharedErrorRules'>;

export class OutcomeRules {
  readonly #plan: RulesPlan;

  constructor(plan: RulesPlan) {
    this.#plan = plan;
  }

  /** Validates a handler's return value. */
  fromResult(result: unknown): Outcome {
    const problem = this.#describeInvalidOutcome(result);
    if (problem === undefined) return result as Outcome;
    return retry(
      new PulseworkError('HANDLER_RETURNED_NO_OUTCOME', `handler ${JSON.stringify(this.#plan.name)}${problem}`),
    );
  }

  /** Applies the first matching rule, or retries. */
  fromError(thrown: unknown): Outcome {
    const error = toError(thrown);
    if (hasErrorClass(error, RoundedKeyError)) return undecodableOutcome(error);
    return this.matchErrorRule(error) ?? retry(error);
  }

  /** The outcome of the first matching rule, if any. After a timeout, a matching `onError` rule gives no outcome. */
  matchErrorRule(error: Error, hasTimedOut = false): Outcome | undefined {
    try {
      const matches = ({ errorClass }: ErrorRule): boolean => hasErrorClass(error, errorClass);
      const own = this.#plan.onError.find(matches);
      const outage = own === undefined ? this.#matchOutageRule(error) : undefined;
      if (outage !== undefined) return outage;
      const rule = own ?? this.#plan.sharedErrorRules.find(matches);
      return rule === undefined || hasTimedOut ? undefined : this.#applyRule(rule, error);
    } catch (ruleError) {
      return outcomeForFailedRule(`an onError rule threw: ${toError(ruleError).message}`, error);
    }
  }

  #applyRule(rule: ErrorRule, error: Error): Outcome {
    const outcome: unknown = rule.outcome(error as never);
    const problem = this.#describeInvalidOutcome(outcome);
    if (problem === undefined) return outcome as Outcome;
    catchIfPromise(outcome);
    const fault = isOutcome(outcome)
      ? `is invalid for handler ${JSON.stringify(this.#plan.name)}${problem}`
      : `must return an outcome, got ${describeValue(outcome)}`;
    return outcomeForFailedRule(`the onError rule for ${rule.errorClass.name} ${fault}`, error);
  }

  #matchOutageRule(error: Error): Outcome | undefined {
    const rule = this.#plan.outage.find(({ errors }) => errors.some((errorClass) => hasErrorClass(error, errorClass)));
    if (rule === undefined) return outcomeForPublishOutage(error);
    return dependencyDown(rule.dependency, { retryAfterMs: rule.retryAfterMs, reason: error });
  }

  /** Describes an invalid outcome. The text is appended to the handler's name. */
  #describeInvalidOutcome(value: unknown): string | undefined {
    if (!isOutcome(value)) return ` must return an outcome such as success(), got ${describeValue(value)}`;
    const problem = outcomeProblem(value) ?? this.#describeInvalidOutageScope(value);
    return problem === undefined ? undefined : `: ${problem}`;
  }

  #describeInvalidOutageScope(outcome: Outcome): string | undefined {
    if (outcome.kind !== 'dependency-down' || outcome.scope === 'subscription' || this.#plan.ordering !== 'none')
      return undefined;
    // `idempotent` and `effects` return the result of `outcomeForPublishOutage` like a handler's own.
    if (findOutageCause(outcome.failure.error) !== undefined) return undefined;
    return 'dependencyDown() with "scope: key" requires the handler option "ordering"';
  }
}

/** Only this delivery waits. `StalledDeliveries` decides when the whole subscription pauses. */
function outcomeForPublishOutage(error: Error): Outcome | undefined {
  const outage = findOutageCause(error);
  return outage && dependencyDown(outage.topic ?? 'broker', { scope: 'key', reason: error });
}

function outcomeForFailedRule(message: string, cause: Error): Outcome {
  return retry(new PulseworkError('POLICY_FAILED', message, { cause }));
}
