// Assembles an application from its config. The worker command, the test kit and the NestJS module all start it here.
import { ConfigurationError } from '../../core/base/errors.js';
import { throwIfObservable, warnIfObservable } from '../../core/handler/discarded-observable.js';
import { DEFAULT_NAMESPACE } from '../../core/message/topic-name.js';
import type { Transport } from '../../ports/transport.js';
import { startFailedError } from '../../handlers/base/lifecycle.js';
import { RuntimeRef } from '../../handlers/runtime-ref.js';
import { Runtime, type ApplicationLifecycleHooks } from '../../handlers/runtime.js';
import { consoleLogger } from '../../system/console-logger.js';
import { systemEnvironment } from '../../system/environment.js';
import { safeLogger } from '../../reporting/safe-logger.js';
import { systemClock } from '../../system/system-clock.js';
import { OTHER_WORKFLOWS } from '../../workflow/base/workflows-options.js';
import { WorkflowsRef } from '../../workflow/workflows-ref.js';
import { Workflows } from '../../workflow/workflows.js';
import { defineConfig, runtimeOptionsOf, type PulseworkConfig } from './config.js';
import { bindRuntimeAndWorkflowsRefs } from './references.js';
import { resolveSelection } from './selection.js';

export interface RunningApplication {
  readonly runtime: Runtime;
  /** Undefined if the config has no workflows. */
  readonly workflows: Workflows | undefined;
}

/**
 * Starts a config inside your own program. Unlike `pulsework run`, it adds no health endpoint or signal handling. The
 * handlers receive no message until the workflows have started. The namespace is the config's; a different
 * `PULSEWORK_NAMESPACE` is logged as a warning.
 * @throws ConfigurationError if that variable names another namespace than the default, and the config has none.
 * @throws the errors of `Runtime.start` and `Workflows.start`.
 * @example
 * const { runtime } = await startApplication(config, wireFromEnv(config.connection));
 */
export function startApplication(config: PulseworkConfig, transport: Transport): Promise<RunningApplication>;
/** For the NestJS module. @internal */
export function startApplication(
  config: PulseworkConfig,
  transport: Transport,
  host: Host,
): Promise<RunningApplication>;
export async function startApplication(
  config: PulseworkConfig,
  transport: Transport,
  host?: Host,
): Promise<RunningApplication> {
  const { namespace = DEFAULT_NAMESPACE, logger } = defineConfig(config);
  const variable = systemEnvironment.getVariable('PULSEWORK_NAMESPACE');
  if (variable !== undefined && variable !== namespace) {
    // Every environment would share the topics and workflows of the default namespace.
    if (config.namespace === undefined) {
      throw new ConfigurationError([
        `PULSEWORK_NAMESPACE is "${variable}", but this application would run in "${namespace}"; set "namespace" in the config to the one that you mean`,
      ]);
    }
    safeLogger(logger ?? consoleLogger()).warn(
      'this application ignores PULSEWORK_NAMESPACE, which the pulsework command obeys; set "namespace" in the config from that variable',
      { namespace, ignoredNamespace: variable },
    );
  }
  return assembleApplication(config, transport, host);
}

/** The needs of the program that runs an application: the command, the NestJS module or the test kit. */
interface Host extends Pick<ApplicationLifecycleHooks, 'connectStore' | 'standsBy' | 'holdHandlers' | 'processLabel'> {
  readonly hasCrashed?: () => boolean;
}

/** `startApplication` for the command and the test kit, which decide the namespace themselves. */
export async function assembleApplication(
  config: PulseworkConfig,
  transport: Transport,
  { hasCrashed, ...hooks }: Host = {},
): Promise<RunningApplication> {
  const { resolve } = defineConfig(config);
  const selection = resolveSelection(config);
  // The explicit clock keeps the virtual time of another test from failing this startup.
  const references = {
    runtime: new RuntimeRef({ clock: systemClock }),
    workflows: new WorkflowsRef({ clock: systemClock }),
  };
  let workflows: Workflows | undefined;
  let stop: (() => Promise<void>) | undefined;
  let isClosed = false;
  const steps: ApplicationLifecycleHooks = {
    ...hooks,
    otherHandlers: selection?.otherConsumers,
    async beforeOpen() {
      await bindRuntimeAndWorkflowsRefs(config, {
        runtime: () => references.runtime.get(),
        workflows: () => references.workflows.get(),
        isClosed: () => isClosed || hasCrashed?.() === true,
        isFallback: false,
      });
      stop = await runStartHook(config);
    },
    async beforeHandlersStart(runtime) {
      references.runtime.set(runtime);
      if (config.workflows === undefined) return;
      const options = { ...config.workflows, [OTHER_WORKFLOWS]: selection?.others.workflows };
      workflows = await Workflows.start({ ...options, resolve: options.resolve ?? resolve, runtime });
      references.workflows.set(workflows);
    },
    async afterClose() {
      isClosed = true;
      await stop?.();
    },
  };
  return { runtime: await Runtime.startWithHooks(runtimeOptionsOf(config, transport), steps), workflows };
}

/** Runs `onStart`, and returns a function that runs `onStop`. @throws PulseworkError START_FAILED */
export async function runStartHook(config: PulseworkConfig): Promise<() => Promise<void>> {
  const logger = safeLogger(config.logger ?? consoleLogger());
  try {
    throwIfObservable(await config.onStart?.());
  } catch (error) {
    throw startFailedError('the "onStart" hook', error);
  }
  return async () => warnIfObservable(await config.onStop?.(), logger, 'onStop of the config');
}
