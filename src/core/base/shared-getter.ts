// Adds a getter to short-lived objects. V8 allocates the getter of an object literal in the old generation, where it
// keeps everything that it refers to alive until the next full garbage collection.

type AddGetter<Name extends string> = <Target extends object, Value>(
  target: Target,
  read: () => Value,
) => Target & Readonly<Record<Name, Value>>;

/** Call once for each name. The property is enumerable, so spreading the object copies its value. */
export function sharedGetter<Name extends string>(name: Name): AddGetter<Name> {
  // A user's proxy sees this property. It may format the key as text, and may wrap a value that is a function.
  const source = `_${name}`;
  function get(this: Readonly<Record<string, { read(): unknown }>>): unknown {
    return this[source]?.read();
  }
  const descriptor = { get, enumerable: true, configurable: true };
  return (target, read) =>
    Object.defineProperty(
      Object.defineProperty(target, source, { value: { read }, configurable: true }),
      name,
      descriptor,
    ) as never;
}
