// Routes: functions that share one subscription, and each receive some types of event.
import { describeValue } from '../base/errors.js';

/** The value of the payload field or message property that selects a route. */
export type EventType = string | number | boolean;

interface UntypedMatch {
  readonly [field: string]: EventType | readonly EventType[] | UntypedMatch;
}

type FieldName<P> = P extends unknown ? keyof P : never;
type FieldValue<P, Name> = P extends unknown ? P[Name & keyof P] : never;
type ObjectMatch<P> = [P] extends [never]
  ? never
  : { readonly [Name in FieldName<P>]?: FieldMatch<FieldValue<P, Name>> };
type FieldMatch<V> = unknown extends V
  ? UntypedMatch[string]
  : | Extract<V, EventType>
    | readonly Extract<V, EventType>[]
    | ObjectMatch<Exclude<Extract<V, object>, readonly unknown[]>>;

/** The `when` option for payloads of type `P`: one field, with a value or an array of values. @advanced */
export type PayloadMatch<P> = unknown extends P ? UntypedMatch : ObjectMatch<Extract<P, object>>;

/**
 * The payloads of type `P` that the `when` option `When` selects.
 * @example
 * type Paid = MatchedPayload<PayloadOf<typeof events>, { type: 'paid' }>;
 */
export type MatchedPayload<P, When> = unknown extends P
  ? P
  : [When] extends [EventType | readonly EventType[]]
    ? P & (When extends readonly (infer Item)[] ? Item : When)
    : P extends object
      ? WithField<P, keyof When & keyof P, MatchedPayload<P[keyof When & keyof P], When[keyof When]>>
      : never;

type WithField<P, Name extends keyof P, Value> = [Name] extends [never]
  ? never
  : [Value] extends [never]
    ? never
    : [P[Name]] extends [Value]
      ? P
      : P & { readonly [Field in Name]: Value };

/** The `whenProperty` option: one message property, with a value or an array of values. @advanced */
export type PropertyMatch = Readonly<Record<string, string | readonly string[]>>;

/** The key of a delivery's event type. It is undefined unless the handler has routes. */
export const EVENT_TYPE: unique symbol = Symbol('pulsework.event-type');

export function eventTypeOf(delivery: object): EventType | undefined {
  return (delivery as { readonly [EVENT_TYPE]?: EventType })[EVENT_TYPE];
}

export function isEventType(value: unknown): value is EventType {
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

/** `"created", "paid"` */
export function describeEventTypes(types: readonly EventType[]): string {
  return types.map((type) => describeValue(type)).join(', ');
}
