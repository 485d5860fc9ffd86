// Child containers, unbinding and resolution plans of Inversify.

/** A binding in a resolution plan. */
export interface PlannedBinding {
  readonly token: unknown;
  /** `Singleton`, `Request` or `Transient`. Undefined for an alias. */
  readonly scope: string | undefined;
  readonly dependencies: readonly PlannedBinding[];
  /** The name and tags that it is injected with. */
  readonly injectedAs?: Injection | undefined;
  /** Set if the binding constructs a class and has no activation handler of its own. */
  readonly constructs: (new () => object) | undefined;
  /** Lets a later resolution create the singleton again if it has failed or will fail. */
  readonly forgetFailure?: () => void;
}

export interface Injection {
  /** The token, or a `LazyServiceIdentifier`. */
  readonly value?: unknown;
  readonly name?: PropertyKey | undefined;
  readonly tags?: ReadonlyMap<PropertyKey, unknown>;
}

/** Receives each plan before it is resolved. Returns the tokens whose request-scoped instances must be reported. */
type PlanListener = (roots: readonly PlannedBinding[]) => ReadonlySet<unknown>;
type InstanceListener = (instance: unknown, token: unknown) => void;

export interface Binding {
  readonly serviceIdentifier: unknown;
  /** The constraint of `when` and its relatives. */
  readonly isSatisfiedBy: unknown;
  readonly scope?: string;
  readonly type?: string;
  readonly implementationType?: new () => object;
  readonly onActivation?: unknown;
  readonly metadata?: { readonly arguments: readonly Injection[] };
  /** The instance of a singleton, or its promise. */
  cache?: { readonly isRight: boolean; readonly value: unknown };
}

export interface ServiceNode {
  readonly serviceIdentifier?: unknown;
  readonly bindings?: BindingNode | BindingNode[];
}
export interface BindingNode {
  readonly binding: Binding;
  readonly classMetadata?: {
    readonly constructorArguments: readonly Injection[];
    readonly properties: ReadonlyMap<unknown, Injection>;
    readonly lifecycle: { readonly preDestroyMethodNames: ReadonlySet<unknown> };
  };
  readonly constructorParams?: readonly (ServiceNode | undefined)[];
  readonly propertyParams?: ReadonlyMap<unknown, ServiceNode>;
  readonly params?: readonly ServiceNode[];
  readonly redirection?: ServiceNode;
  readonly redirections?: BindingNode[];
}
interface InjectedService {
  readonly service: ServiceNode | undefined;
  readonly injectedAs: Injection | undefined;
}
type PlanHandler = (options: unknown, plan: { readonly tree: { readonly root: ServiceNode } }) => void;
interface PluginApi {
  onPlan(handler: PlanHandler): void;
}
/** The services of a container, which Inversify passes to a plugin. Their lookups include the container's ancestors. */
export interface ContainerServices {
  readonly bindingService: { get(token: unknown): Iterable<Binding> | undefined };
  readonly activationService: { get(token: unknown): Iterable<unknown> | undefined };
  readonly deactivationService: { get(token: unknown): Iterable<unknown> | undefined };
  /** Holds its subscribers weakly. */
  readonly planResultCacheService: PlanCacheSubscriber & { subscribe(subscriber: PlanCacheSubscriber): void };
}
export interface PlanCacheSubscriber {
  clearCache(): void;
  invalidateServiceBinding(): void;
}
type RootListener = (root: ServiceNode, services: ContainerServices) => void;
interface PluginHost {
  register(plugin: new (container: never, services: never) => object): void;
  onActivation(token: unknown, handler: (context: unknown, instance: unknown) => unknown): void;
}

const INVERSIFY_PLUGIN_SYMBOL = Symbol.for('@inversifyjs/plugin/isPlugin');

/** Uses the parent's own class, because a process may have loaded two copies of Inversify. */
export function createChildContainer<C extends object>(parent: C, defaultScope?: string): C {
  let base = parent.constructor;
  // A subclass may have a different constructor.
  while (Reflect.getPrototypeOf(base) !== Function.prototype) base = Reflect.getPrototypeOf(base) as typeof base;
  return Reflect.construct(base, [{ parent, defaultScope }]) as C;
}

/** Unbinds each token separately, because `unbindAll` stops waiting at the first deactivation hook that fails. */
export async function unbindEach<Token>(
  container: { unbindAsync(token: Token): Promise<void> },
  tokens: readonly Token[],
): Promise<void> {
  const results = await Promise.allSettled(tokens.map(async (token) => container.unbindAsync(token)));
  const errors = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
  if (errors.length === 1) throw errors[0];
  if (errors.length > 1) throw new AggregateError(errors, `several deactivation hooks failed: ${errors.join('; ')}`);
}

/** Observes every resolution that starts in `container`. An error from `onPlan` cancels the resolution. */
export function observeResolutions(
  container: PluginHost,
  onPlan: PlanListener,
  onInstance: InstanceListener = () => undefined,
): void {
  const observe = (token: unknown): void =>
    container.onActivation(token, (_, instance) => {
      onInstance(instance, token);
      return instance;
    });
  observePlans(container, (root) => {
    for (const token of onPlan(plannedBindingsOfService(root))) observe(token);
  });
}

