// Decides whether an Inversify plan may serve several messages, and notices when that answer is out of date.
import {
  bindingNodesOf,
  dependenciesOf,
  type Binding,
  type BindingNode,
  type ContainerServices,
  type Injection,
  type PlanCacheSubscriber,
  type ServiceNode,
} from './inversify-containers.js';

/** Their code receives only its dependencies. Other kinds receive the container's context, and could keep it. */
const BINDING_TYPES_WITHOUT_CONTEXT: ReadonlySet<unknown> = new Set([
  'Instance',
  'ResolvedValue',
  'ServiceRedirection',
]);

export class PlanInspection implements PlanCacheSubscriber {
  /** Whether no user code can reach the plan's container, or depends on a new plan or container for each message. */
  readonly isReusable: boolean;
  readonly #services: ContainerServices;
  readonly #deliveryToken: unknown;
  /** The constraint of a binding without `when`. */
  readonly #defaultConstraint: unknown;
  readonly #handlerToken: unknown;
  /** The bindings that each resolution creates an instance from. */
  readonly #ownBindings = new Set<Binding>();
  /** Inversify replaces a singleton's cache when it creates the instance, and so does `forgetFailures`. */
  readonly #cacheBySingleton = new Map<Binding, Binding['cache']>();
  #haveBindingsChanged = false;

  /** @param deliveryToken its binding is the resolver's own, and has no constraint. */
  constructor(root: ServiceNode, services: ContainerServices, deliveryToken: unknown) {
    const [deliveryBinding] = services.bindingService.get(deliveryToken) ?? [];
    this.#services = services;
    this.#deliveryToken = deliveryToken;
    this.#defaultConstraint = deliveryBinding?.isSatisfiedBy;
    this.#handlerToken = root.serviceIdentifier;
    this.isReusable =
      this.#inspectService(root) && !bindingNodesOf(root).some(hasPreDestroy) && !this.#hasLifecycleHandlers();
    services.planResultCacheService.subscribe(this);
  }

  /** Whether a new inspection would find the same plan, and would not withdraw `isReusable`. */
  get isCurrent(): boolean {
    if (this.#haveBindingsChanged) return false;
    for (const [binding, cache] of this.#cacheBySingleton) {
      if (binding.cache !== cache) return false;
    }
    return !this.isReusable || !this.#hasLifecycleHandlers();
  }

  /** Inversify calls this after `restore` or `unbindAll` on any ancestor. */
  clearCache(): void {
    this.#haveBindingsChanged = true;
  }

  /** Inversify calls this when any ancestor gains or loses a binding. */
  invalidateServiceBinding(): void {
    this.#haveBindingsChanged = true;
  }

  /** @returns whether the service and its dependencies allow reuse. */
  #inspectService(service: ServiceNode | undefined): boolean {
    if (service === undefined) return true;
    if (this.#hasConstraint(service.serviceIdentifier)) return false;
    return bindingNodesOf(service).every((node) => this.#inspectBinding(node));
  }

  #inspectBinding(node: BindingNode): boolean {
    const { binding } = node;
    if (binding.scope === 'Singleton') {
      this.#cacheBySingleton.set(binding, binding.cache);
      // A singleton that exists runs no code.
      return binding.cache?.isRight === true;
    }
    this.#ownBindings.add(binding);
    if (binding.serviceIdentifier === this.#deliveryToken) return true;
    return (
      BINDING_TYPES_WITHOUT_CONTEXT.has(binding.type) &&
      dependenciesOf(node).every(({ service, injectedAs }) => !isLazy(injectedAs) && this.#inspectService(service))
    );
  }

  /** A constraint may choose by state that differs between messages, such as the tenant, even if it also checks a name. */
  #hasConstraint(token: unknown): boolean {
    const bindings = [...(this.#services.bindingService.get(token) ?? [])];
    return bindings.some(({ isSatisfiedBy }) => isSatisfiedBy !== this.#defaultConstraint);
  }

  /** An activation handler receives the context. A deactivation handler runs only when a container is emptied. */
  #hasLifecycleHandlers(): boolean {
    const { activationService, deactivationService } = this.#services;
    for (const { serviceIdentifier, onActivation } of this.#ownBindings) {
      if (onActivation !== undefined || activationService.get(serviceIdentifier) !== undefined) return true;
    }
    return deactivationService.get(this.#handlerToken) !== undefined;
  }
}

/** Like a constraint, a `LazyServiceIdentifier` may choose by the tenant. No other token is an object. */
function isLazy(injection: Injection | undefined): boolean {
  return typeof injection?.value === 'object';
}

function hasPreDestroy({ classMetadata }: BindingNode): boolean {
  return (classMetadata?.lifecycle.preDestroyMethodNames.size ?? 0) > 0;
}
