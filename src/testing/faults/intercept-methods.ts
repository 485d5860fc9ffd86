// Wraps every method of an object, including those of a class with private fields.

export type MethodInterceptor = (method: string, call: () => unknown, args: readonly unknown[]) => unknown;

/** Returns the target with other values for some of its members. */
export function withOverrides<T extends object>(target: T, overrides: Partial<T>): T {
  return interceptMethods(target, (_method, call) => call(), overrides);
}

/** @param overrides replaces properties of the target. */
export function interceptMethods<T extends object>(target: T, intercept: MethodInterceptor, overrides: object = {}): T {
  // A proxy must return the own properties of a frozen object unchanged.
  const shell = Object.isFrozen(target) ? unfrozenCopyOf(target) : target;
  return new Proxy(shell, {
    get(_, name) {
      if (Object.hasOwn(overrides, name)) return Reflect.get(overrides, name) as unknown;
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== 'function' || name === 'constructor') return value;
      if (typeof name === 'symbol') return value.bind(target) as unknown;
      return (...args: unknown[]) => intercept(name, () => value.apply(target, args), args);
    },
  });
}

function unfrozenCopyOf<T extends object>(target: T): T {
  return Object.setPrototypeOf({ ...target }, Reflect.getPrototypeOf(target)) as T;
}
