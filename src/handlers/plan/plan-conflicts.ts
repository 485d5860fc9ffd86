// Detects duplicate handler names, accidentally shared subscriptions, and unusable retry or dead letter topics.
import type { OptionChecker } from '../../core/base/options.js';
import { describeTopics } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { classifyNonPersistentTopics } from '../state/non-persistent-messages.js';
import { deadLetterTopics } from './dead-letter-topics.js';
import type { HandlerPlan } from './handler-plan.js';

/** A name tells handlers apart in logs, on dead letters and in the ids of what they publish. */
export function checkUniqueHandlerNames(plans: readonly HandlerPlan[], check: OptionChecker): void {
  const names = plans.map(({ name }) => name);
  for (const name of new Set(names.filter((each, i) => names.indexOf(each) !== i))) {
    check.problem(`two handlers are named ${JSON.stringify(name)}; names must be unique`);
  }
}

/** Handlers that share a subscription or a retry topic would receive each other's messages. */
export function checkSubscriptionConflicts(plans: readonly HandlerPlan[], check: OptionChecker): void {
  const subscribers = new Map<string, string>();
  const retryTopicOwners = new Map<string, string>();
  for (const { name, spec, retry } of plans) {
    for (const topic of retry?.spec.topics ?? []) {
      const other = retryTopicOwners.get(topic);
      if (other === undefined) retryTopicOwners.set(topic, name);
      else {
        check.problem(
          `handlers ${JSON.stringify(other)} and ${JSON.stringify(name)} both use retry letter topic ${topic}; give each its own "retryTopic"`,
        );
      }
    }
    for (const topic of new Set([...spec.topics, ...(retry?.spec.topics ?? [])])) {
      const key = `${topic} ${spec.subscription}`;
      const other = subscribers.get(key);
      if (other === undefined) subscribers.set(key, name);
      else check.problem(describeSharedSubscription(other, name, spec.subscription, topic));
    }
  }
}

/** Detects subscriptions that overlap through a pattern. */
export function checkPatternConflicts(plans: readonly HandlerPlan[], check: OptionChecker): void {
  for (const [at, { name, spec }] of plans.entries()) {
    if (spec.pattern === undefined) continue;
    for (const [otherAt, other] of plans.entries()) {
      if (other.spec.subscription !== spec.subscription) continue;
      const samePattern = otherAt < at && String(other.spec.pattern) === String(spec.pattern);
      const shared =
        other.spec.topics.find((topic) => subscribesTo(spec, topic)) ??
        (samePattern ? describeTopics(spec) : undefined);
      if (shared !== undefined) check.problem(describeSharedSubscription(other.name, name, spec.subscription, shared));
    }
  }
}

function describeSharedSubscription(one: string, other: string, subscription: string, source: string): string {
  const subject = `handlers ${JSON.stringify(one)} and ${JSON.stringify(other)}`;
  return `${subject} both use subscription ${JSON.stringify(subscription)} on ${source}; to divide its messages by type, make them routes of one handler with "when", or give one another subscription name if both need every message`;
}

/** Detects retry and dead letter topics that loop back into the handler. */
export function checkTopicLoops({ spec, retry, deadLetterTopic }: HandlerPlan, check: OptionChecker): void {
  const retryTopics = retry?.spec.topics ?? [];
  for (const topic of new Set(spec.topics.map(deadLetterTopic))) {
    if (spec.topics.includes(topic)) {
      check.problem(
        `its dead letter topic ${topic} is also a source topic, so failed messages would loop forever; change "deadLetterTopic"`,
      );
    }
    if (retryTopics.includes(topic)) {
      check.problem(`its dead letter topic ${topic} is also its retry topic; use separate topics`);
    }
  }
  for (const topic of retryTopics) {
    if (spec.topics.includes(topic)) {
      check.problem(`its retry letter topic ${topic} is also a source topic; change "retryTopic"`);
    }
  }
}

/** The worker acknowledges a message once its letter is published, and a non-persistent topic then drops the only copy. */
export function checkLetterTopicsArePersistent(plan: HandlerPlan, check: OptionChecker): void {
  const { spec, retry } = plan;
  // The messages of such sources were never stored.
  if (classifyNonPersistentTopics(spec) === 'all') return;
  for (const topic of [...deadLetterTopics(plan, spec.topics)].filter(isNonPersistentTopic)) {
    check.problem(
      `its dead letter topic ${topic} stores no messages; use a persistent topic, or set deadLetter: 'skip' to discard them`,
    );
  }
  for (const topic of (retry?.spec.topics ?? []).filter(isNonPersistentTopic)) {
    check.problem(`its retry letter topic ${topic} stores no messages; use a persistent topic`);
  }
}
