// Describes how handlers will behave, without starting them or connecting to a broker.
import { ConfigurationError, describeValue } from '../core/base/errors.js';
import type { HandlerClass, HandlerDefinition } from '../core/handler/handler-definition.js';
import { checkOptions, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { ErrorRule } from '../core/outcome/outcome.js';
import { checkRedeliveryPolicy, type RedeliveryPolicyOptions } from '../core/outcome/redelivery-policy.js';
import { DEFAULT_NAMESPACE, namespaceProblem } from '../core/message/topic-name.js';
import type { AttemptStore } from '../ports/attempt-store.js';
import type { Plugin } from '../ports/plugin.js';
import type { Capability } from '../ports/transport.js';
import type { TransportOptionSupport } from './base/client-options.js';
import type { HandlerExplanation } from './explain/explanation-types.js';
import { explainHandler, type PlannedHandlers } from './explain/explanation.js';
import { formatExplanation } from './explain/explanation-text.js';
import { HANDLER_OPTIONS } from './plan/handler-options.js';
import { createTopicNameResolver } from './plan/handler-plan.js';
import { attachPlugins } from './plan/handler-plugins.js';
import { orderPlugins } from './plan/plugin-order.js';
import { internalsOf, type Runtime } from './runtime.js';
import { planHandlers, type HandlerPlanningContext } from './plan/start-checks.js';

export interface ExplainOptions {
  /** As for `Runtime.start`. @default 'public/default' */
  readonly namespace?: string | undefined;
  /** As for `Runtime.start`. @default unchanged */
  readonly topics?: ((name: string) => string) | undefined;
  /** As for `Runtime.start`. @default exponential 1 s to 10 min, 10 deliveries */
  readonly redelivery?: RedeliveryPolicyOptions | undefined;
  /** As for `Runtime.start`. @default [] */
  readonly onError?: readonly ErrorRule[] | undefined;
  /** As for `Runtime.start`. With a store, crashes count as attempts. The store is not opened. @default none */
  readonly attemptStore?: AttemptStore | undefined;
}

export interface Explanation {
  /** In the order given. The handlers of a class are in method order. */
  readonly handlers: readonly HandlerExplanation[];
  /** A readable report on all handlers. */
  readonly text: string;
}

/**
 * Describes each handler's retry schedule, time to final failure, topics, ordering guarantee and crash behaviour.
 * Accepts a runtime or an array of handlers, and needs no broker. Backoff functions are called for every retry, so they
 * must have no side effects.
 * @throws ConfigurationError listing every problem with the handlers, as `Runtime.start` does.
 * @example
 * console.log(explain([chargeOrder]).text);
 */
export function explain(runtime: Runtime): Explanation;
export function explain(handlers: readonly (HandlerDefinition | HandlerClass)[], options?: ExplainOptions): Explanation;
export function explain(
  target: Runtime | readonly (HandlerDefinition | HandlerClass)[],
  options: ExplainOptions = {},
): Explanation {
  const internals = internalsOf(target);
  if (internals === undefined) return explainWithPlugins(target, options, []);
  const { plans, options: started } = internals.startPlan();
  return explainPlans({ plans, facts: internals.explanationSettings, plugins: started.plugins });
}

/** Like `explain(handlers, options)`, for a caller that also knows the plugins of the config. */
export function explainWithPlugins(
  handlers: unknown,
  options: ExplainOptions,
  plugins: readonly Plugin[],
): Explanation {
  return explainPlans({ ...planHandlersToExplain(handlers, options), plugins });
}

/** Leaves out a list of plugins that is invalid, which only the start reports. */
function explainPlans({ plans, facts, plugins }: PlannedHandlers): Explanation {
  const shared = orderPlugins(plugins).ordered;
  const handlers = attachPlugins(plans, shared, []).plans.map((plan) => {
    const names = [...shared, ...(plan.plugins ?? [])].map(({ name }) => name);
    return explainHandler(plan, facts, names);
  });
  return { handlers, text: formatReport(handlers) };
}

/** Identical crash sections are printed only once. */
function formatReport(handlers: readonly HandlerExplanation[]): string {
  const firstHandlers = new Map<string, string>();
  const texts = handlers.map((explained) => {
    const crashes = JSON.stringify(explained.crashes);
    const same = firstHandlers.get(crashes);
    if (same === undefined) firstHandlers.set(crashes, explained.handler);
    return same === undefined ? explained.text : formatExplanation(explained, same);
  });
  return texts.join('\n\n');
}

/** The transport is unknown, so assume that it supports every handler option. */
export const ALL_CAPABILITIES_TRANSPORT: HandlerPlanningContext['transport'] & TransportOptionSupport = {
  name: 'any',
  unsupportedOptions: () => [],
  reader: () => Promise.reject(new Error('this transport only serves to plan handlers')),
  capabilities: new Set<Capability>([
    'delayed-delivery',
    'pattern-subscriptions',
    'ordered-negative-ack',
    'transactions',
  ]),
};

function planHandlersToExplain(handlers: unknown, options: ExplainOptions): Omit<PlannedHandlers, 'plugins'> {
  const problems = optionProblems(handlers, options);
  if (problems.length > 0) throw new ConfigurationError(problems);
  const { namespace = DEFAULT_NAMESPACE, topics = (name: string) => name, redelivery } = options;
  const planned = planHandlers(handlers as readonly HandlerDefinition[], {
    fullName: createTopicNameResolver(topics, namespace),
    namespace,
    redelivery,
    onError: options.onError,
    transport: ALL_CAPABILITIES_TRANSPORT,
    consumerName: (handler) => handler,
    hasResolver: true, // no instance is made
  });
  if (planned.problems.length > 0) throw new ConfigurationError(planned.problems);
  return { plans: planned.plans, facts: { recordsAttempts: options.attemptStore !== undefined } };
}

const EXPLAIN_OPTIONS = {
  namespace: option.custom((check, _, value) => {
    const problem = namespaceProblem(value);
    if (problem !== undefined) check.problem(problem);
  }),
  topics: option.function(),
  redelivery: option.custom((check, _, value) => checkRedeliveryPolicy(value, check)),
  onError: HANDLER_OPTIONS.onError,
  attemptStore: option.checkedSeparately(),
} satisfies OptionTable<ExplainOptions>;

function optionProblems(handlers: unknown, options: ExplainOptions): readonly string[] {
  const check = new OptionChecker('explain');
  if (!Array.isArray(handlers)) {
    check.problem(`expected a runtime or an array of handlers, got ${describeValue(handlers)}`);
  }
  if (!check.object('options', options)) return check.problems;
  checkOptions(EXPLAIN_OPTIONS, options, check);
  return check.problems;
}
