// Checks a plugin against the runtime's contract. Needs no external broker or test runner.
import { describeValue, toError } from '../../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import type { Plugin } from '../../../ports/plugin.js';
import { orderPlugins } from '../../../handlers/plan/plugin-order.js';
import { countResourcesAndListeners } from '../../../system/process-activity.js';
import { settlePromises } from '../../faults/fake-clock.js';
import { pluginCases, type PluginCase } from './plugin-cases.js';
import {
  OperationHungError,
  PluginTestEnvironment,
  standInsBefore,
  type PluginCheckOptions,
} from './plugin-test-environment.js';

/** A real leak shows on every run. Repeating filters out unrelated activity in the process. */
const LEAK_CHECK_RUN_COUNT = 3;

/**
 * Tests a plugin on an embedded broker in virtual time. Covers handlers that succeed, fail and throw, batches, failed
 * publishes, workflows, graceful shutdown and failed startup.
 * @param newPlugin Creates the plugin. Called once per runtime.
 * @returns One message per problem, or an empty array. The check stops at the first hang. Never throws or rejects.
 * @example
 * expect(await checkPlugin(() => new MyPlugin())).toEqual([]);
 */
export async function checkPlugin(
  newPlugin: () => Plugin,
  options: PluginCheckOptions = {},
): Promise<readonly string[]> {
  const made = createAndValidatePlugin(newPlugin, options);
  if ('problems' in made) return made.problems;
  const problems = new Set<string>();
  // Also run the instance created for validation, because it may have acquired resources.
  let plugin: Plugin | undefined = made.plugin;
  try {
    for (const pluginCase of pluginCases) {
      const ended = await runCase(pluginCase, plugin ?? newPlugin(), options, problems);
      if (!ended) return [...problems];
      plugin = undefined;
    }
    for (const left of await findLeakedResources(newPlugin, options)) problems.add(left);
  } catch (error) {
    problems.add(`the plugin factory failed when it was called again: ${toError(error).message}`);
  }
  return [...problems];
}

/** Returns false if the case hung. */
async function runCase(
  { title, run }: PluginCase,
  plugin: Plugin,
  options: PluginCheckOptions,
  problems: Set<string>,
): Promise<boolean> {
  const problem = (sentence: string): void => void problems.add(`${title}: ${sentence}`);
  const world = new PluginTestEnvironment(plugin, options, problem);
  let ended = true;
  for (const step of [() => run(world), () => world.closeAndCheckLeaks()]) {
    try {
      await step();
    } catch (error) {
      ended &&= !(error instanceof OperationHungError);
      problem(toError(error).message);
    }
  }
  return ended;
}

const PLUGIN_CHECK_OPTIONS = {
  replaces: option.boolean(),
  holdsBack: option.boolean(),
} satisfies OptionTable<PluginCheckOptions>;

/** Validates the plugin without running it. */
function createAndValidatePlugin(
  newPlugin: () => Plugin,
  options: PluginCheckOptions,
): { readonly plugin: Plugin } | { readonly problems: readonly string[] } {
  const check = new OptionChecker('checkPlugin');
  if (check.object('options', options)) checkOptions(PLUGIN_CHECK_OPTIONS, options, check);
  if (typeof (newPlugin as unknown) !== 'function') {
    check.problem(`expected a plugin factory such as () => new MyPlugin(), got ${describeValue(newPlugin)}`);
  }
  if (check.problems.length > 0) return { problems: check.problems };
  try {
    const plugin = newPlugin();
    if (typeof (plugin as unknown) !== 'object' || (plugin as unknown) === null) {
      return { problems: [`the factory must return a plugin, got ${describeValue(plugin)}`] };
    }
    const { problems } = orderPlugins([...standInsBefore(plugin), plugin]);
    return problems.length > 0 ? { problems } : { plugin };
  } catch (error) {
    return { problems: [`the plugin factory threw: ${toError(error).message}`] };
  }
}

/** Lists the sockets, timers and process listeners that leak each time a runtime uses the plugin. */
async function findLeakedResources(newPlugin: () => Plugin, options: PluginCheckOptions): Promise<readonly string[]> {
  const before = countResourcesAndListeners();
  for (let round = 0; round < LEAK_CHECK_RUN_COUNT; round += 1) {
    const world = new PluginTestEnvironment(newPlugin(), options, () => undefined);
    // The cases have already reported this error.
    await world.startRuntime().catch(() => undefined);
    await world.closeAndCheckLeaks().catch(() => undefined);
  }
  // Closed resources disappear after a few event loop turns.
  for (let turn = 0; turn < 10; turn += 1) await settlePromises();
  return [...countResourcesAndListeners()]
    .filter(([kind, count]) => count - (before.get(kind) ?? 0) >= LEAK_CHECK_RUN_COUNT)
    .map(([kind]) => `after onClose, the plugin leaks a resource on every run: ${kind}`);
}
