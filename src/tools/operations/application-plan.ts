// Resolves the handlers and topics of an application without starting it.
import { OptionChecker } from '../../core/base/options.js';
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import { DEFAULT_NAMESPACE, withoutPartition } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { isTopic, topic, type Topic } from '../../core/message/topic.js';
import { ALL_CAPABILITIES_TRANSPORT } from '../../handlers/explain.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { planHandlers } from '../../handlers/plan/start-checks.js';
import { checkTables, planAllTables, type TablePlan } from '../../handlers/plan/table-plans.js';
import { eventTopic } from '../../workflow/events/event-message.js';
import { defineConfig, resolveFullTopicName, type PulseworkConfig } from './config.js';
import { WorkflowHandlers } from './workflow-handlers.js';

export interface ApplicationPlan {
  /** Includes the consumers of each workflow's event topic and triggers. */
  readonly plans: readonly HandlerPlan[];
  /** The names of the plans for triggers that only older versions have. A worker can start without their topics. */
  readonly droppedTriggers: readonly string[];
  /** Those of the config and of the handlers. */
  readonly tables: readonly TablePlan[];
  /** The sources and declared outputs of the handlers, and the topics of the tables, by full name. */
  readonly topics: ReadonlyMap<string, Topic<never>>;
  readonly workflows: readonly { readonly name: string; readonly version: number; readonly topic: string }[];
}

/** @throws ConfigurationError listing every problem with the handlers and workflows. */
export function planApplication(config: PulseworkConfig): ApplicationPlan {
  const { handlers = [], workflows, namespace = DEFAULT_NAMESPACE, redelivery } = defineConfig(config);
  const fullName = (name: string): string => resolveFullTopicName(config, name);
  const check = new OptionChecker();
  const flows = new WorkflowHandlers(workflows, config.workflowCodec);
  const all = [...handlers, ...flows.allHandlers];
  const context = {
    fullName,
    namespace,
    redelivery,
    onError: config.onError,
    replicateSubscriptionState: config.replicateSubscriptionState,
    transport: ALL_CAPABILITIES_TRANSPORT,
    consumerName: String,
    hasResolver: true,
  };
  const { plans, classes, problems } = planHandlers(all, context);
  check.problems.push(...problems);
  checkTables(config.tables, context, check);
  check.throwIfAny();
  const tables = planAllTables(config.tables, plans, fullName);
  const definitions = [
    ...all.filter((each) => typeof each === 'object'),
    ...classes.flatMap((each) => each.definitions),
  ];
  const topics = new Map<string, Topic<never>>();
  for (const declared of [...definitions.flatMap(declaredTopicsOf), ...tables.map(({ table }) => table.topic)]) {
    const known = topics.get(fullName(declared.name));
    if (known === undefined || scoreDeclarationDetail(declared) > scoreDeclarationDetail(known)) {
      topics.set(fullName(declared.name), declared);
    }
  }
  return {
    plans,
    droppedTriggers: flows.droppedTriggers,
    tables,
    topics,
    workflows: flows.declaredWorkflows.map(({ name, options: { version } }) => ({
      name,
      version,
      topic: fullName(eventTopic(name).name),
    })),
  };
}

/** How the application declares a topic or partition, by name or through a pattern. @param name a full name. */
export function findDeclaredTopic({ plans, topics }: ApplicationPlan, name: string): Topic<never> | undefined {
  const byName = topics.get(withoutPartition(name)) ?? topics.get(name);
  const byPattern = plans
    .filter(
      ({ spec, definition }) => (definition.codec ?? definition.payload) && spec.pattern && subscribesTo(spec, name),
    )
    .map(({ definition: { codec, payload } }) => topic(name, { codec, payload }));
  return byName ?? byPattern[0];
}

/** Whether a table of the application reads the topic or partition. @param name a full name. */
export function hasTable({ tables }: ApplicationPlan, name: string): boolean {
  return tables.some((table) => withoutPartition(table.topic) === withoutPartition(name));
}

function declaredTopicsOf({ source, codec, payload, options }: HandlerDefinition): Topic<never>[] {
  const sources: unknown[] = [typeof source === 'string' ? topic(source, { codec, payload }) : source].flat();
  return [...(options.publishes ?? []), ...sources.filter(isTopic)];
}

/** Of several declarations of one topic, the most detailed one describes it. */
function scoreDeclarationDetail({ producer, codec, schema }: Topic<never>): number {
  return (producer ? 4 : 0) + (codec.pulsar?.schema ? 2 : 0) + (schema ? 1 : 0);
}
