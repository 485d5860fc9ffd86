// Lists the topics of each handler, for documentation, diagrams and checks.
import type { SubscriptionType } from '../../core/message/subscription-spec.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

export interface TopologyEntry {
  readonly handler: string;
  readonly subscription: string;
  readonly type: SubscriptionType;
  /** True for a broadcast, and otherwise omitted. Each worker then has a temporary Exclusive subscription. */
  readonly isBroadcast?: boolean | undefined;
  /** Full topic names of the tables in `tables`. Omitted if there are none. */
  readonly tables?: readonly string[] | undefined;
  /** Full names of the source topics, or the pattern. */
  readonly from: readonly string[];
  /** Full names of the topics in `publishes`. Undefined if that option is not set. */
  readonly to: readonly string[] | undefined;
  /** Full names of its retry letter topics. */
  readonly retryLetters: readonly string[];
  /** Full names of the dead letter topics. For a pattern, `<topic>` stands for each source topic. */
  readonly deadLetters: readonly string[];
}

export function topologyOf(plans: readonly HandlerPlan[]): readonly TopologyEntry[] {
  return plans.map(({ name, spec, publishes, deadLetterTopic, retry, isBroadcast, tables }) => ({
    handler: name,
    subscription: spec.subscription,
    type: spec.type,
    ...(isBroadcast && { isBroadcast }),
    ...(tables.length > 0 && { tables: tables.map(({ topic }) => topic) }),
    from: spec.pattern === undefined ? spec.topics : [String(spec.pattern)],
    to: publishes && [...publishes],
    retryLetters: retry?.spec.topics ?? [],
    deadLetters: isBroadcast ? [] : deadLetterTopics(spec, deadLetterTopic),
  }));
}

/** The topics of a pattern are not known yet, so a placeholder is used. */
function deadLetterTopics(
  { topics, pattern }: HandlerPlan['spec'],
  deadLetterTopic: HandlerPlan['deadLetterTopic'],
): readonly string[] {
  return [...new Set((pattern === undefined ? topics : ['<topic>']).map(deadLetterTopic))];
}
