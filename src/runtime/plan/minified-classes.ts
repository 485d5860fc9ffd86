// Keeps the idempotency keys of a handler class stable when a minifier renames the class in each build.
import type { HandlerDefinition, Source } from '../../core/handler/handler-definition.js';
import { isTopic } from '../../core/message/topic.js';
import { Effects } from '../effects/effects.js';
import { Idempotency } from '../effects/idempotent.js';

/** Three characters give a minifier over 200,000 names. */
export function looksMinified(className: string): boolean {
  return className.length <= 3;
}

/** Stands for the method in the scope of a handler with routes, because their methods come and go. */
export const ROUTED_METHODS = '*';

/** Whether the handler is named after a minified class. */
export function hasMinifiedName({ name, declaredBy }: HandlerDefinition): boolean {
  const className = declaredBy?.handlerClass.name;
  // The name is not validated yet.
  if (className === undefined || typeof (name as unknown) !== 'string') return false;
  return looksMinified(className) && name.split(/[.@]/)[0] === className;
}

/** The source is part of the scope, because classes on different topics may share a subscription and a method name. */
export function stableScopeOf({ subscription, source }: HandlerDefinition, method: string | symbol): string {
  return `${subscription}/${String(method)}@${sourceName(source)}`;
}

export function withStableIdempotencyScope(definition: HandlerDefinition, method: string | symbol): HandlerDefinition {
  const scope = stableScopeOf(definition, method);
  const options = { ...definition.options };
  if (options.idempotent instanceof Idempotency) options.idempotent = options.idempotent.withStableScope(scope);
  if (options.effects instanceof Effects) options.effects = options.effects.withStableScope(scope);
  return { ...definition, options };
}

/** The source is not validated yet. */
function sourceName(source: Source | undefined): string {
  if (typeof source === 'string') return source;
  if (isTopic(source)) return source.name;
  if (Array.isArray(source)) return source.map(sourceName).sort().join(',');
  return String((source as { readonly pattern?: RegExp } | undefined)?.pattern);
}
