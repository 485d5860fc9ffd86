// Finds the handlers of an application that share an idempotency scope.
import { scopeNameOf } from '../effects/idempotency-key.js';
import type { HandlerPlan } from './handler-plan.js';

export function scopePeersOf(plan: HandlerPlan): ReadonlySet<string> {
  const scope = scopeOf(plan);
  const peers = scope === undefined ? [] : (plan.peers ?? []);
  const others = peers.filter((peer) => peer.name !== plan.name && scopeOf(peer) === scope);
  return plan.definition.scopePeers ?? new Set(others.map(({ name }) => name));
}

function scopeOf({ idempotent, effects }: Pick<HandlerPlan, 'idempotent' | 'effects'>): string | undefined {
  const guard = idempotent ?? effects;
  return guard && scopeNameOf(guard.scope);
}
