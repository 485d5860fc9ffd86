// Merges the definitions that have `when` or `whenProperty` into one handler per subscription, and plans its routes.
import { describeValue } from '../../core/base/errors.js';
import { isObjectLiteral } from '../../core/base/is-object-literal.js';
import { OptionChecker } from '../../core/base/options.js';
import type {
  HandlerDefinition,
  HandlerFunction,
  HandlerOptions,
  RouteDefinition,
} from '../../core/handler/handler-definition.js';
import { describeEventTypes, isEventType, type EventType } from '../../core/handler/routing.js';

export interface RoutePlan {
  readonly types: readonly EventType[];
  /** Undefined without decorators. */
  readonly method: string | undefined;
  readonly declaredBy: RouteDefinition['declaredBy'];
  readonly handle: HandlerFunction<unknown>;
}

/** Where a message has its event type. */
interface TypeLocation {
  readonly by: 'field' | 'property';
  /** The name of the property, or the fields that lead from the payload to the type. */
  readonly path: readonly string[];
}

export interface RoutingPlan extends TypeLocation {
  readonly routes: readonly RoutePlan[];
}

interface RouteMatch extends TypeLocation {
  readonly types: readonly EventType[];
}

/** `field "event.type"` or `property "event-type"`. */
export function describeTypeLocation({ by, path }: TypeLocation): string {
  return `${by} ${JSON.stringify(path.join('.'))}`;
}

export function isRoute({ when, whenProperty }: Pick<RouteDefinition, 'when' | 'whenProperty'>): boolean {
  return when !== undefined || whenProperty !== undefined;
}

/** Returns the definitions of each handler, in the order of their first ones. */
export function groupRoutes(
  definitions: readonly HandlerDefinition[],
): (readonly [HandlerDefinition, ...HandlerDefinition[]])[] {
  const groups = new Map<unknown, [HandlerDefinition, ...HandlerDefinition[]]>();
  for (const [at, definition] of definitions.entries()) {
    const key = isRoute(definition) ? JSON.stringify([definition.name, definition.subscription]) : at;
    groups.set(key, [...(groups.get(key) ?? []), definition]);
  }
  return [...groups.values()];
}

/** The result can be planned again, as a redrive in a running worker does. */
export function mergeRoutes(group: readonly [HandlerDefinition, ...HandlerDefinition[]]): HandlerDefinition {
  const [first] = group;
  if (!isRoute(first)) return first;
  const options = { ...first.options, publishes: mergeOutputs(group) };
  return { ...first, options, when: undefined, whenProperty: undefined, routes: group };
}

/** The handler may publish to every topic that one of its routes lists. An invalid list is left for the option check. */
function mergeOutputs(group: readonly HandlerDefinition[]): HandlerOptions['publishes'] {
  const lists = group.map(({ options }) => options.publishes);
  const invalidAt = lists.findIndex((list) => !Array.isArray(list));
  return invalidAt >= 0 ? lists[invalidAt] : [...new Set(lists.flatMap((list) => list ?? []))];
}

export function findRouteProblems(group: readonly [HandlerDefinition, ...HandlerDefinition[]]): readonly string[] {
  const [first, ...others] = group;
  if (!isRoute(first)) return [];
  const check = new OptionChecker(`handler ${JSON.stringify(first.name)}`);
  if (group.some(({ batch }) => batch !== undefined)) {
    check.problem('a batch mixes event types, so "batch" cannot be used with "when" or "whenProperty"; remove one');
  }
  for (const other of others) {
    check.required(other, { handle: 'a function' });
    check.function('handle', other.handle);
    const differing = differingOptions(first, other).map((name) => JSON.stringify(name));
    if (differing.length === 0) continue;
    const remedy = first.declaredBy === undefined ? 'pass' : 'set options in @Handler, or pass';
    check.problem(
      `${labelOf(first, group)} and ${labelOf(other, group)} share a subscription, but differ in ${differing.join(', ')}; ${remedy} the same object to both`,
    );
  }
  const unlisted = group.filter(({ options }) => options.publishes === undefined);
  for (const route of unlisted.length < group.length ? unlisted : []) {
    check.problem(
      `${labelOf(route, group)} has no "publishes", but another route has; list its outputs, or set publishes: [] if it has none`,
    );
  }
  checkMatches(group, check);
  return check.problems;
}

