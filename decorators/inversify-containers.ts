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

interface Injection {
  readonly name?: PropertyKey | undefined;
  readonly tags?: ReadonlyMap<PropertyKey, unknown>;
}

/** Receives each plan before it is resolved. Returns the tokens whose request-scoped instances must be reported. */
type PlanListener = (roots: readonly PlannedBinding[]) => ReadonlySet<unknown>;
type InstanceListener = (instance: unknown, token: unknown) => void;

interface Binding {
  readonly serviceIdentifier: unknown;
  readonly scope?: string;
  readonly type?: string;
  readonly implementationType?: new () => object;
  readonly onActivation?: unknown;
  readonly metadata?: { readonly arguments: readonly Injection[] };
  /** The instance of a singleton, or its promise. */
  cache?: { readonly isRight: boolean; readonly value: unknown };
}

interface ServiceNode {
  readonly bindings?: BindingNode | BindingNode[];
}
interface BindingNode {
  readonly binding: Binding;
  readonly classMetadata?: {
    readonly constructorArguments: readonly Injection[];
    readonly properties: ReadonlyMap<unknown, Injection>;
  };
  readonly constructorParams?: readonly (ServiceNode | undefined)[];
  readonly propertyParams?: ReadonlyMap<unknown, ServiceNode>;
  readonly params?: readonly ServiceNode[];
  readonly redirection?: ServiceNode;
  readonly redirections?: BindingNode[];
}
type PlanHandler = (options: unknown, plan: { readonly tree: { readonly root: ServiceNode } }) => void;
interface PluginApi {
  onPlan(handler: PlanHandler): void;
}
interface PluginHost {
  register(plugin: new () => object): void;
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
  const handler: PlanHandler = (_, { tree }) => {
    for (const token of onPlan(plannedBindingsOfService(tree.root))) observe(token);
  };
  container.register(PlanPlugin.bind(undefined, handler));
}

/** All containers share this class, because defining one for each message is slow. Inversify constructs it, so bind its handler. */
class PlanPlugin {
  readonly [INVERSIFY_PLUGIN_SYMBOL] = true;
  readonly #handler: PlanHandler;

  constructor(handler: PlanHandler) {
    this.#handler = handler;
  }

  load(api: PluginApi): void {
    api.onPlan(this.#handler);
  }
}

function plannedBindingsOfService(service: ServiceNode | undefined, injectedAs?: Injection): PlannedBinding[] {
  return [service?.bindings ?? []].flat().map((node) => {
    const { binding, constructorParams = [], propertyParams, params = [], redirection, redirections = [] } = node;
    const dependencies = [
      ...constructorParams.map((each, at) =>
        plannedBindingsOfService(each, node.classMetadata?.constructorArguments[at]),
      ),
      ...[...(propertyParams ?? [])].map(([key, each]) =>
        plannedBindingsOfService(each, node.classMetadata?.properties.get(key)),
      ),
      ...params.map((each, at) => plannedBindingsOfService(each, binding.metadata?.arguments[at])),
      ...[redirection, { bindings: redirections }].map((each) => plannedBindingsOfService(each, injectedAs)),
    ];
    return {
      ...toPlannedBinding(binding, dependencies.flat()),
      injectedAs,
      forgetFailure: () => forgetFailure(binding),
    };
  });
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
