// Gives the handlers of a class their instance: one for all runs, or a new one for each run.
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import type { Logger } from '../../ports/logger.js';
import { startFailedError } from '../base/lifecycle.js';
import { validateInstance, type ClassHandlers, type ScopedCall } from '../plan/handler-classes.js';
import type { Resolver } from '../plan/handler-resolver.js';
import { RunScope } from './run-scope.js';
import { singletonGate } from './singleton-gate.js';

export interface ResolvedClass {
  /**
   * For a command that must fail instead of waiting for a singleton. Call it once the references are set.
   * @throws PulseworkError START_FAILED
   */
  createSingletons(): Promise<void> | undefined;
}

/** Binds the handlers to a single instance, or to an instance per run if the class is message-scoped. */
export async function resolveClassHandlers(
  handlers: ClassHandlers,
  resolver: Resolver,
  logger: Logger,
): Promise<ResolvedClass> {
  const { handlerClass, name, scope } = handlers;
  if (await resolver.lacksInheritedInjections(handlerClass)) {
    logger.warn(MISTAKE_WARNINGS.inheritedInjections, { handler: name });
  }
  if (scope === 'singleton' || !(await resolver.isScoped(handlerClass, scope === 'message'))) {
    handlers.bind(await resolver.resolve(handlerClass));
    return { createSingletons: () => undefined };
  }
  handlers.bindScoped(createScopedCall(handlers, resolver, logger));
  return {
    createSingletons: () =>
      resolver.createSingletons(handlerClass)?.catch((error: unknown) => {
        throw startFailedError(`a singleton of class ${handlerClass.name} could not be created`, error);
      }),
  };
}

function createScopedCall(
  { handlerClass, name, methods }: ClassHandlers,
  resolver: Resolver,
  logger: Logger,
): ScopedCall {
  const awaitSingletons = singletonGate(name, () => resolver.createSingletons(handlerClass), logger);
  return async (method, input) => {
    const run = new RunScope(input);
    const outage = await awaitSingletons(run);
    if (outage !== undefined) return outage;
    try {
      const resolved = run.use(await resolver.resolveScoped(handlerClass, run));
      return await validateInstance(handlerClass, resolved, methods)[method]?.(input);
    } finally {
      await run.dispose(logger);
    }
  };
}
