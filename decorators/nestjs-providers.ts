// Finds the decorated providers of a Nest application, and resolves them for the runtime.
import { ContextIdFactory, ModuleRef, type ContextId, type ModulesContainer } from '@nestjs/core';
import { ConfigurationError, type HandlerResolver, type MessageScope, type ResolvableClass } from '../src/index.js';
import { isDecorated, isWorkflowClass } from './class-record.js';

type Module = NonNullable<ReturnType<ModulesContainer['get']>>;
type ProviderWrapper = NonNullable<ReturnType<Module['providers']['get']>>;
type HandlerResolverObject = Extract<HandlerResolver, { resolve: unknown }>;

interface Provider {
  readonly wrapper: ProviderWrapper;
  readonly moduleRef: ModuleRef;
}

interface ScopedService {
  readonly token: unknown;
  readonly service: unknown;
}

export class NestProviders {
  readonly #providerByClass = new Map<ResolvableClass, Provider>();
  readonly #firstContextByWorkflow = new Map<ResolvableClass, ContextId>();

  constructor(modules: ModulesContainer) {
    for (const host of modules.values()) {
      const moduleRef = host.getProviderByKey<ModuleRef>(ModuleRef).instance;
      for (const wrapper of [...host.providers.values(), ...host.controllers.values()]) {
        const found = decoratedClassOf(wrapper);
        if (found !== undefined && !wrapper.isAlias) this.#providerByClass.set(found, { wrapper, moduleRef });
      }
    }
  }

  get handlers(): readonly ResolvableClass[] {
    return [...this.#providerByClass.keys()].filter(isDecorated);
  }

  get workflows(): readonly ResolvableClass[] {
    return [...this.#providerByClass.keys()].filter(isWorkflowClass);
  }

  /** Resolves the providers, and leaves other classes to `others`. */
  resolverWithFallback(others: HandlerResolver | undefined): HandlerResolver {
    if (others === undefined) return this;
    const fallback: HandlerResolverObject = typeof others === 'function' ? { resolve: others } : others;
    const pick = (handlerClass: ResolvableClass): HandlerResolverObject =>
      this.#providerByClass.has(handlerClass) ? this : fallback;
    return {
      resolve: (handlerClass) => pick(handlerClass).resolve(handlerClass),
      resolveScoped: (handlerClass, scope) =>
        pick(handlerClass).resolveScoped?.(handlerClass, scope) ?? fallback.resolve(handlerClass),
      isScoped: (handlerClass, declared) => pick(handlerClass).isScoped?.(handlerClass, declared) ?? false,
      createSingletons: async (handlerClass) => pick(handlerClass).createSingletons?.(handlerClass),
      scopedServicesOf: (workflowClass) => pick(workflowClass).scopedServicesOf?.(workflowClass) ?? [],
      lacksInheritedInjections: async (subclass) => pick(subclass).lacksInheritedInjections?.(subclass) ?? false,
      reference: (referenceClass) => fallback.reference?.(referenceClass),
      close: () => fallback.close?.(),
    };
  }

  isScoped(handlerClass: ResolvableClass, declared: boolean): boolean {
    const { wrapper } = this.#providerOf(handlerClass);
    if (declared && wrapper.isDependencyTreeStatic() && wrapper.metatype !== handlerClass) {
      throw new ConfigurationError([
        `class ${handlerClass.name}: it has scope "message" but its provider is a singleton; set scope: Scope.REQUEST on the provider`,
      ]);
    }
    return !wrapper.isDependencyTreeStatic();
  }

  resolve(handlerClass: ResolvableClass): Promise<object> {
    if (isWorkflowClass(handlerClass)) return this.#createWorkflow(handlerClass);
    const { wrapper, moduleRef } = this.#providerOf(handlerClass);
    return moduleRef.resolve(wrapper.token);
  }

  async resolveScoped(handlerClass: ResolvableClass, scope: MessageScope): Promise<object> {
    const { wrapper, moduleRef } = this.#providerOf(handlerClass);
    const contextId = ContextIdFactory.create();
    moduleRef.registerRequestByContextId(scope.batch ?? scope.delivery, contextId);
    try {
      return await this.#createInstance(handlerClass, contextId);
    } finally {
      for (const { service } of servicesInContext(wrapper, contextId)) scope.use(service);
    }
  }

  scopedServicesOf(workflowClass: ResolvableClass): readonly ScopedService[] {
    const contextId = this.#firstContextByWorkflow.get(workflowClass);
    return contextId === undefined ? [] : servicesInContext(this.#providerOf(workflowClass).wrapper, contextId);
  }

  #createWorkflow(workflowClass: ResolvableClass): Promise<object> {
    const contextId = ContextIdFactory.create();
    if (!this.#firstContextByWorkflow.has(workflowClass)) this.#firstContextByWorkflow.set(workflowClass, contextId);
    return this.#createInstance(workflowClass, contextId);
  }

  /** Creates a new instance, even of a class that Nest treats as a singleton. */
  #createInstance(handlerClass: ResolvableClass, contextId: ContextId): Promise<object> {
    const { wrapper, moduleRef } = this.#providerOf(handlerClass);
    if (wrapper.isDependencyTreeStatic() && wrapper.metatype === handlerClass) return moduleRef.create(handlerClass);
    return moduleRef.resolve(wrapper.token, contextId);
  }

  #providerOf(handlerClass: ResolvableClass): Provider {
    const provider = this.#providerByClass.get(handlerClass);
    if (provider !== undefined) return provider;
    throw new ConfigurationError([`class ${handlerClass.name}: add it to the "providers" of a Nest module`]);
  }
}

/** A request-scoped factory has no instance yet, so only its token can name the class. */
function decoratedClassOf(wrapper: ProviderWrapper): ResolvableClass | undefined {
  const { instance, metatype, token } = wrapper;
  const prototype = typeof instance === 'object' && instance !== null ? Reflect.getPrototypeOf(instance) : null;
  const candidates = [metatype, prototype?.constructor, wrapper.isDependencyTreeStatic() ? undefined : token];
  return candidates.find(
    (each): each is ResolvableClass => typeof each === 'function' && (isDecorated(each) || isWorkflowClass(each)),
  );
}

function servicesInContext(root: ProviderWrapper, contextId: ContextId): ScopedService[] {
  return requestScopedProviders(root, new Set()).flatMap((each) => {
    const host = each.getInstanceByContextId(contextId);
    return host.isResolved === true ? { token: each.token, service: host.instance } : [];
  });
}

/** The request-scoped providers in a dependency tree, dependencies first. */
function requestScopedProviders(wrapper: ProviderWrapper | undefined, seen: Set<ProviderWrapper>): ProviderWrapper[] {
  if (wrapper === undefined || seen.has(wrapper) || wrapper.isDependencyTreeStatic()) return [];
  seen.add(wrapper);
  const parameters = wrapper.getCtorMetadata() as ProviderWrapper[] | undefined;
  const properties = wrapper.getPropertiesMetadata() as { readonly wrapper: ProviderWrapper }[] | undefined;
  const dependencies = [...(parameters ?? []), ...(properties ?? []).map((property) => property.wrapper)];
  return [...dependencies.flatMap((dependency) => requestScopedProviders(dependency, seen)), wrapper];
}