/** Passes each new plan to `listener`, in Inversify's own form. An error from `listener` cancels the resolution. */
export function observePlans(container: PluginHost, listener: RootListener): void {
  container.register(PlanPlugin.bind(undefined, listener));
}

/**
 * Drops the plans of `container` and its descendants when a binding changes. Inversify would update them with the bindings
 * of the container that changed, so that binding a service that injects `DELIVERY` would throw.
 */
export function dropPlansOnRebind(container: PluginHost): void {
  container.register(PlanDroppingPlugin);
}

class PlanDroppingPlugin {
  readonly [INVERSIFY_PLUGIN_SYMBOL] = true;
  readonly #services: ContainerServices;

  constructor(_container: unknown, services: ContainerServices) {
    this.#services = services;
  }

  /** A subscriber could not do this, because Inversify's list of subscribers breaks if it is iterated twice at once. */
  load(): void {
    const planCache = this.#services.planResultCacheService;
    planCache.invalidateServiceBinding = () => planCache.clearCache();
  }
}

/** All containers share this class, because defining one for each message is slow. Inversify constructs it, so bind its listener. */
class PlanPlugin {
  readonly [INVERSIFY_PLUGIN_SYMBOL] = true;
  readonly #listener: RootListener;
  readonly #services: ContainerServices;

  constructor(listener: RootListener, _container: unknown, services: ContainerServices) {
    this.#listener = listener;
    this.#services = services;
  }

  load(api: PluginApi): void {
    api.onPlan((_, { tree }) => this.#listener(tree.root, this.#services));
  }
}

export function bindingNodesOf(service: ServiceNode | undefined): readonly BindingNode[] {
  return [service?.bindings ?? []].flat();
}

/** @param injectedAs how `node` itself is injected, which an alias passes on. */
export function dependenciesOf(node: BindingNode, injectedAs?: Injection): readonly InjectedService[] {
  const { binding, classMetadata, constructorParams = [], propertyParams = [], params = [] } = node;
  const aliased = [node.redirection, node.redirections && { bindings: node.redirections }];
  return [
    ...constructorParams.map((service, at) => ({ service, injectedAs: classMetadata?.constructorArguments[at] })),
    ...[...propertyParams].map(([key, service]) => ({ service, injectedAs: classMetadata?.properties.get(key) })),
    ...params.map((service, at) => ({ service, injectedAs: binding.metadata?.arguments[at] })),
    ...aliased.map((service) => ({ service, injectedAs })),
  ];
}

function plannedBindingsOfService(service: ServiceNode | undefined, injectedAs?: Injection): PlannedBinding[] {
  return bindingNodesOf(service).map((node) => {
    const dependencies = dependenciesOf(node, injectedAs).flatMap((each) =>
      plannedBindingsOfService(each.service, each.injectedAs),
    );
    return {
      ...toPlannedBinding(node.binding, dependencies),
      injectedAs,
      forgetFailure: () => forgetFailure(node.binding),
    };
  });
}

/** Inversify would answer every later resolution of a failed singleton with the same error. */
export function forgetFailures(roots: readonly PlannedBinding[]): void {
  for (const binding of splitOwnAndSharedBindings(roots).shared) binding.forgetFailure?.();
}

/** The request-scoped services that no singleton holds. */
export function disposableTokens(roots: readonly PlannedBinding[]): ReadonlySet<unknown> {
  const { own, shared } = splitOwnAndSharedBindings(roots);
  const tokens = new Set(own.filter(({ scope }) => scope === 'Request').map(({ token }) => token));
  for (const { token } of shared) tokens.delete(token);
  return tokens;
}

/** Separates singletons and their dependencies from the bindings that each resolution creates. */
export function splitOwnAndSharedBindings(
  roots: readonly PlannedBinding[],
): Record<'own' | 'shared', PlannedBinding[]> {
  const parts: Record<'own' | 'shared', PlannedBinding[]> = { own: [], shared: [] };
  const visit = (binding: PlannedBinding, above: 'own' | 'shared'): void => {
    const part = binding.scope === 'Singleton' ? 'shared' : above;
    parts[part].push(binding);
    for (const dependency of binding.dependencies) visit(dependency, part);
  };
  for (const root of roots) visit(root, 'own');
  return parts;
}

function forgetFailure(binding: Binding): void {
  const { cache } = binding;
  if (!isThenable(cache?.value)) return;
  cache.value.then(undefined, () => {
    if (binding.cache === cache) binding.cache = { isRight: false, value: undefined };
  });
}

/** As in Inversify. `instanceof` misses native promises if a library such as zone.js has replaced `Promise`. */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | undefined)?.then === 'function';
}

function toPlannedBinding(binding: Binding, dependencies: readonly PlannedBinding[]): PlannedBinding {
  const isPlain = binding.type === 'Instance' && typeof binding.onActivation !== 'function';
  const constructs = isPlain ? binding.implementationType : undefined;
  return { token: binding.serviceIdentifier, scope: binding.scope, dependencies, constructs };
}
