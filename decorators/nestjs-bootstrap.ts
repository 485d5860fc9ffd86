// Reports a failed `onApplicationBootstrap` hook. Nest rejects its caller, but tells no module.
import type { ModulesContainer } from '@nestjs/core';

const HOOK = 'onApplicationBootstrap';

/** Wraps the hook of each instance until Nest calls it. */
export function watchBootstrapHooks(modules: ModulesContainer, onFailure: (error: unknown) => void): void {
  const instances = [...modules.values()]
    .flatMap(({ providers, controllers, injectables, middlewares }) => [
      providers,
      controllers,
      injectables,
      middlewares,
    ])
    .flatMap((wrappers) => [...wrappers.values()])
    .filter((wrapper) => wrapper.isDependencyTreeStatic())
    .flatMap((wrapper): unknown[] =>
      wrapper.isTransient ? wrapper.getStaticTransientInstances().map((host) => host?.instance) : [wrapper.instance],
    );
  for (const instance of new Set(instances)) {
    if (typeof instance === 'object' && instance !== null) watchHook(instance, onFailure);
  }
}

function watchHook(instance: object, onFailure: (error: unknown) => void): void {
  const hook: unknown = Reflect.get(instance, HOOK);
  if (typeof hook !== 'function') return;
  const ownHook = Reflect.getOwnPropertyDescriptor(instance, HOOK);
  const value = async (): Promise<unknown> => {
    if (ownHook === undefined) Reflect.deleteProperty(instance, HOOK);
    else Reflect.defineProperty(instance, HOOK, ownHook);
    try {
      return (await Reflect.apply(hook, instance, [])) as unknown;
    } catch (error) {
      onFailure(error);
      throw error;
    }
  };
  try {
    Object.defineProperty(instance, HOOK, { value, configurable: true, writable: true });
  } catch {
    // The instance is frozen or a read-only proxy. Its failed hook then looks like a slow one.
  }
}
