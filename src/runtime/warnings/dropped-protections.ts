// Finds the protections that a class or a base class declares, but that a handler lacks because options are replaced.
import { isErrorClass } from '../../core/base/errors.js';
import type { HandlerOptions } from '../../core/handler/handler-definition.js';
import type { ErrorClass } from '../../core/outcome/caused-by.js';
import { coversClass, isEquivalentClass } from '../../core/outcome/class-coverage.js';
import type { Plugin } from '../../ports/plugin.js';
import { declaredOptionsOf, type DeclaredOptions } from './declared-options.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { rulesInOrder, type OrderedRule } from '../plan/rule-order.js';

const LIST_OPTIONS = ['redact', 'outage', 'onError', 'plugins'] as const;
const SINGLE_OPTIONS = ['idempotent', 'effects', 'timeoutMs'] as const;

type ListOption = (typeof LIST_OPTIONS)[number];
type SingleOption = (typeof SINGLE_OPTIONS)[number];

/** Flags that do not change which texts a pattern hides. */
const NEUTRAL_FLAGS = /[dg]/g;

/**
 * Describes each lost protection, for example `outage (DatabaseDown) from @Handler of Billing`.
 * @param sharedPlugins the runtime's plugins.
 */
export function findDroppedProtections(plan: HandlerPlan, sharedPlugins: readonly Plugin[]): readonly string[] {
  const { definition } = plan;
  const dropped = (definition.routes ?? [definition]).flatMap(({ declaredBy }) => {
    const declared = declaredBy === undefined ? [] : declaredOptionsOf(declaredBy, definition.source);
    return [
      ...LIST_OPTIONS.flatMap((option) => describeDroppedItems(option, declared, plan, sharedPlugins)),
      ...SINGLE_OPTIONS.flatMap((option) => describeDroppedOption(option, declared, plan)),
    ];
  });
  return [...new Set(dropped)];
}

function describeDroppedItems(
  option: ListOption,
  declared: readonly DeclaredOptions[],
  plan: HandlerPlan,
  sharedPlugins: readonly Plugin[],
): readonly string[] {
  const dropped: string[] = [];
  const reported = new Set<string>();
  for (const { place, options } of declared) {
    const list = options[option];
    // An empty list drops the farther declarations on purpose.
    if (Array.isArray(list) && list.length === 0) break;
    const missing = missingItems(option, options, plan, sharedPlugins).filter((item) => !reported.has(item));
    for (const item of missing) reported.add(item);
    if (missing.length > 0) dropped.push(`${option} (${missing.join(', ')}) from ${place}`);
  }
  return dropped;
}

/** The nearest declaration decides, so an explicit `undefined` drops the option on purpose. */
function describeDroppedOption(
  option: SingleOption,
  declared: readonly DeclaredOptions[],
  plan: HandlerPlan,
): readonly string[] {
  // A handler can have only one of the two guards.
  const alternatives: readonly SingleOption[] = option === 'timeoutMs' ? [option] : ['idempotent', 'effects'];
  if (alternatives.some((each) => plan[each] !== undefined)) return [];
  const nearest = declared.find(({ options }) => alternatives.some((each) => each in options));
  return nearest?.options[option] === undefined ? [] : [`${option} from ${nearest.place}`];
}

function missingItems(
  option: ListOption,
  declared: HandlerOptions,
  plan: HandlerPlan,
  sharedPlugins: readonly Plugin[],
): readonly string[] {
  switch (option) {
    case 'redact':
      return missingRedaction(declared.redact, plan.redact);
    case 'outage':
      return itemsOf(declared.outage).flatMap(({ dependency, errors }) => {
        if (itemsOf(errors).length > 0) return missingClasses(itemsOf(errors), 'outage', plan);
        return plan.outage.some((kept) => kept.dependency === dependency) ? [] : [dependency];
      });
    case 'onError': {
      const classes = itemsOf(declared.onError).map(({ errorClass }) => errorClass);
      return missingClasses(classes, 'onError', plan);
    }
    case 'plugins': {
      const kept = [...sharedPlugins, ...itemsOf(plan.plugins)].map(({ name }) => name);
      const names = itemsOf(declared.plugins).map(({ name }) => name);
      return names.filter((name) => !kept.includes(name));
    }
  }
}

/** A pattern can be the secret itself, so it is only counted. A function may hide anything, so it counts as enough. */
function missingRedaction(declared: HandlerOptions['redact'], kept: HandlerOptions['redact']): readonly string[] {
  if (typeof kept === 'function') return [];
  if (typeof declared === 'function') return ['a function'];
  const isKept = (pattern: RegExp): boolean => (kept ?? []).some((each) => coversPattern(each, pattern));
  return itemsOf(declared).flatMap((pattern, at) =>
    pattern instanceof RegExp && isKept(pattern) ? [] : [`pattern ${at + 1}`],
  );
}

function coversPattern(kept: RegExp, declared: RegExp): boolean {
  const flags = declared.flags.replace(NEUTRAL_FLAGS, '').split('');
  return kept.source === declared.source && flags.every((flag) => kept.flags.includes(flag));
}

/** A class is kept by a broader rule in the same option, or by a rule for the same class in any option. */
function missingClasses(
  classes: readonly ErrorClass[],
  source: OrderedRule['source'],
  plan: HandlerPlan,
): readonly string[] {
  const rules = rulesInOrder(plan);
  const isKept = (declared: ErrorClass): boolean =>
    rules.some((rule) =>
      rule.source === source ? coversClass(rule.errorClass, declared) : isEquivalentClass(rule.errorClass, declared),
    );
  return classes.filter((each) => isErrorClass(each) && !isKept(each)).map(({ name }) => name);
}

/** Options that do not apply were never validated. */
function itemsOf<T>(list: readonly T[] | undefined): readonly T[] {
  return Array.isArray(list) ? (list as readonly T[]).filter(Boolean) : [];
}
