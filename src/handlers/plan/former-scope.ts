// The scope that release 2.0.0 gave a handler without a `scope`. Errors print it, because it keeps the handler's records.
import {
  HANDLER_CLASS,
  type HandlerClassDefinition,
  type HandlerDefinition,
  type Source,
} from '../../core/handler/handler-definition.js';
import { isTopic } from '../../core/message/topic.js';
import type { IdempotencyScope } from '../effects/idempotency-key.js';

/** A class with such a short name counted as minified, and its name was left out of the scope. */
const MAX_MINIFIED_NAME_LENGTH = 3;

export function formerDefaultScope(subscription: string, handler: string): string {
  return `${subscription}/${handler}`;
}

/** The definition is not validated yet. */
export function formerScopeOf(definition: HandlerDefinition): IdempotencyScope {
  const { name, subscription, source, declaredBy, routes } = definition;
  const method = routes === undefined ? String(declaredBy?.method) : '*';
  const scope = hasMinifiedName(definition)
    ? `${subscription}/${method}@${sourceName(source)}`
    : formerDefaultScope(subscription, name);
  return routes === undefined ? scope : { perEventType: scope };
}

/** The option as a user writes it, such as `scope: 'charges'`. */
export function scopeAsCode(scope: IdempotencyScope): string {
  return typeof scope === 'string' ? `scope: ${quote(scope)}` : `scope: { perEventType: ${quote(scope.perEventType)} }`;
}

function quote(text: string): string {
  return `'${text.replaceAll(/['\\]/g, '\\$&')}'`;
}

function hasMinifiedName({ name, declaredBy, routes }: HandlerDefinition): boolean {
  if (declaredBy === undefined || typeof (name as unknown) !== 'string') return false;
  const { handlerClass } = declaredBy;
  if (handlerClass.name.length > MAX_MINIFIED_NAME_LENGTH) return false;
  if (routes !== undefined) return name.split(/[.@]/)[0] === handlerClass.name;
  const { defaults } = Reflect.get(handlerClass, HANDLER_CLASS) as HandlerClassDefinition;
  return Reflect.get(defaults ?? {}, 'name') === undefined;
}

function sourceName(source: Source | undefined): string {
  if (typeof source === 'string') return source;
  if (isTopic(source)) return source.name;
  if (Array.isArray(source)) return source.map(sourceName).sort().join(',');
  return String((source as { readonly pattern?: RegExp } | undefined)?.pattern);
}
