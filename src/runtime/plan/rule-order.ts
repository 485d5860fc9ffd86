// Lists a handler's error rules in the order in which they are tried, and finds those that an earlier rule hides.
import type { ErrorClass } from '../../core/outcome/caused-by.js';
import { coversClass } from '../../core/outcome/class-coverage.js';
import type { HandlerPlan } from './handler-plan.js';

export type PlannedRules = Pick<HandlerPlan, 'onError' | 'outage' | 'sharedErrorRules'>;

/** One error class of a rule. An `outage` rule with several classes has an entry for each. */
export interface OrderedRule {
  /** The handler's option, or the config's `onError`. */
  readonly source: 'onError' | 'outage' | 'config';
  readonly errorClass: ErrorClass;
  /** Set for an `outage` rule. */
  readonly dependency?: string;
}

export function rulesInOrder({ onError, outage, sharedErrorRules }: PlannedRules): readonly OrderedRule[] {
  return [
    ...onError.map(({ errorClass }): OrderedRule => ({ source: 'onError', errorClass })),
    ...outage.flatMap(({ dependency, errors }) =>
      errors.map((errorClass): OrderedRule => ({ source: 'outage', errorClass, dependency })),
    ),
    ...sharedErrorRules.map(({ errorClass }): OrderedRule => ({ source: 'config', errorClass })),
  ];
}

/** The first earlier rule that matches every error of `rule`. @param rule an item of `rules`. */
export function findHidingRule(rule: OrderedRule, rules: readonly OrderedRule[]): OrderedRule | undefined {
  const earlier = rules.slice(0, rules.indexOf(rule));
  return earlier.find(({ errorClass }) => coversClass(errorClass, rule.errorClass));
}
