// Addresses the parts of nested plain objects and arrays.

export type ValuePath = readonly string[];

export function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

export function isWithin(path: ValuePath, outer: ValuePath): boolean {
  return outer.every((name, index) => path[index] === name);
}

export function valueAt(value: unknown, path: ValuePath): unknown {
  return path.reduce((part, name): unknown => Reflect.get(Object(part) as object, name), value);
}

/** Copies the containers along the path. */
export function withValueAt(value: unknown, [name, ...rest]: ValuePath, part: unknown): unknown {
  if (name === undefined) return part;
  const inner = withValueAt(valueAt(value, [name]), rest, part);
  return Array.isArray(value) ? value.with(Number(name), inner) : { ...(value as object), [name]: inner };
}
