// Lists how an application uses each topic.
import type { Codec } from '../../core/message/codec.js';
import { explainHandler } from '../../runtime/explain/explanation.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';

export interface TopicUse {
  readonly topic: string;
  readonly role: 'source' | 'output' | 'retry' | 'dead letter';
  readonly handler: string;
  /** The subscription that the worker opens or creates on the topic. */
  readonly subscription?: string | undefined;
  readonly codec?: Codec | undefined;
  /** How long retries can leave a message unacknowledged on this topic. */
  readonly unacknowledgedMs?: number | undefined;
}

/** @param sources the handler's source topics, with a pattern expanded. */
export function topicUses(plan: HandlerPlan, sources: readonly string[]): TopicUse[] {
  const {
    name: handler,
    spec: { subscription },
  } = plan;
  const { waits, longestHoldMs, worstCaseMs = Infinity } = explainHandler(plan, { recordsAttempts: false });
  // A retry letter is a new message, so its TTL starts again.
  const inMemoryMs = waits.reduce((sum, { maxMs }) => sum + (maxMs <= longestHoldMs ? maxMs : 0), 0);
  const longestMs = Math.max(0, ...waits.map(({ maxMs }) => maxMs));
  const uses: TopicUse[] = [];
  for (const topic of sources) {
    const codec = (plan.readers.get(topic) ?? plan.patternReader)?.codec;
    uses.push({
      topic,
      role: 'source',
      handler,
      subscription,
      codec,
      unacknowledgedMs: plan.retry ? inMemoryMs : worstCaseMs,
    });
    if (plan.deadLetter === 'publish')
      uses.push({
        topic: plan.deadLetterTopic(topic),
        role: 'dead letter',
        handler,
        subscription: plan.deadLetterSubscription,
      });
  }
  for (const topic of plan.retry?.spec.topics ?? [])
    uses.push({ topic, role: 'retry', handler, subscription, unacknowledgedMs: longestMs });
  for (const [topic, codec] of plan.outputCodecs) uses.push({ topic, role: 'output', handler, codec });
  return uses;
}

export function namespaceOf(topic: string): string {
  return topic.split('/').slice(2, 4).join('/');
}
