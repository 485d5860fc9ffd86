// Warns at start about handlers that would take each other's work for their own duplicates.
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** Stores are compared by name, because two store objects can use one table. */
export function warnAboutSharedScopes(plans: readonly HandlerPlan[], logger: Logger): void {
  const firstHandlerByScope = new Map<string, string>();
  for (const { name, idempotent, effects } of plans) {
    const guard = idempotent ?? effects;
    if (guard?.scope === undefined) continue;
    const key = `${guard.store.name}\t${guard.scope}`;
    const other = firstHandlerByScope.get(key);
    if (other === undefined) firstHandlerByScope.set(key, name);
    else {
      logger.warn(
        'two subscriptions share an idempotency scope, so each skips the keys that the other has handled; unless that is intended, give the newer handler its own "scope"',
        { handlers: [other, name], scope: guard.scope },
      );
    }
  }
}
