// Reads the state that all installed copies of a library share through the global object.

export function sharedGlobal(key: symbol): unknown {
  return Reflect.get(globalThis, key);
}
