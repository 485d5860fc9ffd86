// The `@Handler` class decorator.
import type { HandlerClass, HandlerOptions } from '../src/index.js';
import { recordDefaults } from './class-record.js';

/** Defaults for all handler methods in a class. `@Subscribe` can override each option. */
export interface HandlerClassDefaults extends HandlerOptions {
  /** The subscription name for methods that do not set their own. */
  readonly subscription?: string | undefined;
}

/**
 * Marks a class for `Runtime.start({ handlers: [...] })`, which validates all handlers and reports their problems
 * together. A subclass inherits handler methods but needs its own `@Handler`, so that class-level subscriptions and
 * limits are never inherited by accident.
 *
 * Requires `"experimentalDecorators": true` in tsconfig.json. `emitDecoratorMetadata` is not needed.
 *
 * @example
 * ```ts
 * @Handler({ subscription: 'billing' })
 * class Billing {
 *   @Subscribe(orders)
 *   async charge({ payload }: Delivery<Order>): Promise<Outcome> {
 *     await payments.charge(payload);
 *     return success();
 *   }
 * }
 * ```
 */
export function Handler(defaults: HandlerClassDefaults = {}): (handlerClass: HandlerClass) => void {
  return (handlerClass) => recordDefaults(handlerClass, defaults);
}
