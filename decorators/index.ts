// Entry point `pulsework/decorators`, an alternative syntax for defineHandler(). Decorators only store metadata on the
// class, under a key that core exports. All logic and validation stay in the runtime.
export { Handler } from './handler.js';
export type { HandlerClassDefaults } from './handler.js';
export { Subscribe } from './subscribe.js';
export type { BatchMethodDecorator, HandlerMethodDecorator, SubscribeOptions } from './subscribe.js';
