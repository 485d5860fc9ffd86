// Converts a handler's result or error to an Outcome. Errors are matched against the rules of `ruleListsInOrder`, and
// are otherwise retried. An invalid outcome fails the run.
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
import { ConnectionFailure, listedCausesOf, type ErrorClass } from '../../core/outcome/caused-by.js';
import { causeOf } from '../../core/outcome/failure-report.js';
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan, ResolvedOutageRule } from '../plan/handler-plan.js';
import { ruleListsInOrder, type RuleList } from '../plan/rule-order.js';
import { dependencyOf, findOutageCause } from '../base/publish-failure.js';
import { hasErrorClass, isBuiltInErrorClass } from '../../core/base/error-class.js';
import { tryRead } from '../../core/base/try-read.js';
import { describeMistakenDelay, withoutMistakenProbeDelay } from '../../core/handler/mistaken-time.js';
import { findRoundedIntegerError } from '../../core/message/rounded-integers.js';
import type { Clock } from '../../ports/clock.js';
import { MissedRules } from './missed-rules.js';
import { RuleMatches } from './rule-matches.js';

/** Marks the errors of Inversify. It puts one around the error of a `@postConstruct` method. */
const INVERSIFY_ERROR = Symbol.for('@inversifyjs/core/InversifyCoreError');

type RulesPlan = Pick<
  HandlerPlan,
  'name' | 'definition' | 'ordering' | 'concurrency' | 'onError' | 'outage' | 'sharedErrorRules'
>;

/** Selects the error classes whose rules may apply. */
type ClassFilter = (errorClass: ErrorClass) => boolean;

const anyClass: ClassFilter = () => true;
/**
 * For an outage of the broker or of a store, which the worker pauses for by itself. A rule for failed connections is
 * meant for the handler's own calls, and would blame another dependency or drop the message.
 */
const ordinaryClass: ClassFilter = (errorClass) => listedCausesOf(errorClass) === undefined;

export class OutcomeRules {
  readonly #plan: RulesPlan;
  readonly #ruleLists: readonly RuleList[];
  readonly #missedRules: MissedRules;
  readonly #clock: Clock;

  constructor(plan: RulesPlan, logger: Logger, clock: Clock) {
    this.#clock = clock;
    this.#plan = plan;
    this.#ruleLists = ruleListsInOrder(plan);
    this.#missedRules = new MissedRules(plan, logger);
  }

