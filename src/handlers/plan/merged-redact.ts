// Gives a handler method every `redact` that its decorators, its class and its base classes declare.
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import { combineRedact, isRedact, type Redact } from '../../core/outcome/redaction.js';
import { declaredOptionsOf, type DeclaredOptions } from './declared-options.js';

/** The routes of a handler share their log and their dead letters, so the rules of all of them apply. */
export function withMergedRedact(definition: HandlerDefinition): HandlerDefinition {
  const { options, routes, source } = definition;
  const rules = (routes ?? [definition]).flatMap(({ declaredBy }) =>
    declaredBy === undefined ? [] : rulesOf(declaredOptionsOf(declaredBy, source)),
  );
  // An invalid option stays, so that validation reports it.
  if (rules.length === 0 || (options.redact !== undefined && !isRedact(options.redact))) return definition;
  return { ...definition, options: { ...options, redact: combineRedact(rules) } };
}

/** An empty list drops the farther declarations on purpose. Those were never validated, so only their valid parts count. */
function rulesOf(declared: readonly DeclaredOptions[]): readonly Redact[] {
  const rules: Redact[] = [];
  for (const { options } of declared) {
    const { redact } = options;
    if (typeof redact === 'function') rules.push(redact);
    if (!Array.isArray(redact)) continue;
    if (redact.length === 0) break;
    rules.push(redact.filter((pattern) => pattern instanceof RegExp));
  }
  return rules;
}
