// Finds decorators that are on the wrong kind of class. It reads registered symbols, so that the runtime does not have
// to load the workflow engine.
import { HANDLER_CLASS, type HandlerClassDefinition } from './handler-definition.js';

/** The class property in which `@Workflow` stores its arguments. */
export const WORKFLOW_METADATA_KEY: unique symbol = Symbol.for('pulsework.workflow-class') as never;
/** The property in which `@Signal`, `@Query` and `@Update` store their arguments. */
export const WORKFLOW_METHODS_KEY: unique symbol = Symbol.for('pulsework.workflow-methods') as never;

export const STRAY_SUBSCRIBE_TEXT =
  '@Subscribe has no effect in a @Workflow class; use a startOn or signalOn trigger, or move the method to a @Handler class';

export function hasWorkflowDecorator(candidate: object): boolean {
  return Object.hasOwn(candidate, WORKFLOW_METADATA_KEY);
}

export function hasHandlerDecorator(candidate: object): boolean {
  const definition = Reflect.get(candidate, HANDLER_CLASS) as HandlerClassDefinition | undefined;
  return Object.hasOwn(candidate, HANDLER_CLASS) && definition?.defaults !== undefined;
}

/** Whether the class has `@Subscribe` methods, but no `@Handler`. */
export function hasStraySubscribe(candidate: object): boolean {
  return !hasHandlerDecorator(candidate) && hasMethodMetadata(candidate, HANDLER_CLASS);
}

/** Whether the class has `@Signal`, `@Query` or `@Update` methods, but no `@Workflow`. */
export function hasStrayWorkflowMethod(candidate: object): boolean {
  return !hasWorkflowDecorator(candidate) && hasMethodMetadata(candidate, WORKFLOW_METHODS_KEY);
}

/** Standard decorators write to the class's metadata object, and experimental ones to the class. */
function hasMethodMetadata(candidate: object, key: symbol): boolean {
  return key in candidate || key in metadataOf(candidate);
}

/** The object that the standard decorators of a class share. It is empty without them. */
export function metadataOf(candidate: object): object {
  const { metadata = Symbol.for('Symbol.metadata') } = Symbol as { readonly metadata?: symbol };
  return Object(Reflect.get(candidate, metadata)) as object;
}
