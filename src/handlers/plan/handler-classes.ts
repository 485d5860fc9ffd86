// Converts decorated classes to handler definitions and binds their methods to instances.
import { pluralize } from '../../core/base/pluralize.js';
import {
  hasHandlerDecorator,
  STRAY_SUBSCRIBE_TEXT,
  hasStraySubscribe,
  hasStrayWorkflowMethod,
  hasWorkflowDecorator,
} from '../../core/handler/class-kinds.js';
import {
  HANDLER_CLASS,
  type HandlerClass,
  type HandlerClassDefinition,
  type HandlerDefinition,
  type HandlerFunction,
  type HandlerMethod,
} from '../../core/handler/handler-definition.js';
import { PulseworkError, describeValue } from '../../core/base/errors.js';
import { withoutUndefined, OptionChecker } from '../../core/base/options.js';
import { isTopic } from '../../core/message/topic.js';
import type { Plugin } from '../../ports/plugin.js';
import { isRoute } from './routes.js';

/** The handlers of one class. Bind them before running them, as `resolveClassHandlers` does. */
export interface ClassHandlers {
  readonly handlerClass: HandlerClass;
  /** The `name` of `@Handler`, or the name of the class. */
  readonly name: string;
  readonly scope: ClassOptions['scope'];
  readonly methods: readonly HandlerMethod[];
  readonly definitions: readonly HandlerDefinition[];
  /** Binds the handlers to `instance`. @throws PulseworkError START_FAILED if a method is missing. */
  bind(instance: object): void;
  /** Binds the handlers to a function that creates an instance for each run. */
  bindScoped(call: ScopedCall): void;
}

export type ScopedCall = (method: string | symbol, input: unknown) => Promise<unknown>;

/** The options of `@Handler`. */
type ClassOptions = NonNullable<HandlerClassDefinition['defaults']> & {
  readonly name?: string | undefined;
  readonly scope?: 'singleton' | 'message' | undefined;
};

/** Reads and validates the decorator metadata of a class. @param at its index in `handlers`. */
export function readHandlerClass(
  handlerClass: unknown,
  hasResolver: boolean,
  at: number,
): {
  readonly handlers: ClassHandlers | undefined;
  readonly problems: readonly string[];
} {
  if (typeof handlerClass !== 'function') {
    return invalidClassResult(
      `"handlers" must contain handler classes or results of defineHandler(), item ${at} is ${describeValue(handlerClass)}${hintForNonClass(handlerClass)}`,
    );
  }
  const name = handlerClass.name;
  const metadata = (handlerClass as { [HANDLER_CLASS]?: HandlerClassDefinition })[HANDLER_CLASS];
  if (metadata === undefined || !hasHandlerDecorator(handlerClass)) {
    return invalidClassResult(`class ${name}: ${describeMissingHandlerDecorator(handlerClass)}`);
  }
  const invalid = metadata.methods.find(
    ({ options }) => typeof (options as unknown) !== 'object' || (options as unknown) === null,
  );
  if (invalid !== undefined) {
    return invalidClassResult(
      `class ${name}: the options of @Subscribe on ${String(invalid.method)} must be an object`,
    );
  }
  if (handlerClass.length > 0 && !hasResolver) {
    return invalidClassResult(
      `class ${name}: its constructor takes ${describeArgumentCount(handlerClass.length)}; create the instance with the "resolve" option, e.g. (C) => new C(...) or inversifyResolver(container)`,
    );
  }
  if (metadata.methods.length === 0) {
    return invalidClassResult(`class ${name}: no method has @Subscribe; add it to at least one method`);
  }
  const options: ClassOptions = { ...metadata.defaults };
  const check = new OptionChecker(`class ${name}`);
  if (hasStrayWorkflowMethod(handlerClass)) {
    check.problem(
      '@Signal, @Query and @Update have no effect in a @Handler class; move the method to a @Workflow class',
    );
  }
  check.nonEmptyString('name', options.name);
  check.oneOf('scope', options.scope, ['singleton', 'message']);
  return {
    handlers: createClassHandlers(handlerClass as unknown as HandlerClass, options, metadata.methods),
    problems: check.problems,
  };
}

function hintForNonClass(given: unknown): string {
  if (typeof given !== 'object' || given === null) return '';
  return 'kind' in given && given.kind === 'workflow'
    ? '; list a workflow in the "definitions" of workflows'
    : '; pass the class and create its instance in "resolve"';
}

function describeMissingHandlerDecorator(candidate: object): string {
  const hasSubscribe = hasStraySubscribe(candidate);
  if (hasWorkflowDecorator(candidate)) {
    return hasSubscribe
      ? STRAY_SUBSCRIBE_TEXT
      : 'it has @Workflow; list it in the "definitions" of workflows, not in "handlers"';
  }
  if (hasSubscribe) {
    return 'its methods have @Subscribe but the class has no @Handler; put @Handler({ subscription }) on the class';
  }
  return hasStrayWorkflowMethod(candidate)
    ? 'its methods have @Signal, @Query or @Update; put @Workflow on it and list it in the "definitions" of workflows'
    : 'it has no decorators; put @Handler on it and @Subscribe on its methods';
}

