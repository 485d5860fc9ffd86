// Copies the values that enter or leave the memory store. On JSON data this is several times faster than `structuredClone`.

/** Returns a deep copy. Anything but JSON data is left to `structuredClone`. */
export function cloneData<T>(value: T): T {
  try {
    return cloneTree(value) as T;
  } catch {
    // A cycle overflows the stack.
    return structuredClone(value);
  }
}

function cloneTree(value: unknown): unknown {
  if (typeof value === 'function' || typeof value === 'symbol') return structuredClone(value);
  if (typeof value !== 'object' || value === null) return value;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Array.prototype) return (value as readonly unknown[]).map(cloneTree);
  if (prototype !== Object.prototype) return structuredClone(value);
  const copy: Record<string, unknown> = {};
  for (const key of Object.keys(value)) {
    // Assigning this key would set the prototype.
    if (key === '__proto__') return structuredClone(value);
    copy[key] = cloneTree((value as Readonly<Record<string, unknown>>)[key]);
  }
  return copy;
}
