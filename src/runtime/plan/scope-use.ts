// Finds the handlers of an application that share an idempotency scope.
import { defaultIdempotencyScope } from '../effects/idempotency-key.js';
import type { ScopeUse } from '../effects/shared-scope.js';
import type { HandlerPlan } from './handler-plan.js';

export function scopeUseOf(plan: HandlerPlan): ScopeUse {
  const scope = scopeOf(plan);
  const peers = scope === undefined ? [] : (plan.peers ?? []);
  const others = peers.filter((peer) => peer.name !== plan.name && scopeOf(peer) === scope);
  return {
    isExplicit: (plan.idempotent ?? plan.effects)?.scope !== undefined,
    otherHandlers: plan.definition.scopePeers ?? new Set(others.map(({ name }) => name)),
  };
}

function scopeOf({
  name,
  spec,
  idempotent,
  effects,
}: Pick<HandlerPlan, 'name' | 'spec' | 'idempotent' | 'effects'>): string | undefined {
  const guard = idempotent ?? effects;
  return guard === undefined ? undefined : (guard.scope ?? defaultIdempotencyScope(spec.subscription, name));
}
