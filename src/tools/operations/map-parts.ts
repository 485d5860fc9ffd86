// Converts the parts of a large value without copying those that stay the same.

/** Returns an array for any iterable, and a plain object otherwise. That is `value` itself if it is one and no part changes. */
export function mapParts(value: object, change: (part: unknown) => unknown): object {
  const isList = Symbol.iterator in value;
  const isPlain = Object.getPrototypeOf(value) === (isList ? Array : Object).prototype;
  if (isList && !isPlain) return Array.from(value as Iterable<unknown>, (part) => change(part));
  const parts: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
  let changed: unknown[] | undefined;
  for (let index = 0; index < parts.length; index++) {
    const part = change(parts[index]);
    if (part === parts[index]) continue;
    changed ??= parts.slice();
    changed[index] = part;
  }
  if (isList || (isPlain && changed === undefined)) return changed ?? value;
  return Object.fromEntries(Object.keys(value).map((name, index) => [name, (changed ?? parts)[index]]));
}
