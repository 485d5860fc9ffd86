// Matches errors across realms and bundles. Under Jest, an error from Node itself is not an instance of the test's
// `Error`. Next.js bundles this package once for routes and once for pages.

const BUILT_IN_ERROR_CLASSES: ReadonlySet<unknown> = new Set([
  Error,
  AggregateError,
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError,
]);

/** Like `instanceof`, but a built-in error class also matches the same class of another realm. */
export function hasErrorClass<E>(value: unknown, errorClass: abstract new (...args: never[]) => E): value is E {
  if (value instanceof errorClass) return true;
  if (
    typeof value !== 'object' ||
    value === null ||
    value instanceof Object ||
    !BUILT_IN_ERROR_CLASSES.has(errorClass)
  ) {
    return false;
  }
  for (let parent = Reflect.getPrototypeOf(value); parent !== null; parent = Reflect.getPrototypeOf(parent)) {
    if (Object.hasOwn(parent, 'constructor') && parent.constructor.name === errorClass.name) return true;
  }
  return false;
}

export function isBuiltInErrorClass(errorClass: unknown): boolean {
  return BUILT_IN_ERROR_CLASSES.has(errorClass);
}

/** Makes `instanceof` accept the same class from another copy of this package. Subclasses keep the ordinary check. */
export function matchAcrossBundles(errorClass: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`pulsework.error-class.${name}`);
  Object.defineProperty(errorClass.prototype, brand, { value: true });
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (Function.prototype[Symbol.hasInstance].call(this, value)) return true;
      if (this !== errorClass || typeof value !== 'object' || value === null) return false;
      return brand in (Reflect.getPrototypeOf(value) ?? {});
    },
  });
}
