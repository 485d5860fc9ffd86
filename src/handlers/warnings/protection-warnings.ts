// Warns at start about each error rule or timeout that is declared for a handler, but can never apply to it.
import { isEquivalentClass } from '../../core/outcome/class-coverage.js';
import type { Logger } from '../../ports/logger.js';
import { findDroppedRules } from '../plan/dropped-protections.js';
import { findHidingRule, rulesInOrder, type OrderedRule } from '../plan/rule-order.js';
import type { StartPlan } from '../plan/start-checks.js';

const DROPPED_WARNING =
  'options declared for a handler do not apply, because they are replaced and not merged; repeat them in its @Subscribe or @Handler';
const HIDDEN_WARNING =
  'an error rule never applies, because an earlier rule matches all of its errors; narrow the earlier rule, or put an onError rule for the hidden class before it';

const SOURCE_NAMES = { onError: 'onError', outage: 'outage', config: "the config's onError" } as const;

export function warnAboutLostProtections({ plans, options }: StartPlan, logger: Logger): void {
  const ofConfig = describeHiddenRules(rulesInOrder({ onError: [], outage: [], sharedErrorRules: options.onError }));
  if (ofConfig.length > 0) logger.warn(HIDDEN_WARNING, { hidden: ofConfig });
  for (const plan of plans) {
    const dropped = findDroppedRules(plan);
    if (dropped.length > 0) logger.warn(DROPPED_WARNING, { handler: plan.name, dropped });
    const hidden = describeHiddenRules(rulesInOrder(plan)).filter((text) => !ofConfig.includes(text));
    if (hidden.length > 0) logger.warn(HIDDEN_WARNING, { handler: plan.name, hidden });
  }
}

function describeHiddenRules(rules: readonly OrderedRule[]): readonly string[] {
  return rules.flatMap((rule) => {
    const hiding = findHidingRule(rule, rules);
    if (hiding === undefined || isHarmless(rule, hiding)) return [];
    return [`${describeRule(rule)}, hidden by ${describeRule(hiding)}`];
  });
}

/** A rule for the same class is a deliberate override. Of two outage rules, either one pauses the handler. */
function isHarmless(hidden: OrderedRule, hiding: OrderedRule): boolean {
  if (hidden.source === 'outage' && hiding.source === 'outage') return true;
  return isEquivalentClass(hidden.errorClass, hiding.errorClass);
}

function describeRule({ errorClass, source }: OrderedRule): string {
  return `${errorClass.name} in ${SOURCE_NAMES[source]}`;
}
