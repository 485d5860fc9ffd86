// Lets a redrive use parts of an application that is already running, without starting or closing them.
import type { Logger } from '../../../../ports/logger.js';
import { isLifecycleLog } from '../../../../handlers/base/lifecycle-logs.js';
import type { StartPlan } from '../../../../handlers/plan/start-checks.js';
import { RUNS_ELSEWHERE } from '../local-handlers.js';
import type { DeadLettersOptions } from '../types.js';
import type { Plugin } from '../../../../ports/plugin.js';

const NO_LIFECYCLE_HOOKS = { onStart: undefined, onDrain: undefined, onClose: undefined };

/** The handlers keep the worker's class instances, workflow engine, plugins and telemetry. */
export function optionsFromRunningWorker({ options, plans, otherPlans }: StartPlan): DeadLettersOptions {
  const {
    environment,
    plugins,
    telemetry,
    logger,
    unredactedLogger: _logger,
    redactRules: _rules,
    ...others
  } = options;
  return {
    ...others,
    random: environment.random,
    logger: withoutLifecycleLogs(logger),
    plugins: plugins.map((plugin) => withOverriddenMembers(plugin, NO_LIFECYCLE_HOOKS)),
    // Telemetry must have at least one hook.
    telemetry: telemetry && withOverriddenMembers(telemetry, { ...NO_LIFECYCLE_HOOKS, onStart: () => undefined }),
    handlers: [...plans, ...otherPlans].map(({ definition, plugins: own }, at) => ({
      ...definition,
      [RUNS_ELSEWHERE]: at >= plans.length,
      options: {
        ...definition.options,
        plugins: own?.map((plugin) => withOverriddenMembers(plugin, NO_LIFECYCLE_HOOKS)),
      },
    })),
  };
}

/** Keeps a redrive from closing a workflow store that the caller also uses. */
export function keepWorkflowStoreOpen(options: DeadLettersOptions): DeadLettersOptions {
  const { workflows } = options;
  return {
    ...options,
    workflows: workflows && {
      ...workflows,
      store: withOverriddenMembers(workflows.store, { close: async () => undefined }),
    },
  };
}

/** Lets overlapping operations use one plugin. The first starts it, and the last closes it. */
export function withSharedLifecycle(plugin: Plugin): Plugin {
  let users = 0;
  let latestChange: Promise<unknown> = Promise.resolve();
  const change = (hook: () => unknown): Promise<unknown> => (latestChange = latestChange.then(hook, hook));
  const lifecycle: Partial<Plugin> = {
    async onStart(...args) {
      users += 1;
      try {
        if (users === 1) await change(() => plugin.onStart?.(...args));
        else await latestChange;
      } catch (error) {
        users -= 1;
        throw error;
      }
    },
    onDrain: (...args) => (users === 1 ? plugin.onDrain?.(...args) : undefined),
    async onClose(...args) {
      users -= 1;
      if (users === 0) await change(() => plugin.onClose?.(...args));
    },
  };
  return plugin.onStart === undefined ? plugin : withOverriddenMembers(plugin, lifecycle);
}

/** A "runtime closed" line would suggest that the worker has stopped. */
function withoutLifecycleLogs(logger: Logger): Logger {
  const info: Logger['info'] = (message, fields) => {
    if (!isLifecycleLog(message)) logger.info(message, fields);
  };
  return withOverriddenMembers(logger, { info });
}

/** The other methods stay bound to `original`, which may be frozen or have private fields. */
function withOverriddenMembers<T extends object>(original: T, members: object): T {
  return new Proxy({ ...members } as T, {
    has: (own, name) => name in own || name in original,
    get: (own, name) => {
      const value: unknown = Reflect.get(Object.hasOwn(own, name) ? own : original, name);
      return typeof value === 'function' ? (value.bind(original) as unknown) : value;
    },
  });
}