/** The routes must have passed `findRouteProblems`. */
export function planRouting({ routes = [] }: HandlerDefinition): RoutingPlan | undefined {
  const planned = routes.map((route) => ({ route, match: readMatch(route) as RouteMatch }));
  const [first] = planned;
  if (first === undefined) return undefined;
  return {
    by: first.match.by,
    path: first.match.path,
    routes: planned.map(({ route: { declaredBy, handle }, match }) => ({
      types: match.types,
      method: declaredBy && String(declaredBy.method),
      declaredBy,
      handle: handle as HandlerFunction<unknown>,
    })),
  };
}

function checkMatches(routes: readonly RouteDefinition[], check: OptionChecker): void {
  const earlier: (RouteMatch & { readonly label: string })[] = [];
  for (const route of routes) {
    const label = labelOf(route, routes);
    const match = readMatch(route);
    if (typeof match === 'string') {
      check.problem(`${label}: ${match}`);
      continue;
    }
    for (const other of earlier) {
      const own = describeTypeLocation(match);
      const others = describeTypeLocation(other);
      const common = match.types.filter((type) => other.types.includes(type));
      if (match.by !== other.by || !isSameValue(match.path, other.path)) {
        check.problem(
          `${other.label} matches ${others} and ${label} matches ${own}, so one message can match both; use the same one in each`,
        );
      } else if (common.length > 0) {
        check.problem(
          `${other.label} and ${label} both match ${own} with ${describeEventTypes(common)}; give each type one route`,
        );
      }
    }
    earlier.push({ ...match, label });
  }
}

/** Returns the problem if the options are invalid. */
function readMatch({ when, whenProperty }: RouteDefinition): RouteMatch | string {
  if (when !== undefined && whenProperty !== undefined) return 'use either "when" or "whenProperty"';
  const by = when === undefined ? 'property' : 'field';
  const path: string[] = [];
  let value: unknown = when === undefined ? whenProperty : when;
  while (isObjectLiteral(value) && Object.keys(value).length === 1) {
    const [name = ''] = Object.keys(value);
    path.push(name);
    value = value[name];
  }
  const values: unknown[] = [...new Set([value].flat())];
  const types: EventType[] = values.filter(isEventType).filter((type) => by === 'field' || typeof type === 'string');
  const isPathValid = by === 'field' ? path.length > 0 : path.length === 1;
  if (isPathValid && types.length > 0 && types.length === values.length) return { by, path, types };
  const got = isObjectLiteral(value) ? `${Object.keys(value).length} names` : describeValue(value);
  return by === 'field'
    ? `"when" must name one field and its value or values, such as { type: 'paid' }, got ${got}`
    : `"whenProperty" must name one property and its string or strings, such as { type: 'paid' }, got ${got}`;
}

function labelOf(route: RouteDefinition, routes: readonly RouteDefinition[]): string {
  const { declaredBy } = route;
  return declaredBy === undefined ? `route ${routes.indexOf(route) + 1}` : `method ${String(declaredBy.method)}`;
}

function differingOptions(a: HandlerDefinition, b: HandlerDefinition): string[] {
  const settingsOf = ({ source, payload, codec, options }: HandlerDefinition): Record<string, unknown> => ({
    source,
    payload,
    codec,
    ...options,
    publishes: undefined,
  });
  const one = settingsOf(a);
  const other = settingsOf(b);
  return Object.keys({ ...one, ...other }).filter((name) => !isSameValue(one[name], other[name]));
}

/** Functions and class instances are compared by identity, because their state is hidden. */
function isSameValue(a: unknown, b: unknown, depth = 0): boolean {
  if (a === b) return true;
  if (a instanceof RegExp && b instanceof RegExp) return String(a) === String(b);
  // Two plugins or schemas may be cyclic, and no option nests this deeply.
  if (depth > 4) return false;
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, at) => isSameValue(item, b[at], depth + 1));
  }
  if (!isObjectLiteral(a) || !isObjectLiteral(b)) return false;
  return Object.keys({ ...a, ...b }).every((name) => isSameValue(a[name], b[name], depth + 1));
}
