// Validates `testRuntime` options and reports their problems together with those from `Runtime.start`.
import { ConfigurationError, describeValue, toError } from '../../core/base/errors.js';
import { checkOptions } from '../../core/base/option-table.js';
import { OptionChecker, hours, withoutUndefined } from '../../core/base/options.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { CONFIG_OPTION_NAMES, runtimeOptionsOf, type PulseworkConfig } from '../../tools/operations/config.js';
import { WorkflowHandlers } from '../../tools/operations/workflow-handlers.js';
import type { Plugin } from '../../ports/plugin.js';
import type { Transport } from '../../ports/transport.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import type { RuntimeOptions } from '../../handlers/plan/runtime-options.js';
import { planStart, type StartPlan } from '../../handlers/plan/start-checks.js';
import { RANDOM_TEST_HOOK } from '../../workflow/base/workflows-options.js';
import { stepResultsOption, type StepResultsFile } from '../step-results/step-results.js';
import { replaceOrRejectRealStores } from './real-stores.js';
import { seededRandom } from './seeded-random.js';

/** A config, as for `pulsework run`. By default only mistakes in the tested code are shown, and `random` returns 0.5. */
export interface TestRuntimeOptions
  extends Omit<PulseworkConfig, 'clock' | 'handlers'>, Pick<RuntimeOptions, 'handlers'> {
  /**
   * Continues each workflow from its history after every step, as after a restart, and fails the test if workflow code
   * makes a non-deterministic call. @default false
   */
  readonly strict?: boolean | undefined;
  /**
   * Keeps the results of steps and children in a checked-in file, and fails the test if the code reads a part that has
   * changed within a version. @default none
   */
  readonly stepResults?: StepResultsFile | undefined;
  /** Replaces the store of `workflows`, because real I/O does not follow virtual time. @default a new memory store */
  readonly workflowStore?: WorkflowStore | undefined;
  /**
   * Lets the test use the config's outbox, attempt store and handler stores although they are not in memory. The test
   * deletes the outbox messages that it relays, so use a test database. @default false
   */
  readonly realStores?: boolean | undefined;
  /**
   * Partition counts for topics that handlers subscribe to or list in `publishes`. Create other partitioned topics with
   * `kit.broker.createPartitionedTopic`. @default none
   */
  readonly partitions?: Readonly<Record<string, number>> | undefined;
}

/** A config with workflows or an outbox needs no handlers. */
export type TestConfig = Omit<TestRuntimeOptions, 'handlers'> & Pick<PulseworkConfig, 'handlers'>;

/** Options of `Runtime.start` that the test kit sets and a test must not pass. */
const RESERVED_OPTIONS: readonly string[] = ['transport', 'clock'];

export interface ResolvedTestRuntimeOptions extends StartPlan {
  readonly config: PulseworkConfig;
  /** The full names of the topics that workflows list in `publishes`. */
  readonly workflowOutputs: readonly string[];
  /** Partition counts by full topic name. */
  readonly partitionCountByTopic: ReadonlyMap<string, number>;
}

/** The parts that a test kit adds to a config. */
interface KitParts {
  /** The function that the test has called. */
  readonly name: string;
  readonly defaults: Pick<RuntimeOptions, 'logger' | 'random'>;
  readonly transport: Transport;
  /** It is installed last. */
  readonly plugin: Plugin;
  readonly workflowStore: WorkflowStore;
}

/** @throws ConfigurationError listing every problem. */
export function planTestRuntime(given: unknown, kit: KitParts): ResolvedTestRuntimeOptions {
  const check = new OptionChecker(kit.name);
  const options = toOptionsObject(given, check);
  const known = CONFIG_OPTION_NAMES.filter((name) => !RESERVED_OPTIONS.includes(name));
  const accepted = [...known, 'partitions', 'workflowStore', 'realStores', 'strict', 'stepResults'];
  check.unknownOptions(options, [...accepted, ...RESERVED_OPTIONS], '', accepted);
  for (const name of RESERVED_OPTIONS) {
    if (options[name] !== undefined) check.problem(`"${name}" is set by ${kit.name}; remove it`);
  }
  const own = Object.fromEntries(known.map((name) => [name, options[name]]));
  const plugins = appendPlugin(own['plugins'], kit.plugin);
  const config = { ...kit.defaults, ...withoutUndefined(own), plugins } as PulseworkConfig;
  if (config.workflows === undefined && config.outbox === undefined) {
    check.required(config, { handlers: 'an array of handlers' });
  }
  const plan = tryPlanStart(config, kit.transport, check);
  check.boolean('realStores', options['realStores']);
  check.boolean('strict', options['strict']);
  checkOptions({ stepResults: stepResultsOption }, { stepResults: options['stepResults'] }, check);
  const isGuarded = plan !== undefined && options['realStores'] !== true;
  const replaced = isGuarded ? replaceOrRejectRealStores(options, plan.plans, check) : {};
  const workflows = config.workflows && {
    ...testWorkflowDefaults(),
    ...withoutUndefined(config.workflows),
    definitions: config.workflows.definitions,
    store: kit.workflowStore,
  };
  const partitions = resolvePartitionCounts(options['partitions'], plan, check);
  if (plan === undefined || check.problems.length > 0) throw new ConfigurationError(check.problems);
  const workflowOutputs = new WorkflowHandlers(config.workflows).declaredWorkflows
    .flatMap((workflow) => workflow.options.publishes ?? [])
    .map((output) => plan.fullName(typeof output === 'string' ? output : output.name));
  // No operator watches a test, and a report every 5 s would slow long jumps in virtual time.
  return {
    ...plan,
    config: { ...config, ...replaced, workflows, status: false },
    partitionCountByTopic: partitions,
    workflowOutputs,
  };
}

