// Compares the event types that a handler routes with those of the running workers.
import { describeEventTypes } from '../../../../core/handler/routing.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { acceptNameOf } from '../base/acceptance.js';
import type { LiveSubscription } from '../base/live-subscriptions.js';
import type { RehearsalFinding } from '../base/types.js';

const check = 'handlers';

export function routeFindings(
  { name, routing, unmatched }: HandlerPlan,
  { consumers, subscription, topic }: LiveSubscription,
): RehearsalFinding[] {
  if (routing === undefined) return [];
  const types = routing.routes.flatMap((route) => route.types);
  const fateOf = (skips: boolean): string => (skips ? 'skip' : 'reject');
  const skips = unmatched === 'skip';
  // Only a worker's status has the scope. Without it, the routes are not known.
  const reporting = consumers.filter(({ idempotencyScope }) => idempotencyScope !== undefined);
  return reporting.flatMap(({ routing: running }): RehearsalFinding[] => {
    if (running === undefined) {
      const message = `"${name}" would skip every type except ${describeEventTypes(types)}, but the running release receives all types`;
      return skips ? [{ check, status: 'warning', message, fix: 'check that each type in use has a route' }] : [];
    }
    const findings: RehearsalFinding[] = [];
    const removed = running.types.filter((type) => !types.includes(type));
    const added = types.filter((type) => !running.types.includes(type));
    if (removed.length > 0) {
      findings.push({
        check,
        // The check of the messages finds those that would be rejected, but a skipped message is lost without a trace.
        status: skips ? 'error' : 'warning',
        message: `"${name}" would ${fateOf(skips)} ${describeEventTypes(removed)}, which the running release handles`,
        fix: 'keep the route until no producer sends this type and the backlog has none',
        acceptName: acceptNameOf(subscription, topic),
      });
    }
    if (added.length > 0) {
      findings.push({
        check,
        status: 'warning',
        message: `"${name}" adds ${describeEventTypes(added)}, which the running workers ${fateOf(running.skipsUnmatched)} until they are replaced`,
        fix: 'finish this rollout before a producer sends the new type',
      });
    }
    return findings;
  });
}
