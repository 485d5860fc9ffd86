// Creates a handler instance for each message. Planning is most of the cost of a resolution, and each container has its own
// plans. A container therefore serves one message after another, unless user code could tell.
import type { Container } from 'inversify';
import type { MessageScope, ResolvableClass } from '../src/index.js';
import {
  createChildContainer,
  disposableTokens,
  forgetFailures,
  observePlans,
  observeResolutions,
  type PlannedBinding,
} from './inversify-containers.js';
import { PlanInspection } from './inversify-plan-inspection.js';

/** The token of the current `Delivery`, or of the array of deliveries in a batch handler. */
export const DELIVERY: unique symbol = Symbol.for('pulsework.delivery');

export class MessageScopes {
  readonly #handlerClass: ResolvableClass;
  readonly #parent: Container;
  #inspection: PlanInspection | undefined;
  /** Their plans are those of `#inspection`. There are never more than the resolutions that have run at once. */
  #idleContainers: ReusableContainer[] = [];

  constructor(handlerClass: ResolvableClass, parent: Container) {
    this.#handlerClass = handlerClass;
    this.#parent = parent;
  }

  resolve(scope: MessageScope): Promise<object> {
    if (this.#inspection?.isCurrent !== true) {
      this.#inspection = inspectPlan(this.#handlerClass, this.#parent);
      this.#idleContainers = [];
    }
    return this.#inspection?.isReusable === true
      ? this.#resolveInReusableContainer(scope, this.#inspection)
      : resolveInOwnContainer(this.#handlerClass, scope, this.#parent);
  }

  /**
   * A container stays with its message after a failure, because other services may still be under construction. It also
   * stays if its plan went out of date meanwhile, because a new activation handler may have kept it.
   */
  async #resolveInReusableContainer(scope: MessageScope, inspection: PlanInspection): Promise<object> {
    const idleContainers = this.#idleContainers;
    const container = idleContainers.pop() ?? new ReusableContainer(this.#handlerClass, this.#parent);
    const instance = await container.resolve(scope);
    if (inspection.isCurrent) {
      container.forgetMessage();
      idleContainers.push(container);
    }
    return instance;
  }
}

/** Serves one resolution at a time. */
class ReusableContainer {
  readonly #handlerClass: ResolvableClass;
  readonly #container: Container;
  readonly #planned: PlannedBinding[] = [];
  #scope: MessageScope | undefined;

  constructor(handlerClass: ResolvableClass, parent: Container) {
    this.#handlerClass = handlerClass;
    this.#container = containerWithTransientHandler(handlerClass, parent, () => this.#scope && deliveryOf(this.#scope));
    observeResolutions(
      this.#container,
      (roots) => {
        this.#planned.push(...roots);
        return disposableTokens(roots);
      },
      (instance) => this.#scope?.use(instance),
    );
  }

  async resolve(scope: MessageScope): Promise<object> {
    this.#scope = scope;
    try {
      return await this.#container.getAsync(this.#handlerClass);
    } catch (error) {
      forgetFailures(this.#planned);
      throw error;
    }
  }

  forgetMessage(): void {
    this.#scope = undefined;
  }
}

/** Creates no instance. @returns undefined if planning fails, which the resolution then reports. */
function inspectPlan(handlerClass: ResolvableClass, parent: Container): PlanInspection | undefined {
  const container = containerWithTransientHandler(handlerClass, parent, () => undefined);
  let inspection: PlanInspection | undefined;
  observePlans(container, (root, services) => {
    inspection = new PlanInspection(root, services, DELIVERY);
    throw new Error('resolution cancelled after planning');
  });
  try {
    container.get(handlerClass);
  } catch {
    // Either planning failed, or the listener cancelled the resolution.
  }
  return inspection;
}

async function resolveInOwnContainer(
  handlerClass: ResolvableClass,
  scope: MessageScope,
  parent: Container,
): Promise<object> {
  const container = childContainerWithDelivery(parent, () => deliveryOf(scope));
  const isUnbound = !container.isBound(handlerClass);
  // A singleton of this container lasts for one message, and supports `@preDestroy`.
  if (isUnbound) container.bind(handlerClass).toSelf().inSingletonScope();
  const planned: PlannedBinding[] = [];
  observeResolutions(
    container,
    (roots) => {
      const bindings = roots.flatMap((root) => (isUnbound && root.token === handlerClass ? root.dependencies : root));
      planned.push(...bindings);
      return disposableTokens(bindings);
    },
    (instance) => scope.use(instance),
  );
  try {
    return await container.getAsync(handlerClass);
  } catch (error) {
    forgetFailures(planned);
    throw error;
  } finally {
    scope.use({ [Symbol.asyncDispose]: () => container.unbindAllAsync() });
  }
}

function containerWithTransientHandler(
  handlerClass: ResolvableClass,
  parent: Container,
  delivery: () => unknown,
): Container {
  const container = childContainerWithDelivery(parent, delivery);
  if (!container.isBound(handlerClass)) container.bind(handlerClass).toSelf().inTransientScope();
  return container;
}

export function childContainerWithDelivery(
  parent: Container,
  delivery: () => unknown,
  defaultScope?: string,
): Container {
  const container = createChildContainer(parent, defaultScope);
  container.bind(DELIVERY).toDynamicValue(delivery).inTransientScope();
  return container;
}

function deliveryOf(scope: MessageScope): unknown {
  return scope.batch ?? scope.delivery;
}
