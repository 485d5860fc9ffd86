// Describes a handler's error rules, in the order in which they are tried.
import { findHidingRule, rulesInOrder, type PlannedRules } from '../plan/rule-order.js';
import type { HandlerExplanation } from './explanation-types.js';

type RuleExplanation = NonNullable<HandlerExplanation['rules']>[number];

export function explainRules(plan: PlannedRules): readonly RuleExplanation[] {
  const rules = rulesInOrder(plan);
  return rules.map((rule) => {
    const hiding = findHidingRule(rule, rules);
    return {
      source: rule.source,
      error: rule.errorClass.name,
      ...(rule.dependency !== undefined && { dependency: rule.dependency }),
      ...(hiding !== undefined && { hiddenBy: hiding.errorClass.name }),
    };
  });
}

export function formatErrorRuleLines({
  rules = [],
  outageRules,
}: Pick<HandlerExplanation, 'rules' | 'outageRules'>): readonly string[] {
  if (rules.length + outageRules.length === 0) return ['every error is retried'];
  const followed = outageRules.filter(({ errors }) => errors.length === 0);
  return [
    ...formatRuleGroups(rules.filter(({ source }) => source !== 'config')),
    ...followed.map(({ dependency }) => `this handler pauses while another handler reports that ${dependency} is down`),
    ...formatRuleGroups(rules.filter(({ source }) => source === 'config')),
    'every other error is retried',
  ];
}

/** Consecutive rules with the same introduction share a line. */
function formatRuleGroups(rules: readonly RuleExplanation[]): readonly string[] {
  const groups: { readonly introduction: string; readonly errors: string[] }[] = [];
  for (const rule of rules) {
    const introduction = introductionOf(rule);
    const error = rule.hiddenBy === undefined ? rule.error : `${rule.error} (hidden by ${rule.hiddenBy})`;
    const last = groups.at(-1);
    if (last?.introduction === introduction) last.errors.push(error);
    else groups.push({ introduction, errors: [error] });
  }
  return groups.map(({ introduction, errors }) => `${introduction} ${errors.join(', ')}`);
}

function introductionOf({ source, dependency = '' }: RuleExplanation): string {
  switch (source) {
    case 'onError':
      return 'onError has rules for';
    case 'outage':
      return `${dependency} is down:`;
    case 'config':
      return "the config's onError has rules for";
  }
}
