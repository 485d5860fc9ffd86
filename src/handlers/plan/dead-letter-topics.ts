// Lists the topics that a handler's dead letters can go to.
import type { HandlerPlan } from './handler-plan.js';

/** The dead letter topics for messages of `sources`, including a fallback topic. */
export function deadLetterTopics(plan: HandlerPlan, sources: readonly string[]): ReadonlySet<string> {
  const { deadLetter, deadLetterTopic, onDeadLetterRefused: rule } = plan;
  if (deadLetter !== 'publish') return new Set();
  // Without a source, only an explicit `deadLetterTopic` yields a full name.
  const topics = [...sources, ''].map(deadLetterTopic).filter((topic) => topic.includes('://'));
  return new Set(typeof rule === 'object' ? [...topics, rule.fallbackTopic] : topics);
}
