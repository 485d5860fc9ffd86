// Identifies a handler across workers, releases and the deployments that share a namespace.
import { perTypeScopeText } from '../../core/base/released-texts.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { HandlerIdentity } from './report-types.js';

/** Every report repeats them, and one common topic is enough for a match. */
const MAX_SOURCES = 20;

export function handlerIdentityOf({ name, spec }: HandlerPlan): HandlerIdentity {
  const sources = spec.pattern === undefined ? spec.topics.map(withoutPartition) : [String(spec.pattern)];
  return {
    handler: name,
    subscription: spec.subscription,
    sources: [...new Set(sources)].sort().slice(0, MAX_SOURCES),
  };
}

/** The scope of the handler's `idempotent` or `effects` records. Undefined without these options. */
export function idempotencyScopeOf({ idempotent, effects, routing }: HandlerPlan): string | undefined {
  const scope = (idempotent ?? effects)?.scope;
  if (typeof scope !== 'object') return scope;
  return routing === undefined ? scope.perEventType : perTypeScopeText(scope.perEventType);
}

export function isSameHandler(a: HandlerIdentity, b: HandlerIdentity): boolean {
  return a.handler === b.handler && isSameSubscription(a, b);
}

/**
 * A pause belongs to a subscription and a topic, so that it outlasts a release that renames the handler or adds a topic.
 * If the sources are unknown, the handler's name stands in for them.
 */
export function isSameSubscription(a: HandlerIdentity, b: HandlerIdentity): boolean {
  if (a.subscription !== b.subscription) return false;
  if (a.sources === undefined || b.sources === undefined) return a.handler === b.handler;
  const known = new Set(a.sources.map(classicName));
  return b.sources.some((source) => known.has(classicName(source)));
}

/** A topic that was migrated to a scalable one has two names. */
export function classicName(source: string): string {
  return source.replace(/^topic:/, 'persistent:');
}
