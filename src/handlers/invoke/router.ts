// Chooses the route of a message. It runs before plugins and idempotency, so that an unmatched message leaves no record
// and can run later, once it has a route.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { describeValue } from '../../core/base/errors.js';
import { isEventType, type EventType } from '../../core/handler/routing.js';
import { skip, type Skip } from '../../core/outcome/outcome.js';
import { DecodeFailure, SchemaMismatch } from '../base/payload.js';
import { describeTypeLocation, type RoutingPlan } from '../plan/routes.js';
import { eventTypesOfSchema, type SchemaEventTypes } from '../plan/schema-event-types.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import type { ChosenRoute, HandlerRun } from './handler-run.js';

/** Replaces the payload of a message that `unmatched: 'skip'` discards. */
export class SkippedMessage {
  readonly outcome: Skip;

  constructor(reason: string) {
    this.outcome = skip(reason);
  }
}

type UnmatchedMessage = DecodeFailure | SkippedMessage;

export class Router {
  readonly #isByProperty: boolean;
  readonly #path: readonly string[];
  readonly #location: string;
  readonly #skipsUnmatched: boolean;
  readonly #routeByType: Map<unknown, ChosenRoute> = new Map();
  readonly #typesBySchema: Map<StandardSchemaV1, SchemaEventTypes> = new Map();

  constructor(routing: RoutingPlan, skipsUnmatched: boolean) {
    this.#isByProperty = routing.by === 'property';
    this.#path = routing.path;
    this.#location = describeTypeLocation(routing);
    this.#skipsUnmatched = skipsUnmatched;
    for (const { types, ...route } of routing.routes) {
      for (const type of types) this.#routeByType.set(type, { type, ...route });
    }
  }

  /** Call before decoding, because a message of an unknown type can have another format. Sets the route of the run. */
  routeByProperty({ properties }: ArrivedMessage, run: HandlerRun): UnmatchedMessage | undefined {
    return this.#isByProperty ? this.#choose(this.#typeIn(properties), run) : undefined;
  }

  /** Sets the route of the run and returns `decoded`, or returns its replacement. */
  routeByPayload(decoded: unknown, run: HandlerRun): unknown {
    if (this.#isByProperty) return decoded;
    if (decoded instanceof DecodeFailure) return this.#unknownTypeOr(decoded);
    if (decoded === null && this.#skipsUnmatched) return new SkippedMessage('no route matches a tombstone');
    return this.#choose(this.#typeIn(decoded), run) ?? decoded;
  }

  #choose(type: unknown, run: HandlerRun): UnmatchedMessage | undefined {
    run.route = this.#routeByType.get(type);
    if (run.route !== undefined) return undefined;
    // These are never skipped, or a misspelled name would discard the whole topic.
    return isEventType(type) ? this.#unmatched(type) : new DecodeFailure(`no event type in ${this.#location}`);
  }

  #unmatched(type: EventType): UnmatchedMessage {
    const reason = `no route matches ${this.#location} with ${describeValue(type)}`;
    return this.#skipsUnmatched ? new SkippedMessage(reason) : new DecodeFailure(reason);
  }

  /** A schema rejects the types that it does not list. Other faults matter unless the handler skips the type. */
  #unknownTypeOr(failure: DecodeFailure): UnmatchedMessage {
    if (!(failure instanceof SchemaMismatch)) return failure;
    const type = this.#typeIn(failure.value);
    if (!isEventType(type) || this.#routeByType.has(type)) return failure;
    const isTypeRejected = failure.issues.some(({ path = [] }) =>
      path.every((part, at) => (typeof part === 'object' ? part.key : part) === this.#path[at]),
    );
    const isUnmatched = isTypeRejected || (this.#skipsUnmatched && !this.#mayBecomeRoutedType(type, failure.schema));
    return isUnmatched ? this.#unmatched(type) : failure;
  }

  /** Routes match the schema's output, which an invalid message lacks. A schema may rename a type, or change its case. */
  #mayBecomeRoutedType(type: EventType, schema: StandardSchemaV1): boolean {
    const types = this.#typesBySchema.get(schema) ?? eventTypesOfSchema(schema, this.#path);
    this.#typesBySchema.set(schema, types);
    if (types.listed.includes(type)) return false;
    if (types.isComputed || !types.isOpen) return true;
    const fold = (each: unknown): string => String(each).trim().toLowerCase();
    return [...this.#routeByType.keys()].some((routed) => fold(routed) === fold(type));
  }

  #typeIn(root: unknown): unknown {
    let value = root;
    for (const name of this.#path) value = (value as Readonly<Record<string, unknown>> | null | undefined)?.[name];
    return value;
  }
}
