// Lets a workflow test use a resolver function that knows only the workflow classes.
import type { HandlerResolver, ResolvableClass } from '../../handlers/plan/handler-resolver.js';

/** Constructs a handler class without parameters directly if `resolve` does not return an instance of it. */
export function withConstructorFallback(
  resolve: HandlerResolver | undefined,
  handlers: readonly unknown[],
): HandlerResolver | undefined {
  if (typeof resolve !== 'function') return resolve;
  return async (type: ResolvableClass): Promise<object> => {
    if (type.length > 0 || !handlers.includes(type)) return resolve(type);
    const instance = await (async () => resolve(type))().catch(() => undefined);
    return instance instanceof type ? instance : new type();
  };
}
