// The `resolve` option, which creates the instances of handler and workflow classes.
import type { Delivery } from '../../core/handler/delivery.js';
import type { HandlerClass } from '../../core/handler/handler-definition.js';

/** The class passed to a resolver, typed so that `new handlerClass(bank)` compiles. It may be abstract. @advanced */
// oxlint-disable-next-line typescript/no-explicit-any -- only the resolver knows the constructor parameters
export type ResolvableClass = new (...args: any[]) => object;

/**
 * Creates instances of handler classes. Use the object form to clean up at shutdown.
 * @example
 * await Runtime.start({ transport, handlers: [Billing], resolve: (HandlerClass) => new HandlerClass(bank) });
 */
export type HandlerResolver =
  | ((handlerClass: ResolvableClass) => object | Promise<object>)
  | {
      resolve(handlerClass: ResolvableClass): object | Promise<object>;
      /** Creates the instance for one run of a message-scoped class. @default `resolve` */
      resolveScoped?(handlerClass: ResolvableClass, scope: MessageScope): object | Promise<object>;
      /**
       * Called at startup, unless the class declares `scope: 'singleton'`. Returns true if the class needs an instance
       * per message. Throwing fails startup.
       * @param declared whether the class declares `scope: 'message'`, which applies regardless of the result.
       */
      isScoped?(handlerClass: ResolvableClass, declared: boolean): boolean | Promise<boolean>;
      /** Creates the shared services of a message-scoped class. Called again after a failure. @internal */
      createSingletons?(handlerClass: ResolvableClass): Promise<void>;
      /** Returns the request-scoped services of a workflow class, once it has been resolved twice. @internal */
      scopedServicesOf?(workflowClass: ResolvableClass): readonly ScopedService[];
      /** Whether the container ignores injections that the class inherits. @internal */
      lacksInheritedInjections?(subclass: ResolvableClass): Promise<boolean>;
      /** Returns the `RuntimeRef` or `WorkflowsRef` that it injects, so that an application started from a config sets it. */
      reference?(referenceClass: new () => object): object | undefined | Promise<object | undefined>;
      /** Called once, after the handlers and workflows have stopped. The runtime can still publish. */
      close?(): void | Promise<void>;
    };

/** One run of a message-scoped handler class. Each retry and each batch has its own scope. */
export interface MessageScope {
  /** @throws PulseworkError ILLEGAL_STATE in a batch handler. Use `batch` there. */
  readonly delivery: Delivery;
  /** The deliveries of a batch handler. Undefined for other handlers. */
  readonly batch: readonly Delivery[] | undefined;
  /**
   * Returns `service`, and calls its `Symbol.asyncDispose` or `Symbol.dispose` method after the run, if it has one.
   * Services are disposed once, in reverse order.
   */
  use<T>(service: T): T;
}

/** A request-scoped service, with the token that it is injected by. */
export interface ScopedService {
  readonly token: unknown;
  readonly service: unknown;
}

/** A `HandlerResolver` with its defaults. */
export interface Resolver {
  resolve(handlerClass: HandlerClass): object | Promise<object>;
  resolveScoped(handlerClass: HandlerClass, scope: MessageScope): object | Promise<object>;
  isScoped(handlerClass: HandlerClass, declared: boolean): Promise<boolean>;
  createSingletons(handlerClass: HandlerClass): Promise<void> | undefined;
  scopedServicesOf(workflowClass: HandlerClass): readonly ScopedService[];
  lacksInheritedInjections(subclass: HandlerClass): Promise<boolean> | false;
  close(): Promise<void>;
}

/** Normalises a resolver. The default calls `new`. */
export function normalizeResolver(given: HandlerResolver = (handlerClass) => new handlerClass()): Resolver {
  const resolver = typeof given === 'object' ? given : { resolve: given };
  return {
    resolve: (handlerClass: ResolvableClass) => resolver.resolve(handlerClass),
    resolveScoped: (handlerClass: ResolvableClass, scope) =>
      resolver.resolveScoped === undefined
        ? resolver.resolve(handlerClass)
        : resolver.resolveScoped(handlerClass, scope),
    isScoped: async (handlerClass: ResolvableClass, declared) =>
      (await resolver.isScoped?.(handlerClass, declared)) === true || declared,
    createSingletons: (handlerClass: ResolvableClass) => resolver.createSingletons?.(handlerClass),
    scopedServicesOf: (workflowClass: ResolvableClass) => resolver.scopedServicesOf?.(workflowClass) ?? [],
    lacksInheritedInjections: (subclass: ResolvableClass) => resolver.lacksInheritedInjections?.(subclass) ?? false,
    close: async () => resolver.close?.(),
  };
}
