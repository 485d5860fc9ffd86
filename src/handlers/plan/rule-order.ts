// Lists a handler's error rules in the order in which they are tried, and finds those that an earlier rule hides.
import type { ErrorClass } from '../../core/outcome/caused-by.js';
import { coversClass } from '../../core/outcome/class-coverage.js';
import type { ErrorRule } from '../../core/outcome/outcome.js';
import type { HandlerPlan, ResolvedOutageRule } from './handler-plan.js';

export type PlannedRules = Pick<HandlerPlan, 'onError' | 'outage' | 'sharedErrorRules'>;

/** The rules of one option: the handler's `onError` or `outage`, or the config's `onError`. */
export type RuleList =
  | { readonly source: 'onError' | 'config'; readonly rules: readonly ErrorRule[] }
  | { readonly source: 'outage'; readonly rules: readonly ResolvedOutageRule[] };

/** One error class of a rule. An `outage` rule with several classes has an entry for each. */
export interface OrderedRule {
  readonly source: RuleList['source'];
  readonly errorClass: ErrorClass;
  /** Set for an `outage` rule. */
  readonly dependency?: string;
}

/** The order in which a handler's rules are tried. */
export function ruleListsInOrder({ onError, outage, sharedErrorRules }: PlannedRules): readonly RuleList[] {
  return [
    { source: 'onError', rules: onError },
    { source: 'outage', rules: outage },
    { source: 'config', rules: sharedErrorRules },
  ];
}

export function rulesInOrder(plan: PlannedRules): readonly OrderedRule[] {
  return ruleListsInOrder(plan).flatMap(({ source, rules }): OrderedRule[] => {
    if (source !== 'outage') return rules.map(({ errorClass }) => ({ source, errorClass }));
    return rules.flatMap(({ dependency, errors }) => errors.map((errorClass) => ({ source, errorClass, dependency })));
  });
}

/** The first earlier rule that matches every error of `rule`. @param rule an item of `rules`. */
export function findHidingRule(rule: OrderedRule, rules: readonly OrderedRule[]): OrderedRule | undefined {
  const earlier = rules.slice(0, rules.indexOf(rule));
  return earlier.find(({ errorClass }) => coversClass(errorClass, rule.errorClass));
}
