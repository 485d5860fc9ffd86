// Describes the routes of a handler, for `explain`, AsyncAPI and the status of a worker.
import { describeEventTypes, type EventType } from '../../core/handler/routing.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** How a handler with `when` or `whenProperty` divides its messages. @advanced */
export interface RoutingExplanation {
  /** Whether the event type is a payload field or a message property. */
  readonly by: 'field' | 'property';
  /** The name of the field or property. Dots separate nested fields. */
  readonly name: string;
  /** `method` is undefined without decorators. */
  readonly routes: readonly { readonly types: readonly EventType[]; readonly method: string | undefined }[];
  /** What happens to other event types. `fail` is a permanent failure. */
  readonly unmatched: 'fail' | 'skip';
}

export function explainRouting({ routing, unmatched }: HandlerPlan): RoutingExplanation | undefined {
  if (routing === undefined) return undefined;
  const routes = routing.routes.map(({ types, method }) => ({ types, method }));
  return { by: routing.by, name: routing.path.join('.'), routes, unmatched };
}

export function formatRouteLines(routing: RoutingExplanation | undefined): string[] {
  if (routing === undefined) return [];
  const { by, name, routes, unmatched } = routing;
  return [
    ...routes.map(
      ({ types, method }, at) => `${by} ${name} is ${describeEventTypes(types)}: ${method ?? `route ${at + 1}`}`,
    ),
    `other types: ${unmatched === 'skip' ? 'skipped' : 'fail without a retry'}`,
  ];
}
