// Finds the protections that a class or a base class declares, but that a handler lacks because options are replaced.
import { isErrorClass } from '../../core/base/errors.js';
import type { HandlerOptions } from '../../core/handler/handler-definition.js';
import type { ErrorClass } from '../../core/outcome/caused-by.js';
import { coversClass, isEquivalentClass } from '../../core/outcome/class-coverage.js';
import type { Plugin } from '../../ports/plugin.js';
import { declaredOptionsOf, type DeclaredOptions } from './declared-options.js';
import type { HandlerPlan } from './handler-plan.js';
import { rulesInOrder, type OrderedRule } from './rule-order.js';

type ListOption = 'outage' | 'onError' | 'plugins';
type SingleOption = 'idempotent' | 'effects' | 'timeoutMs';

/**
 * Without its guard or a plugin, a handler would repeat work or bypass a check, and nothing would fail.
 * @param sharedPlugins the runtime's plugins.
 */
export function droppedProtectionProblems(plan: HandlerPlan, sharedPlugins: readonly Plugin[]): readonly string[] {
  const problem = (dropped: string, option: string): string =>
    `handler ${JSON.stringify(plan.name)}: it would lose ${dropped}, because options are not inherited; repeat the option in its @Subscribe or @Handler, or set ${option} there to drop it`;
  return describeForEachRoute(plan, (declared) => [
    ...describeDroppedOption('idempotent', declared, plan).map((each) => problem(each, '"idempotent: undefined"')),
    ...describeDroppedOption('effects', declared, plan).map((each) => problem(each, '"effects: undefined"')),
    ...describeDroppedItems('plugins', declared, (options) => missingPlugins(options, plan, sharedPlugins)).map(
      (each) => problem(each, '"plugins: []"'),
    ),
  ]);
}

/** Describes each lost error rule and timeout, for example `outage (DatabaseDown) from @Handler of Billing`. */
export function findDroppedRules(plan: HandlerPlan): readonly string[] {
  return describeForEachRoute(plan, (declared) => [
    ...describeDroppedItems('outage', declared, (options) => missingOutages(options, plan)),
    ...describeDroppedItems('onError', declared, (options) => missingErrorRules(options, plan)),
    ...describeDroppedOption('timeoutMs', declared, plan),
  ]);
}

function describeForEachRoute(
  { definition }: HandlerPlan,
  describe: (declared: readonly DeclaredOptions[]) => readonly string[],
): readonly string[] {
  const texts = (definition.routes ?? [definition]).flatMap(({ declaredBy }) =>
    declaredBy === undefined ? [] : describe(declaredOptionsOf(declaredBy, definition.source)),
  );
  return [...new Set(texts)];
}

function describeDroppedItems(
  option: ListOption,
  declared: readonly DeclaredOptions[],
  missingItems: (options: HandlerOptions) => readonly string[],
): readonly string[] {
  const dropped: string[] = [];
  const reported = new Set<string>();
  for (const { place, options } of declared) {
    const list = options[option];
    // An empty list drops the farther declarations on purpose.
    if (Array.isArray(list) && list.length === 0) break;
    const missing = missingItems(options).filter((item) => !reported.has(item));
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

function missingOutages(declared: HandlerOptions, plan: HandlerPlan): readonly string[] {
  return itemsOf(declared.outage).flatMap(({ dependency, errors }) => {
    if (itemsOf(errors).length > 0) return missingClasses(itemsOf(errors), 'outage', plan);
    return plan.outage.some((kept) => kept.dependency === dependency) ? [] : [dependency];
  });
}

function missingErrorRules(declared: HandlerOptions, plan: HandlerPlan): readonly string[] {
  const classes = itemsOf(declared.onError).map(({ errorClass }) => errorClass);
  return missingClasses(classes, 'onError', plan);
}

function missingPlugins(declared: HandlerOptions, plan: HandlerPlan, shared: readonly Plugin[]): readonly string[] {
  const kept = [...shared, ...itemsOf(plan.plugins)].map(({ name }) => name);
  const names = itemsOf(declared.plugins).map(({ name }) => name);
  return names.filter((name) => !kept.includes(name));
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
