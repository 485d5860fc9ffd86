// Decorator metadata, stored per class so that a subclass never changes its parent's metadata.
import { HANDLER_CLASS, type HandlerClassDefinition, type HandlerMethod } from '../src/index.js';

const EMPTY_CLASS_DEFINITION: HandlerClassDefinition = { defaults: undefined, methods: [] };

// A standard method decorator cannot reach its class, only a metadata object that it shares with the class decorator.
// TypeScript creates that object only if this symbol exists. esbuild and Babel fall back to the same registered symbol.
const METADATA_SYMBOL = ((Symbol as { metadata?: symbol }).metadata ??= Symbol.for('Symbol.metadata'));

/** @param metadata the class's metadata object, with standard decorators. */
export function recordDefaults(
  handlerClass: object,
  defaults: HandlerClassDefinition['defaults'],
  metadata: object | undefined,
): void {
  const standard = metadata === undefined ? methodsOnlyInMetadata(handlerClass) : recordOf(metadata).methods;
  const others = recordOf(handlerClass).methods.filter(
    (known) => !standard.some(({ method }) => method === known.method),
  );
  const replacedDefaults = ownDefaultsOf(handlerClass);
  storeRecord(handlerClass, {
    defaults,
    methods: [...others, ...standard],
    ...(replacedDefaults && { replacedDefaults }),
  });
}

/** The options of every `@Handler` that the class itself has had, the latest first. */
function ownDefaultsOf(handlerClass: object): HandlerClassDefinition['replacedDefaults'] {
  const { defaults, replacedDefaults = [] } = recordOf(handlerClass);
  if (defaults === undefined || !Object.hasOwn(handlerClass, HANDLER_CLASS)) return undefined;
  return [defaults, ...replacedDefaults];
}

/** `Handler(options)(Class)` passes no metadata, although standard decorators may have left the methods only there. */
function methodsOnlyInMetadata(handlerClass: object): readonly HandlerMethod[] {
  if (Object.hasOwn(handlerClass, HANDLER_CLASS) || !Object.hasOwn(handlerClass, METADATA_SYMBOL)) return [];
  const metadata = (Reflect.get(handlerClass, METADATA_SYMBOL) ?? {}) as object;
  // The record of a parent class is newer than the parent's metadata.
  const outdated = recordOf(Reflect.getPrototypeOf(metadata)).methods.filter((inherited) =>
    recordOf(handlerClass).methods.some(({ method }) => method === inherited.method),
  );
  return recordOf(metadata).methods.filter((known) => !outdated.includes(known));
}

/** Uses the registered symbol, so that a container integration does not have to load the workflow engine. */
export function isWorkflowClass(candidate: object): boolean {
  return Symbol.for('pulsework.workflow-class') in candidate;
}

/** Whether the class or an ancestor has `@Handler` or `@Subscribe`. */
export function isDecorated(candidate: object): boolean {
  return (
    recordOf(candidate) !== EMPTY_CLASS_DEFINITION ||
    recordOf(Reflect.get(candidate, METADATA_SYMBOL) as object | null) !== EMPTY_CLASS_DEFINITION
  );
}

/**
 * Replaces inherited metadata for the method. Several decorators on one method accumulate.
 * @param handlerClass the class or its metadata object. Both inherit from the parent's.
 */
export function recordMethod(handlerClass: object, added: HandlerMethod): void {
  const inherited = recordOf(Reflect.getPrototypeOf(handlerClass)).methods;
  const kept = recordOf(handlerClass).methods.filter(
    (known) => known.method !== added.method || !inherited.includes(known),
  );
  // Method decorators run before the class decorator, so any defaults found here belong to the parent.
  storeRecord(handlerClass, { defaults: undefined, methods: [...kept, added] });
}

/** Returns the class's own record, or that of its nearest ancestor. */
function recordOf(handlerClass: { readonly [HANDLER_CLASS]?: HandlerClassDefinition } | null): HandlerClassDefinition {
  return handlerClass?.[HANDLER_CLASS] ?? EMPTY_CLASS_DEFINITION;
}

function storeRecord(handlerClass: object, record: HandlerClassDefinition): void {
  Object.defineProperty(handlerClass, HANDLER_CLASS, { value: record, configurable: true });
}
