// Compares the routes of each handler with the event types that its schemas allow.
import { describeEventTypes } from '../../../core/handler/routing.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { describeTypeLocation, type RoutingPlan } from '../../../handlers/plan/routes.js';
import { eventTypesOfSchema } from '../../../handlers/plan/schema-event-types.js';
import { createFinding, type Finding } from './finding.js';

export function routingFindings(plans: readonly HandlerPlan[]): Finding[] {
  return plans.flatMap((plan) =>
    plan.routing === undefined ? [] : [...typeFindings(plan, plan.routing), ...orderFindings(plan, plan.routing)],
  );
}

function typeFindings({ name, readers, patternReader, unmatched }: HandlerPlan, routing: RoutingPlan): Finding[] {
  const routed = routing.routes.flatMap(({ types }) => types);
  const schemas = routing.by === 'property' ? [] : [...readers.values(), patternReader].filter((each) => !!each);
  const types = schemas.map(({ schema }) => eventTypesOfSchema(schema, routing.path));
  const allowed = [...new Set(types.flatMap(({ listed }) => listed))];
  const subject = `handler ${JSON.stringify(name)}`;
  const unrouted = allowed.filter((type) => !routed.includes(type));
  const isClosed = allowed.length > 0 && !types.some(({ isOpen }) => isOpen);
  const impossible = isClosed ? routed.filter((type) => !allowed.includes(type)) : [];
  const findings: Finding[] = [];
  if (unrouted.length > 0 && unmatched !== 'skip') {
    const message = `${subject} has no route for ${describeEventTypes(unrouted)}, which its schema allows, so these messages fail`;
    findings.push(createFinding('schemas', 'warning', message, "add a route, or set unmatched: 'skip'"));
  }
  if (impossible.length > 0) {
    const message = `${subject} has a route for ${describeEventTypes(impossible)}, which its schema rejects`;
    findings.push(createFinding('schemas', 'warning', message, 'correct "when", or add the type to the schema'));
  }
  const message = `${subject} routes ${describeEventTypes(routed)} by ${describeTypeLocation(routing)}`;
  return findings.length > 0 ? findings : [{ check: 'schemas', status: 'ok', message }];
}

function orderFindings({ name, ordering }: HandlerPlan, { routes }: RoutingPlan): Finding[] {
  if (ordering !== 'none' || routes.length === 1) return [];
  const message = `handler ${JSON.stringify(name)} has no "ordering", so the events of one key can run out of order`;
  const fix = "if their order matters, set type: 'key-shared' and ordering: 'key'";
  return [{ ...createFinding('topics', 'warning', message, fix), isOptional: true }];
}