function describeArgumentCount(count: number): string {
  return `${count} ${pluralize(count, 'argument')}`;
}

function invalidClassResult(problem: string): { readonly handlers: undefined; readonly problems: readonly string[] } {
  return { handlers: undefined, problems: [problem] };
}

type HandlerInstance = Record<string | symbol, (input: unknown) => unknown>;

function createClassHandlers(
  handlerClass: HandlerClass,
  options: ClassOptions,
  methods: readonly HandlerMethod[],
): ClassHandlers {
  const { name, scope, ...defaults } = options;
  let instance: HandlerInstance = {};
  let callScoped: ScopedCall | undefined;
  const definitions = methods.map((each) => {
    const { method } = each;
    const handle = (input: unknown): unknown =>
      callScoped === undefined ? instance[method]?.(input) : callScoped(method, input);
    return {
      ...createMethodDefinition(handlerName(name ?? handlerClass.name, each, methods), defaults, each, handle),
      declaredBy: { handlerClass, method },
    };
  });
  const bind = (resolved: object): void => {
    instance = validateInstance(handlerClass, resolved, methods);
  };
  const bindScoped = (call: ScopedCall): void => {
    callScoped = call;
  };
  return { handlerClass, name: name ?? handlerClass.name, scope, methods, definitions, bind, bindScoped };
}

/** @throws PulseworkError START_FAILED unless the resolver has returned an object with every method. */
export function validateInstance(
  handlerClass: HandlerClass,
  resolved: unknown,
  methods: readonly HandlerMethod[],
): HandlerInstance {
  if (typeof resolved !== 'object' || resolved === null) {
    throw new PulseworkError(
      'START_FAILED',
      `class ${handlerClass.name}: "resolve" must return an instance of the class, got ${describeValue(resolved)}`,
    );
  }
  for (const { method } of methods) assertInstanceHasMethod(handlerClass, resolved as HandlerInstance, method);
  return resolved as HandlerInstance;
}

/** `Class.method`, plus the source if the method has several subscriptions. */
function handlerName(
  className: string,
  { method, source, options }: HandlerMethod,
  methods: readonly HandlerMethod[],
): string {
  if (isRoute(options)) return options.name ?? routedHandlerName(className, source);
  const name = `${className}.${String(method)}`;
  if (methods.filter((other) => other.method === method).length === 1) return name;
  return `${name}@${typeof source === 'string' ? source : isTopic(source) ? source.name : 'several'}`;
}

/** The name is part of ids and keys, so it must not change when a method or a further topic is added. */
function routedHandlerName(className: string, source: HandlerMethod['source']): string {
  const [first]: unknown[] = [source].flat();
  if (typeof first === 'string') return `${className}@${first}`;
  return `${className}@${isTopic(first) ? first.name : 'pattern'}`;
}

function assertInstanceHasMethod(
  handlerClass: HandlerClass,
  instance: Record<string | symbol, unknown>,
  method: string | symbol,
): void {
  if (typeof instance[method] === 'function') return;
  const message = `class ${handlerClass.name}: the instance that was resolved has no method ${JSON.stringify(String(method))}; resolve an instance of the class`;
  throw new PulseworkError('START_FAILED', message);
}

function createMethodDefinition(
  name: string,
  defaults: NonNullable<HandlerClassDefinition['defaults']>,
  { source, options }: HandlerMethod,
  handle: (delivery: unknown) => unknown,
): HandlerDefinition {
  const { payload, codec, subscription, batch, when, whenProperty, ...own } = options;
  // Without a route, it stays and is reported as an unknown option.
  if (isRoute(options)) delete own.name;
  const { subscription: classSubscription, ...shared } = defaults;
  return {
    kind: 'handler',
    name,
    source,
    subscription: subscription ?? classSubscription ?? '',
    payload,
    codec,
    batch,
    options: {
      ...shared,
      ...withoutUndefined(own),
      ...mergedPlugins(shared, own),
      redelivery: mergedOptions(shared.redelivery, own.redelivery),
    },
    handle: handle as HandlerFunction<never>,
    ...withoutUndefined({ when, whenProperty }),
  };
}

/** The plugins of the class wrap those of the method. A method's plugin replaces a class plugin with the same name. */
function mergedPlugins(
  { plugins: shared }: { readonly plugins?: unknown },
  { plugins: own }: { readonly plugins?: unknown },
): object {
  if (shared === undefined || !Array.isArray(own)) return {};
  if (!Array.isArray(shared)) return { plugins: shared };
  const names = own.map((plugin?: Plugin) => plugin?.name);
  return { plugins: shared.filter((plugin?: Plugin) => !names.includes(plugin?.name)).concat(own) };
}

/** Method options override class options. A non-object is passed through for validation to report. */
function mergedOptions<T extends object>(shared: T | undefined, own: T | undefined): T | undefined {
  if (shared === undefined || own === undefined) return own ?? shared;
  if (typeof shared !== 'object' || typeof own !== 'object') return typeof own === 'object' ? shared : own;
  return { ...shared, ...withoutUndefined(own) };
}
