// Warns at start about handlers whose idempotency keys can conflict. A conflict makes a dead letter.
import type { Logger } from '../../ports/logger.js';
import { scopeNameOf } from '../effects/idempotency-key.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** Stores are compared by name, because two store objects can use one table. */
export function warnAboutSharedScopes(plans: readonly HandlerPlan[], logger: Logger): void {
  const firstHandlerByScope = new Map<string, string>();
  for (const { name, idempotent, effects } of plans) {
    const guard = idempotent ?? effects;
    if (guard === undefined) continue;
    const scope = scopeNameOf(guard.scope);
    const key = `${guard.store.name}\t${scope}`;
    const other = firstHandlerByScope.get(key);
    if (other === undefined) firstHandlerByScope.set(key, name);
    else {
      logger.warn(
        'two subscriptions share an idempotency scope, so a message becomes a dead letter if the other has used its key; unless their keys always differ, give the newer handler its own "scope"',
        { handlers: [other, name], scope },
      );
    }
  }
}
