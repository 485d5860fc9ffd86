// Validates options, classes, handlers and plugins before startup. Throws one ConfigurationError for all problems.
import { ConfigurationError } from '../../core/base/errors.js';
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import { OptionChecker } from '../../core/base/options.js';
import { wouldLoseEncryption } from '../../core/formats/sealed-payloads.js';
import type { Plugin } from '../../ports/plugin.js';
import type { Transport } from '../../ports/transport.js';
import { droppedProtectionProblems } from './dropped-protections.js';
import { findHandlerProblems } from './handler-checks.js';
import { readHandlerClass, type ClassHandlers } from './handler-classes.js';
import { planHandler, createTopicNameResolver, type HandlerPlan, type PlanContext } from './handler-plan.js';
import {
  checkLetterTopicsArePersistent,
  checkSubscriptionConflicts,
  checkTopicLoops,
  checkUniqueHandlerNames,
  checkPatternConflicts,
} from './plan-conflicts.js';
import { withMergedRedact } from './merged-redact.js';
import { orderPlugins } from './plugin-order.js';
import {
  resolveRuntimeOptions,
  runtimeOptionProblems,
  type ResolvedRuntimeOptions,
  type RuntimeOptions,
} from './runtime-options.js';
import { attachPlugins } from './handler-plugins.js';
import { findRouteProblems, groupRoutes, mergeRoutes } from './routes.js';
import { scalableTopicProblems } from './scalable-topic-checks.js';
import { marksSuffixOf } from './subscription-marks.js';
import { checkTables, planAllTables, type TablePlan } from './table-plans.js';

/** The validated startup configuration. */
export interface StartPlan {
  readonly options: ResolvedRuntimeOptions;
  readonly plans: readonly HandlerPlan[];
  readonly tables: readonly TablePlan[];
  /** The handlers that `only` leaves to other processes. They are validated, but not in `plans`. */
  readonly otherPlans: readonly HandlerPlan[];
  /** Their names, including those of handlers that are added later. */
  readonly otherHandlers: ReadonlySet<string>;
  readonly classes: readonly ClassHandlers[];
  readonly plugins: readonly Plugin[];
  readonly fullName: (name: string) => string;
  /** Used to plan handlers that are added later. */
  readonly context: HandlerPlanningContext;
}

/**
 * @param elsewhere the handlers that `only` leaves to other processes, including those of workflows.
 * @param processLabel replaces `HOST:PID` in default consumer names.
 * @throws ConfigurationError with every problem found.
 */
export function planStart(
  given: RuntimeOptions,
  elsewhere: readonly HandlerPlan[] = [],
  processLabel?: string,
): StartPlan {
  const ownProblems = runtimeOptionProblems(given);
  if (typeof (given as unknown) !== 'object' || (given as unknown) === null) throw new ConfigurationError(ownProblems);
  const { handlers, transport, plugins = [], topics } = given as Partial<RuntimeOptions>;
  // Handlers and plugins cannot be validated without these options.
  const usable =
    Array.isArray(handlers) &&
    Array.isArray(plugins) &&
    typeof transport === 'object' &&
    (transport as unknown) !== null;
  if (!usable || (topics !== undefined && typeof topics !== 'function')) throw new ConfigurationError(ownProblems);
  const options = resolveRuntimeOptions(given);
  const problems = [...ownProblems];
  const fullName = createTopicNameResolver(options.topics, options.namespace);
  const { environment, redelivery } = options;
  const suffix = Math.floor(environment.random() * 0x7fffffff).toString(36) + marksSuffixOf(elsewhere);
  const label = processLabel ?? `${environment.host}:${environment.processId}`;
  const consumerName = (handler: string): string => `${handler}@${label}-${suffix}`;
  const hasResolver = given.resolve !== undefined;
  const { namespace, onError, replicateSubscriptionState } = options;
  const defaults = { namespace, redelivery, onError, replicateSubscriptionState };
  const context = { ...defaults, fullName, transport, consumerName, hasResolver };
  const planned = planHandlers(handlers, context);
  problems.push(...planned.problems);
  const otherHandlers = new Set(elsewhere.map(({ name }) => name));
  const [plans, otherPlans] = splitPlans(planned.plans, otherHandlers);
  const classes = planned.classes.filter(({ definitions }) => definitions.some(({ name }) => !otherHandlers.has(name)));
  const tableCheck = new OptionChecker('runtime');
  checkTables(options.tables, context, tableCheck);
  problems.push(...tableCheck.problems);
  const { ordered, problems: pluginProblems } = orderPlugins(options.plugins);
  problems.push(...pluginProblems);
  problems.push(...plansOfClasses(planned).flatMap((plan) => droppedProtectionProblems(plan, ordered)));
  problems.push(...plans.flatMap((plan) => lostEncryptionProblems(plan, options)));
  const attached = attachPlugins(plans, ordered, problems);
  const others = { otherPlans: attachPlugins(otherPlans, ordered, problems).plans, otherHandlers };
  if (problems.length > 0) throw new ConfigurationError(problems);
  options.redactRules.addHandlers([...planned.plans, ...elsewhere]);
  return {
    options,
    ...attached,
    ...others,
    tables: planAllTables(options.tables, plans, fullName),
    classes,
    fullName,
    context,
  };
}

