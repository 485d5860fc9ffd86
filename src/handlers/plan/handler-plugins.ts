// Validates and orders the plugins that are attached to single handlers.
import { describeValue } from '../../core/base/errors.js';
import type { Plugin } from '../../ports/plugin.js';
import type { HandlerPlan } from './handler-plan.js';
import { orderPlugins } from './plugin-order.js';

/**
 * Returns the plans with their plugins in order, and the runtime's plugins followed by the observer hooks of the
 * attached ones. A plugin that several handlers share starts and closes once.
 */
export function attachPlugins(
  given: readonly HandlerPlan[],
  shared: readonly Plugin[],
  problems: string[],
): { readonly plans: readonly HandlerPlan[]; readonly plugins: readonly Plugin[] } {
  const handlersOf = new Map<Plugin, Set<string>>();
  const plans = given.map((plan) => {
    const own = orderHandlerPlugins(plan.plugins ?? [], shared);
    problems.push(...own.problems.map((problem) => `handler ${JSON.stringify(plan.name)}: ${problem}`));
    for (const plugin of own.ordered) {
      handlersOf.set(plugin, (handlersOf.get(plugin) ?? new Set<string>()).add(plan.name));
    }
    return { ...plan, plugins: own.ordered };
  });
  return {
    plans,
    plugins: [...shared, ...[...handlersOf].map(([plugin, names]) => scopeObserverHooksToHandlers(plugin, names))],
  };
}

function orderHandlerPlugins(given: unknown, shared: readonly Plugin[]): ReturnType<typeof orderPlugins> {
  if (!Array.isArray(given)) {
    return { ordered: [], problems: [`"plugins" must be an array of plugins, got ${describeValue(given)}`] };
  }
  const own = (given as readonly Plugin[]).filter((plugin) => !shared.includes(plugin));
  // The runtime's plugins always wrap these, so `after` needs only their names.
  const outer = new Set(shared.map(({ name }) => name));
  for (const plugin of own as readonly (Plugin | undefined)[]) outer.delete(plugin?.name ?? '');
  const { ordered, problems } = orderPlugins([...own, ...[...outer].map((name): Plugin => ({ name }))]);
  const unsupported = ordered.flatMap((plugin) =>
    (['onCreate', 'aroundPublish', 'aroundStep', 'onWorkflowStatus'] as const)
      .filter((hook) => plugin[hook] !== undefined)
      .map(
        (hook) =>
          `plugin ${JSON.stringify(plugin.name)} has ${hook}, which applies to the whole runtime; pass it to Runtime.start`,
      ),
  );
  return { ordered: ordered.filter((plugin) => own.includes(plugin)), problems: [...problems, ...unsupported] };
}

function scopeObserverHooksToHandlers(plugin: Plugin, handlers: ReadonlySet<string>): Plugin {
  const observer: Plugin = {
    name: plugin.name,
    onStart: (runtime) => plugin.onStart?.(runtime),
    onDrain: () => plugin.onDrain?.(),
    onClose: (signal) => plugin.onClose?.(signal),
  };
  for (const hook of ['onSettled', 'onDeadLettered'] as const) {
    if (plugin[hook] !== undefined) {
      observer[hook] = (report) => (handlers.has(report.handler) ? plugin[hook]?.(report) : undefined);
    }
  }
  return observer;
}