/** Work that is due between scans has its own timer. Rare scans keep long sleeps fast. */
function testWorkflowDefaults(): object {
  return { scanIntervalMs: hours(12), [RANDOM_TEST_HOOK]: seededRandom('test runtime') };
}

/** @throws ConfigurationError unless the argument is a handler array or an options object. */
function toOptionsObject(given: unknown, check: OptionChecker): Readonly<Record<string, unknown>> {
  if (Array.isArray(given)) return { handlers: given };
  if (typeof given !== 'object' || given === null) {
    check.problem(`expected an array of handlers or an options object with "handlers", got ${describeValue(given)}`);
  } else if ('handle' in given) {
    check.problem('expected an array of handlers, got a single handler; wrap it in an array');
  }
  check.throwIfAny();
  return given as Readonly<Record<string, unknown>>;
}

/** Leave non-arrays for startup validation to reject. */
function appendPlugin(plugins: unknown, plugin: object): unknown {
  const given = plugins ?? [];
  return Array.isArray(given) ? [...(given as readonly unknown[]), plugin] : given;
}

/** Returns undefined and collects the problems if startup validation fails. */
function tryPlanStart(
  config: PulseworkConfig,
  transport: RuntimeOptions['transport'],
  check: OptionChecker,
): StartPlan | undefined {
  try {
    const options = runtimeOptionsOf(config, transport);
    const { allHandlers } = new WorkflowHandlers(config.workflows);
    return planStart(
      allHandlers.length === 0 ? options : { ...options, handlers: [options.handlers, allHandlers].flat() },
    );
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    check.problems.push(...error.problems);
    return undefined;
  }
}

function resolvePartitionCounts(
  given: unknown,
  plan: StartPlan | undefined,
  check: OptionChecker,
): ReadonlyMap<string, number> {
  const partitions = new Map<string, number>();
  if (given === undefined || !check.object('partitions', given, '{ orders: 3 }')) return partitions;
  for (const [name, count] of Object.entries(given)) {
    check.positiveInteger(`partitions.${name}`, count ?? null);
    if (plan === undefined) continue;
    const full = tryFullTopicName(name, plan, check);
    if (full === undefined) continue;
    if (partitions.has(full)) check.problem(`"partitions.${name}": topic ${full} is listed twice`);
    else if (
      !plan.plans.some((handler) => usesTopic(handler, full)) &&
      !plan.tables.some(({ topic }) => topic === full)
    ) {
      check.problem(describeUnusedTopic(name, full, plan.plans));
    }
    partitions.set(full, count as number);
  }
  return partitions;
}

function tryFullTopicName(name: string, { fullName }: StartPlan, check: OptionChecker): string | undefined {
  try {
    return fullName(name);
  } catch (error) {
    check.problem(`"partitions.${name}": ${toError(error).message}`);
    return undefined;
  }
}

function usesTopic({ spec, retry, publishes }: HandlerPlan, topic: string): boolean {
  if (subscribesTo(spec, topic) || publishes?.has(topic) === true) return true;
  return retry !== undefined && subscribesTo(retry.spec, topic);
}

function describeUnusedTopic(name: string, topic: string, plans: readonly HandlerPlan[]): string {
  const sources = plans.flatMap(({ spec }) => (spec.pattern === undefined ? spec.topics : [String(spec.pattern)]));
  const listened = [...new Set(sources)].join(', ');
  return `"partitions.${name}": no handler subscribes to ${topic} or lists it in "publishes"; handlers listen to ${listened}`;
}
