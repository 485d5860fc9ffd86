// Matches errors across realms. Under Jest, an error from Node itself is not an instance of the test's `Error`.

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
  if (typeof value !== 'object' || value === null || value instanceof Object || !BUILT_IN_ERROR_CLASSES.has(errorClass))
    return false;
  for (let parent = Reflect.getPrototypeOf(value); parent !== null; parent = Reflect.getPrototypeOf(parent))
    if (Object.hasOwn(parent, 'constructor') && parent.constructor.name === errorClass.name) return true;
  return false;
}
