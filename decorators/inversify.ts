// Entry point `pulsework/inversify`. Handler bindings live in a child container, so closing the runtime leaves the
// user's bindings intact.
import { Container } from 'inversify';
import type { AbstractNewable } from 'inversify';
import { ConfigurationError, PulseworkError } from '../src/index.js';
import type { HandlerClass, HandlerResolver } from '../src/index.js';

/** Marks inversify's binding and decorator errors, as opposed to errors thrown by constructors. */
const INVERSIFY_ERROR = Symbol.for('@inversifyjs/core/InversifyCoreError');

/**
 * Creates handler instances with an inversify container. Use one resolver per runtime.
 *
 * An existing binding in `container` or its ancestors is used as is. An unbound handler class becomes a singleton for
 * this runtime. Each class is resolved once, including asynchronous dependencies. When the runtime closes, the
 * resolver's own bindings are deactivated (`@preDestroy`, `onDeactivation`); `container` is unchanged.
 *
 * Missing bindings or decorators cause a ConfigurationError. A failing constructor or asynchronous dependency causes a
 * PulseworkError START_FAILED.
 *
 * @example
 * const runtime = await Runtime.start({ transport, handlers: [Billing], resolve: inversifyResolver(container) });
 */
export function inversifyResolver(container: Container): HandlerResolver {
  const child = new Container({ parent: container });
  const instances = new Map<HandlerClass, Promise<object>>();
  return {
    resolve(handlerClass) {
      const instance = instances.get(handlerClass) ?? instanceOf(handlerClass, child);
      instances.set(handlerClass, instance);
      return instance;
    },
    async close() {
      instances.clear();
      await child.unbindAllAsync();
    },
  };
}

async function instanceOf(handlerClass: HandlerClass, child: Container): Promise<object> {
  // The class is only a token here. It may be abstract and bound to another class.
  const token = handlerClass as AbstractNewable<object>;
  try {
    if (!child.isBound(token)) child.bind(token).toSelf().inSingletonScope();
    return await child.getAsync(token);
  } catch (error) {
    throw resolutionError(handlerClass, error);
  }
}

function resolutionError(handlerClass: HandlerClass, error: unknown): PulseworkError {
  const subject = `handler class ${handlerClass.name}`;
  const said = firstLine(error);
  if (typeof error === 'object' && error !== null && INVERSIFY_ERROR in error) {
    const remedy =
      'bind every dependency in the container given to inversifyResolver(), and put @injectable() on the class and @inject(token) on each constructor parameter';
    return new ConfigurationError([`${subject}: inversify could not create it: ${said} Remedy: ${remedy}`]);
  }
  return new PulseworkError('START_FAILED', `${subject} could not be created: ${said}`, { cause: error });
}

/** Inversify errors span many lines. The first line names the binding. */
function firstLine(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.split('\n', 1)[0] ?? text;
}
