// The application description that the `pulsework` command and the operations API read.
import { OptionChecker } from '../../core/base/options.js';
import { anotherCopyHint } from '../../core/base/package-copies.js';
import { DEFAULT_NAMESPACE, namespaceProblem } from '../../core/message/topic-name.js';
import type { HealthEndpointOptions } from '../../plugins/health-endpoint.js';
import { LateReference } from '../../handlers/base/late-reference.js';
import { createTopicNameResolver } from '../../handlers/plan/handler-plan.js';
import { RUNTIME_OPTION_NAMES, type RuntimeOptions } from '../../handlers/plan/runtime-options.js';
import type { RuntimeRef } from '../../handlers/runtime-ref.js';
import type { WireOptions } from '../../pulsar/client/network/wire-options.js';
import type { WorkflowsOptions } from '../../workflow/base/workflows-options.js';
import type { WorkflowsRef } from '../../workflow/workflows-ref.js';

/** The options of `Runtime.start` without the transport, plus the other parts of a worker. */
export interface PulseworkConfig extends Omit<RuntimeOptions, 'transport' | 'handlers'> {
  /** Decorated classes and results of `defineHandler`. @default none */
  readonly handlers?: RuntimeOptions['handlers'] | undefined;
  /** The options of `Workflows.start` without the runtime. @default no workflows */
  readonly workflows?: Omit<WorkflowsOptions, 'runtime'> | undefined;
  /**
   * The handlers, handler classes and workflows that this process runs, by name. An empty array runs none. The process
   * can still publish and control every workflow.
   * @default all of them
   */
  readonly only?: readonly string[] | undefined;
  /** Client options that take precedence over the `PULSAR_*` variables. The address comes from `PULSAR_URL`. */
  readonly connection?: Omit<WireOptions, 'serviceUrl'> | undefined;
  /** Options of the health endpoint of `pulsework run`, or false for none. @default 127.0.0.1:8081 */
  readonly health?: Partial<HealthEndpointOptions> | false | undefined;
  /** The references to set at startup, besides those that Inversify or NestJS inject. @default none */
  readonly references?: readonly (RuntimeRef | WorkflowsRef)[] | undefined;
  /** Runs before anything is opened or resolved, for example to register the OpenTelemetry SDK. @default none */
  readonly onStart?: (() => unknown) | undefined;
  /** Runs after everything is closed, for example to close pools. Also runs if startup fails after `onStart`. @default none */
  readonly onStop?: (() => unknown) | undefined;
}

const CONFIG_ONLY_OPTION_NAMES = ['workflows', 'only', 'connection', 'health', 'references', 'onStart', 'onStop'];
export const CONFIG_OPTION_NAMES: readonly string[] = [
  ...RUNTIME_OPTION_NAMES.filter((name) => name !== 'transport'),
  ...CONFIG_ONLY_OPTION_NAMES,
];

/** An enumerable key, so that `{ ...config }` still tells the config's own parts from their overrides. */
const DECLARED_STORES_KEY: unique symbol = Symbol.for('pulsework.declared-config');
type DeclaredStoreOptions = Pick<PulseworkConfig, 'handlers' | 'outbox' | 'attemptStore'>;

/** The parts that have stores, as the config declared them. Undefined for plain options of `Runtime.start`. */
export function declaredStoreOptions(options: PulseworkConfig): DeclaredStoreOptions | undefined {
  const declared = (options as { readonly [DECLARED_STORES_KEY]?: DeclaredStoreOptions })[DECLARED_STORES_KEY];
  return declared ?? (CONFIG_ONLY_OPTION_NAMES.some((name) => name in options) ? options : undefined);
}

/**
 * Types the default export of `pulsework.config.ts`.
 * @throws ConfigurationError if an option is unknown or has the wrong shape. Startup validates the rest.
 * @example
 * export default defineConfig({ handlers: [chargeOrder] });
 */
export function defineConfig(config: PulseworkConfig): PulseworkConfig {
  const check = new OptionChecker('config');
  check.object('config', config, 'defineConfig({ handlers })');
  check.throwIfAny();
  check.unknownOptions(config, [...CONFIG_OPTION_NAMES, 'transport'], '', CONFIG_OPTION_NAMES);
  if ('transport' in config) check.problem('remove "transport"; set PULSAR_URL and put client options in "connection"');
  const { handlers = [], workflows, connection = {}, health = false, namespace = DEFAULT_NAMESPACE } = config;
  if (!Array.isArray(handlers)) check.problem('"handlers" must be an array');
  if (workflows !== undefined && check.object('workflows', workflows, '{ store, definitions }')) {
    check.required(workflows, { store: 'a workflow store', definitions: 'an array of workflows' }, 'workflows.');
  }
  if (check.object('connection', connection) && 'serviceUrl' in connection) {
    check.problem('remove "connection.serviceUrl"; set PULSAR_URL or pass --url');
  }
  if (health !== false) check.object('health', health, '{ port: 9000 }');
  checkOnlyOption(config.only, check);
  checkReferencesOption(config.references, check);
  for (const name of ['topics', 'onStart', 'onStop'] as const) check.function(name, config[name]);
  const problem = namespaceProblem(namespace);
  if (problem !== undefined) check.problem(problem);
  check.throwIfAny();
  Reflect.set(config, DECLARED_STORES_KEY, { handlers, outbox: config.outbox, attemptStore: config.attemptStore });
  return config;
}

function checkReferencesOption(references: unknown, check: OptionChecker): void {
  if (references === undefined) return;
  const rule = '"references" must be an array of RuntimeRef and WorkflowsRef objects';
  if (!Array.isArray(references)) return check.problem(rule);
  const wrong = references.filter((reference) => !(reference instanceof LateReference));
  if (wrong.length > 0) check.problem(rule + anotherCopyHint(wrong[0], LateReference));
}

/** The full name of a topic, as the application's runtime resolves it. */
export function resolveFullTopicName(config: PulseworkConfig, name: string): string {
  return createTopicNameResolver(config.topics ?? ((same) => same), config.namespace ?? DEFAULT_NAMESPACE)(name);
}

function checkOnlyOption(only: unknown, check: OptionChecker): void {
  if (only !== undefined && !(Array.isArray(only) && only.every((name) => typeof name === 'string'))) {
    check.problem('"only" must be an array of handler and workflow names, or [] to run none');
  }
}

export function runtimeOptionsOf(config: PulseworkConfig, transport: RuntimeOptions['transport']): RuntimeOptions {
  const { workflows, only, connection, health, references, onStart, onStop, handlers = [], ...options } = config;
  return { ...options, handlers, transport };
}
