// Tells a plugin which class and method will receive a delivery.
import { PulseworkError } from '../base/errors.js';
import type { Delivery } from './delivery.js';
import type { HandlerDefinition } from './handler-definition.js';

/** A getter of the runtime's deliveries. It is registered, because a plugin may load another copy of this package. */
export const DECLARED_BY: unique symbol = Symbol.for('pulsework.declared-by') as never;

/**
 * Returns the class and the method that will receive a delivery, so that a plugin can read its own decorators. With
 * `when` or `whenProperty`, the method is that of the chosen route. The class is the one listed in `handlers`, even if it
 * inherits the method. Returns undefined for a handler without decorators, such as a workflow's trigger.
 * @throws PulseworkError ILLEGAL_STATE if the runtime did not create `delivery`, so that a guard never passes a copy.
 * @example
 * const declaration = declaredBy(delivery);
 * const roles = declaration && Reflect.getMetadata('roles', declaration.handlerClass.prototype, declaration.method);
 */
export function declaredBy(delivery: Delivery): HandlerDefinition['declaredBy'] {
  if (DECLARED_BY in delivery) return delivery[DECLARED_BY] as HandlerDefinition['declaredBy'];
  throw new PulseworkError('ILLEGAL_STATE', 'declaredBy() needs the delivery that the runtime created, not a copy');
}
