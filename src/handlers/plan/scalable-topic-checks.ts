// Rejects the handler options that cannot work with scalable topics (`topic://`).
import { OptionChecker } from '../../core/base/options.js';
import { checkScalableConsumer } from '../../core/message/scalable-topic-options.js';
import { isScalableTopic } from '../../core/message/topic-name.js';
import type { HandlerPlan } from './handler-plan.js';
import { deadLetterTopics } from './dead-letter-topics.js';

export function scalableTopicProblems(plan: HandlerPlan): readonly string[] {
  const check = new OptionChecker(`handler ${JSON.stringify(plan.name)}`);
  const { spec } = plan;
  if (spec.topics.some(isScalableTopic)) checkScalableConsumer(spec, check);
  for (const topic of [...deadLetterTopics(plan, spec.topics)].filter(isScalableTopic)) {
    check.problem(`a dead letter topic must be a classic topic, got ${topic}; use a "persistent://" name`);
  }
  if (plan.transactional !== undefined) checkNoMixedTopicKinds(plan, check);
  return check.problems;
}

function checkNoMixedTopicKinds({ spec, retry, publishes = new Set() }: HandlerPlan, check: OptionChecker): void {
  const topics = [
    ...spec.topics,
    ...(spec.pattern ? [`the pattern ${String(spec.pattern)}`] : []),
    ...(retry?.spec.topics ?? []),
    ...publishes,
  ];
  const scalable = topics.find(isScalableTopic);
  const classic = topics.find((topic) => !isScalableTopic(topic));
  if (scalable === undefined || classic === undefined) return;
  check.problem(
    `"transactional" cannot combine the scalable topic ${scalable} with ${classic}, because Pulsar would block the classic topic; use "topic://" names for the source, the outputs and "retryTopic", or for none of them`,
  );
}