  /** Validates a handler's return value. */
  fromResult(result: unknown): Outcome {
    const problem = this.#describeInvalidOutcome(result);
    if (problem === undefined) return withoutMistakenProbeDelay(result as Outcome, this.#clock);
    return retry(
      new PulseworkError('HANDLER_RETURNED_NO_OUTCOME', `handler ${JSON.stringify(this.#plan.name)}${problem}`),
    );
  }

  /** Applies the first matching rule, or retries. */
  fromError(thrown: unknown): Outcome {
    const error = toError(thrown);
    const rounded = findRoundedIntegerError(error);
    if (rounded !== undefined) return undecodableOutcome(rounded);
    const matches = new RuleMatches(error);
    const outcome = this.#match(matches, classFilterFor(error), false) ?? retry(error);
    if (outcome.kind !== 'dependency-down') this.#missedRules.check(matches, false);
    return outcome;
  }

  /** The outage that a run reports with an error after its timeout, if any. A matching `onError` rule gives none. */
  fromErrorAfterTimeout(error: Error): Outcome | undefined {
    const matches = new RuleMatches(error);
    const outcome = this.#match(matches, classFilterFor(error), true);
    if (outcome === undefined) this.#missedRules.check(matches, true);
    return outcome;
  }

  /** The outcome of the first rule that matches an error of the idempotency or effect store, if any. */
  fromStoreError(error: Error): Outcome | undefined {
    return this.#match(new RuleMatches(error), ordinaryClass, false);
  }

  /**
   * The option whose rule takes the error of a plugin or a schema, for the output of `success()`, for an outage. No other
   * outcome applies there: the handler has done its work, so `skip` or `poison` would lose the output. An `outage`
   * rule therefore counts even if an `onError` rule comes before it.
   */
  findOutputOutageOption(error: Error): 'outage' | 'onError' | undefined {
    const matches = new RuleMatches(error);
    // If a rule throws, the attempt fails with the original error.
    if (tryRead(() => this.#findOutageRule(matches, anyClass)) !== undefined) return 'outage';
    const rule = tryRead(() => this.#findOnErrorRuleForOutputOutage(matches));
    if (rule === undefined) {
      this.#missedRules.check(matches, false);
      return undefined;
    }
    // Only a later output shows that this one fails alone, so it may wait only if a later one can arrive and overtake it.
    if (this.#plan.definition.hasFiniteInput === true) return undefined;
    if (this.#plan.ordering === 'none' && this.#plan.concurrency > 1) return 'onError';
    this.#missedRules.reportOrderedOutput(rule, error);
    return undefined;
  }

  #findOnErrorRuleForOutputOutage(matches: RuleMatches): ErrorRule | undefined {
    const { error } = matches;
    const rule = this.#ruleLists
      .flatMap(({ source, rules }) => (source === 'outage' ? [] : rules))
      .find(({ errorClass }) => matches.has(errorClass) && isSpecificForOutput(errorClass, error));
    return rule !== undefined && this.#applyRule(rule, error).kind === 'dependency-down' ? rule : undefined;
  }

  #match(matches: RuleMatches, isEligible: ClassFilter, hasTimedOut: boolean): Outcome | undefined {
    const { error } = matches;
    try {
      const applies = ({ errorClass }: ErrorRule): boolean => isEligible(errorClass) && matches.has(errorClass);
      for (const { source, rules } of this.#ruleLists) {
        if (source === 'outage') {
          const outage = this.#matchOutage(matches, isEligible);
          if (outage !== undefined) return outage;
        } else {
          const rule = rules.find(applies);
          if (rule !== undefined) return hasTimedOut ? undefined : this.#applyRule(rule, error);
        }
      }
      return undefined;
    } catch (ruleError) {
      return outcomeForFailedRule(`an onError rule threw: ${toError(ruleError).message}`, error);
    }
  }

  #applyRule(rule: ErrorRule, error: Error): Outcome {
    const outcome: unknown = rule.outcome(error as never);
    const problem = this.#describeInvalidOutcome(outcome);
    if (problem === undefined) return withoutMistakenProbeDelay(outcome as Outcome, this.#clock);
    catchIfPromise(outcome);
    const fault = isOutcome(outcome)
      ? `is invalid for handler ${JSON.stringify(this.#plan.name)}${problem}`
      : `must return an outcome, got ${describeValue(outcome)}`;
    return outcomeForFailedRule(`the onError rule for ${rule.errorClass.name} ${fault}`, error);
  }

  #matchOutage(matches: RuleMatches, isEligible: ClassFilter): Outcome | undefined {
    const { error } = matches;
    const rule = this.#findOutageRule(matches, isEligible);
    if (rule === undefined) return outcomeForPublishOutage(error);
    return dependencyDown(rule.dependency, { retryAfterMs: rule.retryAfterMs, reason: error });
  }

  #findOutageRule(matches: RuleMatches, isEligible: ClassFilter): ResolvedOutageRule | undefined {
    const { outage } = this.#plan;
    if (outage.length === 0) return undefined;
    // Other wrappers stay opaque, because programs wrap errors on purpose.
    const unwrapped = INVERSIFY_ERROR in matches.error ? [causeOf(matches.error)] : [];
    const applies = (errorClass: ErrorClass): boolean =>
      isEligible(errorClass) && (matches.has(errorClass) || unwrapped.some((each) => hasErrorClass(each, errorClass)));
    return outage.find(({ errors }) => errors.some(applies));
  }

  /** Describes an invalid outcome. The text is appended to the handler's name. */
  #describeInvalidOutcome(value: unknown): string | undefined {
    if (!isOutcome(value)) return ` must return an outcome such as success(), got ${describeValue(value)}`;
    const problem =
      outcomeProblem(value) ?? describeMistakenDelay(value, this.#clock) ?? this.#describeInvalidOutageScope(value);
    return problem === undefined ? undefined : `: ${problem}`;
  }

  #describeInvalidOutageScope(outcome: Outcome): string | undefined {
    if (outcome.kind !== 'dependency-down' || outcome.scope === 'subscription' || this.#plan.ordering !== 'none') {
      return undefined;
    }
    // `idempotent` and `effects` return the result of `outcomeForPublishOutage` like a handler's own.
    if (findOutageCause(outcome.failure.error) !== undefined) return undefined;
    return 'dependencyDown() with "scope: key" requires the handler option "ordering"';
  }
}

function classFilterFor(error: Error): ClassFilter {
  return findOutageCause(error) === undefined ? anyClass : ordinaryClass;
}

/**
 * A rule for a built-in class also matches a bug in a plugin, and would hold that output forever. A rule for `TypeError`
 * still applies to a failed `fetch`.
 */
function isSpecificForOutput(errorClass: ErrorClass, error: Error): boolean {
  if (!isBuiltInErrorClass(errorClass)) return true;
  return errorClass !== Error && error instanceof ConnectionFailure;
}

/** Only this delivery waits. `StalledDeliveries` decides when the whole subscription pauses. */
function outcomeForPublishOutage(error: Error): Outcome | undefined {
  const outage = findOutageCause(error);
  return outage && dependencyDown(dependencyOf(outage), { scope: 'key', reason: error });
}

function outcomeForFailedRule(message: string, cause: Error): Outcome {
  return retry(new PulseworkError('POLICY_FAILED', message, { cause }));
}
