// Warns about a failure that a rule was probably meant for. The outcome never changes, because a program may wrap an
// error, or let a timeout count as an attempt, on purpose.
import { hasErrorClass } from '../../core/base/error-class.js';
import { tryRead } from '../../core/base/try-read.js';
import { errorAndCauses, listedCausesOf } from '../../core/outcome/caused-by.js';
import type { ErrorRule } from '../../core/outcome/outcome.js';
import { ServiceOutage } from '../../core/outcome/service-outage.js';
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { rulesInOrder, type OrderedRule, type PlannedRules } from '../plan/rule-order.js';
import type { RuleMatches } from './rule-matches.js';

const WARNINGS = {
  wrapped:
    'an error rule did not apply, because its class matches only a cause of the thrown error; to match causes too, wrap the class in causedBy()',
  connection:
    'a connection failed, but no outage rule matches that error, so messages use up their attempts; if every message needs that connection, add ServiceOutage to the rule',
  shadowed:
    'an outage rule did not apply, because an onError rule matches that error first; if the error means an outage, put an onError rule that returns dependencyDown() for it before that rule',
  timedOut:
    'an onError rule did not apply, because the run had timed out; if the error means an outage, list it in the handler\'s "outage" option instead',
  orderedOutput:
    'an onError rule did not apply to an output, because the handler keeps its outputs in order; if the error means an outage, list it in the handler\'s "outage" option',
} as const;

interface Miss {
  readonly kind: keyof typeof WARNINGS;
  readonly rule?: OrderedRule | undefined;
  /** The rule that applied instead. */
  readonly hiddenBy?: OrderedRule;
}

export class MissedRules {
  readonly #handler: string;
  /** Leaves out a rule for `Error`, which matches everything and so shows no intent. */
  readonly #rules: readonly OrderedRule[];
  readonly #logger: Logger;
  /** Has at most one entry for each kind and rule. */
  readonly #reported = new Set<string>();

  constructor(plan: PlannedRules & Pick<HandlerPlan, 'name'>, logger: Logger) {
    this.#handler = plan.name;
    this.#rules = rulesInOrder(plan).filter(({ errorClass }) => errorClass !== Error);
    this.#logger = logger;
  }

  /** Call for each thrown error that was not taken for an outage. */
  check(matches: RuleMatches, hasTimedOut: boolean): void {
    if (this.#rules.length === 0) return;
    // A class can have its own `instanceof`, which may throw.
    const miss = tryRead(() => findMiss(this.#rules, matches, hasTimedOut));
    if (miss !== undefined) this.#warnOnce(miss, matches.error);
  }

  /** Call when an `onError` rule would hold the output of a handler with `ordering` or a single slot. */
  reportOrderedOutput({ errorClass }: ErrorRule, error: Error): void {
    const rule = this.#rules.find((each) => each.errorClass === errorClass);
    this.#warnOnce({ kind: 'orderedOutput', rule }, error);
  }

  #warnOnce({ kind, rule, hiddenBy }: Miss, error: Error): void {
    const key = `${kind} ${rule === undefined ? '' : this.#rules.indexOf(rule)}`;
    if (this.#reported.has(key)) return;
    this.#reported.add(key);
    this.#logger.warn(WARNINGS[kind], {
      handler: this.#handler,
      ...(rule && { rule: rule.errorClass.name }),
      ...(hiddenBy && { hiddenBy: hiddenBy.errorClass.name }),
      error,
    });
  }
}

function findMiss(rules: readonly OrderedRule[], matches: RuleMatches, hasTimedOut: boolean): Miss | undefined {
  // This is not always the rule that applied, which can be one for `Error`.
  const matched = rules.find(({ errorClass }) => matches.has(errorClass));
  if (matched !== undefined) {
    const shadowed = findShadowedOutageRule(rules, matched, matches);
    if (shadowed !== undefined) return { kind: 'shadowed', rule: shadowed, hiddenBy: matched };
    return hasTimedOut && matched.source !== 'outage' ? { kind: 'timedOut', rule: matched } : undefined;
  }
  const { error } = matches;
  const causes = errorAndCauses(error).filter((each) => each !== error);
  const ofCause = rules.find(({ errorClass }) => causes.some((each) => hasErrorClass(each, errorClass)));
  if (ofCause !== undefined) return { kind: 'wrapped', rule: ofCause };
  const hasOutageRule = rules.some(({ source }) => source === 'outage');
  return hasOutageRule && error instanceof ServiceOutage ? { kind: 'connection' } : undefined;
}

/**
 * A rule for a client's class, such as `AxiosError`, also takes its failed connections, which the check at start cannot
 * see. An `onError` rule that looks at causes itself is a deliberate exception.
 */
function findShadowedOutageRule(
  rules: readonly OrderedRule[],
  matched: OrderedRule,
  matches: RuleMatches,
): OrderedRule | undefined {
  const looksAtCauses = ({ errorClass }: OrderedRule): boolean => listedCausesOf(errorClass) !== undefined;
  if (matched.source !== 'onError' || looksAtCauses(matched)) return undefined;
  return rules.find((rule) => rule.source === 'outage' && looksAtCauses(rule) && matches.has(rule.errorClass));
}
