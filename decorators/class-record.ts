// Decorator metadata, stored per class so that a subclass never changes its parent's metadata.
import { HANDLER_CLASS } from '../src/index.js';
import type { HandlerClassDefinition, HandlerMethod } from '../src/index.js';

const EMPTY: HandlerClassDefinition = { defaults: undefined, methods: [] };

export function recordDefaults(handlerClass: object, defaults: HandlerClassDefinition['defaults']): void {
  leave(handlerClass, { defaults, methods: recordOf(handlerClass).methods });
}

/** Replaces inherited metadata for the method. Several decorators on one method accumulate. */
export function recordMethod(handlerClass: object, added: HandlerMethod): void {
  const inherited = recordOf(Reflect.getPrototypeOf(handlerClass)).methods;
  const kept = recordOf(handlerClass).methods.filter(
    (known) => known.method !== added.method || !inherited.includes(known),
  );
  // Method decorators run before the class decorator, so any defaults found here belong to the parent.
  leave(handlerClass, { defaults: undefined, methods: [...kept, added] });
}

/** Returns the class's own record, or that of its nearest ancestor. */
function recordOf(handlerClass: { readonly [HANDLER_CLASS]?: HandlerClassDefinition } | null): HandlerClassDefinition {
  return handlerClass?.[HANDLER_CLASS] ?? EMPTY;
}

function leave(handlerClass: object, record: HandlerClassDefinition): void {
  Object.defineProperty(handlerClass, HANDLER_CLASS, { value: record, configurable: true });
}
