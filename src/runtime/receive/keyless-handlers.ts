// Marks the handlers that Pulsework orders by key although the application has asked for no order.
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';

/** See `SubscriptionSpec.mayLackKeys`. */
export const handlersThatNeedNoKeys: WeakSet<HandlerDefinition> = new WeakSet();
