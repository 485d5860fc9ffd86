// Compares the routes of each handler with the event types that its schemas allow.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';
import { describeEventTypes, isEventType, type EventType } from '../../core/handler/routing.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import { describeTypeLocation, type RoutingPlan } from '../../runtime/plan/routes.js';
import { createFinding, type Finding } from './finding.js';

interface SchemaNode {
  readonly type?: unknown;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly SchemaNode[];
  readonly oneOf?: readonly SchemaNode[];
  readonly properties?: Readonly<Record<string, SchemaNode>>;
}

export function routingFindings(plans: readonly HandlerPlan[]): Finding[] {
  return plans.flatMap((plan) =>
    plan.routing === undefined ? [] : [...typeFindings(plan, plan.routing), ...orderFindings(plan, plan.routing)],
  );
}

function typeFindings({ name, readers, patternReader, unmatched }: HandlerPlan, routing: RoutingPlan): Finding[] {
  const routed = routing.routes.flatMap(({ types }) => types);
  const schemas = routing.by === 'property' ? [] : [...readers.values(), patternReader].filter((each) => !!each);
  const allowed = [...new Set(schemas.flatMap(({ schema }) => typesOfSchema(schema, routing.path)))];
  const subject = `handler ${JSON.stringify(name)}`;
  const unrouted = allowed.filter(isEventType).filter((type) => !routed.includes(type));
  const isClosed = allowed.length > 0 && !allowed.includes(undefined);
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

/** Contains undefined if the schema does not list all its types. */
function typesOfSchema(schema: StandardSchemaV1 | undefined, path: readonly string[]): (EventType | undefined)[] {
  const { jsonSchema } = (schema?.['~standard'] ?? {}) as Partial<StandardJSONSchemaV1.Props>;
  try {
    const root = jsonSchema?.output({ target: 'draft-07', libraryOptions: { unrepresentable: 'any' } });
    return typesAt(root, path);
  } catch {
    // The validator cannot describe its output.
    return [undefined];
  }
}

function typesAt(node: SchemaNode | undefined, path: readonly string[]): (EventType | undefined)[] {
  if (node === undefined) return [undefined];
  if (node.type === 'null') return [];
  const variants = node.oneOf ?? node.anyOf;
  if (variants !== undefined) return variants.flatMap((variant) => typesAt(variant, path));
  const [name, ...rest] = path;
  if (name !== undefined) return typesAt(node.properties?.[name], rest);
  return (node.enum ?? [node.const]).map((value) => (isEventType(value) ? value : undefined));
}