/**
 * Adds handlers from `defineHandler` to a plan.
 * @throws ConfigurationError listing their problems, including conflicts with existing handlers.
 */
export function planAdditionalHandlers(
  plan: StartPlan,
  handlers: RuntimeOptions['handlers'],
): { readonly plan: StartPlan; readonly added: readonly HandlerPlan[] } {
  const { plans: planned, problems } = planHandlers(handlers, plan.context);
  const [added, others] = splitPlans(planned, plan.otherHandlers);
  const otherPlans = [...plan.otherPlans, ...others];
  const plans = [...plan.plans, ...added];
  const all = [...problems, ...conflictsBetween([...plans, ...otherPlans])];
  if (all.length > 0) throw new ConfigurationError([...new Set(all)]);
  return { plan: { ...plan, plans, otherPlans }, added };
}

/** The handlers of the whole application, whichever process runs them. */
export function allPlansOf({ plans, otherPlans }: StartPlan): readonly HandlerPlan[] {
  return otherPlans.length === 0 ? plans : [...plans, ...otherPlans];
}

/** Leaves out the copies that a redrive makes of a class's handlers, which lack options on purpose. */
function plansOfClasses({ plans, classes }: Pick<StartPlan, 'plans' | 'classes'>): readonly HandlerPlan[] {
  const names = new Set(classes.flatMap(({ definitions }) => definitions.map(({ name }) => name)));
  return plans.filter(({ name }) => names.has(name));
}

/** The refusal of the output itself would come after the handler's work. */
function lostEncryptionProblems(
  { name, idempotent, definition }: HandlerPlan,
  { workflowCodec }: ResolvedRuntimeOptions,
): string[] {
  const recordedTopics = idempotent === undefined ? [] : (definition.options.publishes ?? []);
  return recordedTopics
    .filter(({ producer }) => wouldLoseEncryption(producer, workflowCodec))
    .map(
      (topic) =>
        `handler ${JSON.stringify(name)}: topic ${JSON.stringify(topic.name)} has "encryptWith", but "idempotent" would store its messages in clear text; set "workflowCodec" in the config`,
    );
}

function splitPlans(plans: readonly HandlerPlan[], others: ReadonlySet<string>): [HandlerPlan[], HandlerPlan[]] {
  return [plans.filter(({ name }) => !others.has(name)), plans.filter(({ name }) => others.has(name))];
}

export interface HandlerPlanningContext extends Omit<PlanContext, 'capabilities'> {
  readonly transport: Pick<Transport, 'name' | 'capabilities' | 'reader' | 'readerTransport'>;
  /** Whether the `resolve` option is set. */
  readonly hasResolver: boolean;
}

/** Returns plans for the valid handlers and problems for the others. */
export function planHandlers(
  handlers: RuntimeOptions['handlers'],
  { transport, hasResolver, ...context }: HandlerPlanningContext,
): Pick<StartPlan, 'plans' | 'classes'> & { readonly problems: readonly string[] } {
  const problems: string[] = [];
  const { definitions, classes } = collectHandlers(handlers, hasResolver, problems);
  const methods = new Set(classes.flatMap((handlers) => handlers.definitions));
  const plans: HandlerPlan[] = [];
  for (const group of groupRoutes(definitions)) {
    const style = methods.has(group[0]) ? 'method' : 'function';
    const definition = withMergedRedact(mergeRoutes(group));
    const own = [...findHandlerProblems(definition, { style, ...context, transport }), ...findRouteProblems(group)];
    problems.push(...own);
    // Valid handlers are still checked for conflicts when another is invalid.
    if (own.length === 0) plans.push(planHandler(definition, { ...context, capabilities: transport.capabilities }));
  }
  problems.push(...plans.flatMap(scalableTopicProblems), ...conflictsBetween(plans));
  return { plans: plans.map((plan) => ({ ...plan, peers: plans })), classes, problems };
}

function collectHandlers(
  handlers: RuntimeOptions['handlers'],
  hasResolver: boolean,
  problems: string[],
): { definitions: HandlerDefinition[]; classes: ClassHandlers[] } {
  const definitions: HandlerDefinition[] = [];
  const classes: ClassHandlers[] = [];
  for (const [at, handler] of handlers.entries()) {
    if (isDefinition(handler)) {
      definitions.push(handler);
      continue;
    }
    const read = readHandlerClass(handler, hasResolver, at);
    problems.push(...read.problems);
    if (read.handlers === undefined) continue;
    classes.push(read.handlers);
    definitions.push(...read.handlers.definitions);
  }
  return { definitions, classes };
}

function conflictsBetween(plans: readonly HandlerPlan[]): readonly string[] {
  const check = new OptionChecker();
  checkUniqueHandlerNames(plans, check);
  checkSubscriptionConflicts(plans, check);
  checkPatternConflicts(plans, check);
  for (const plan of plans) {
    const own = new OptionChecker(`handler ${JSON.stringify(plan.name)}`);
    checkTopicLoops(plan, own);
    checkLetterTopicsArePersistent(plan, own);
    check.problems.push(...own.problems);
  }
  return check.problems;
}

function isDefinition(handler: unknown): handler is HandlerDefinition {
  return typeof handler === 'object' && handler !== null && (handler as { kind?: unknown }).kind === 'handler';
}
