// Recognises promises even if a library such as zone.js has replaced the global `Promise`. An async function still returns
// a native promise, which is then no instance of the global.
const NativePromise = (async () => undefined)().constructor as PromiseConstructor;

export function isPromise(value: unknown): value is Promise<unknown> {
  return value instanceof NativePromise || value instanceof Promise;
}

/**
 * Marks a promise's rejection as handled, without the `catch` of a subclass, in which a lazy promise starts its work.
 * @throws TypeError if the subclass has an unusual constructor.
 */
export function ignoreRejection(value: unknown): void {
  if (value instanceof NativePromise) void NativePromise.prototype.then.call(value, undefined, () => undefined);
  else if (isPromise(value)) value.catch(() => undefined);
}
