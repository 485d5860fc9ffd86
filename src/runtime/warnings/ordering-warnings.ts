// Warns at start about a transactional handler whose key order a crash can break.
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** The next worker can see that the start of a partition is withheld, but not that the start of a key is. */
export function warnAboutTransactionalKeyOrder(plan: HandlerPlan, logger: Logger): void {
  if (plan.transactional === undefined || plan.definition.options.ordering !== 'key') return;
  const alternative = plan.spec.type === 'key-shared' ? '' : ', or "ordering: partition"';
  logger.warn(
    `with "transactional", a crash can break the order of a key; use "effects" with an outbox${alternative}`,
    { handler: plan.name },
  );
}
