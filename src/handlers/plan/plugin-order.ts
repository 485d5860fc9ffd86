// Validates and orders plugins.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { Plugin } from '../../ports/plugin.js';

const HOOK_NAMES = [
  'onReceive',
  'aroundHandler',
  'aroundStep',
  'onCreate',
  'aroundPublish',
  'onStart',
  'onSettled',
  'onDeadLettered',
  'onWorkflowStatus',
  'onDrain',
  'onClose',
] as const satisfies readonly (keyof Plugin)[];

/** Sorts plugins by `after`, otherwise keeping their order. Reports duplicate, missing and circular names. */
export function orderPlugins(plugins: readonly Plugin[]): {
  readonly ordered: readonly Plugin[];
  readonly problems: readonly string[];
} {
  const byName = new Map<string, Plugin>();
  const problems: string[] = [];
  const shapes = plugins.flatMap(findPluginShapeProblems);
  if (shapes.length > 0) return { ordered: [], problems: shapes };
  for (const plugin of plugins) {
    if (byName.has(plugin.name)) {
      problems.push(`two plugins are named ${JSON.stringify(plugin.name)}; names must be unique`);
    }
    byName.set(plugin.name, plugin);
  }
  const ordered: Plugin[] = [];
  const visit = (plugin: Plugin, path: readonly string[]): void => {
    if (ordered.includes(plugin)) return;
    if (path.includes(plugin.name)) {
      problems.push(
        `plugins have a circular "after" dependency: ${[...path.slice(path.indexOf(plugin.name)), plugin.name].join(' after ')}`,
      );
      return;
    }
    for (const name of plugin.after ?? []) {
      const earlier = byName.get(name);
      if (earlier === undefined) {
        problems.push(
          `plugin ${JSON.stringify(plugin.name)} must run after ${JSON.stringify(name)}, which is not in "plugins"`,
        );
      } else visit(earlier, [...path, plugin.name]);
    }
    if (!ordered.includes(plugin)) ordered.push(plugin);
  };
  for (const plugin of plugins) visit(plugin, []);
  return { ordered, problems: [...new Set(problems)] };
}

/** Extra properties are allowed unless they look like a misspelt hook. */
function findPluginShapeProblems(plugin: unknown, at: number): readonly string[] {
  if (typeof plugin !== 'object' || plugin === null) {
    return [`"plugins" must contain plugin objects, item ${at} is ${describeValue(plugin)}`];
  }
  const { name, after, ...rest } = plugin as Partial<Plugin>;
  if (typeof name !== 'string' || name === '') return [`item ${at} of "plugins" needs a "name"`];
  const check = new OptionChecker(`plugin ${JSON.stringify(name)}`);
  const hookLike = Object.keys(rest).filter((key) => /^(on|around)[A-Z]/.test(key));
  check.unknownOptions(Object.fromEntries(hookLike.map((key) => [key, true])), HOOK_NAMES);
  for (const hook of HOOK_NAMES) check.function(hook, (plugin as Partial<Plugin>)[hook]);
  if (after !== undefined && !Array.isArray(after)) check.problem('"after" must be an array of plugin names');
  return check.problems;
}
