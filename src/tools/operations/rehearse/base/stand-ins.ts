// Values that a trial replay gives to workflow code in place of recorded ones. They show which parts the code reads that
// the recorded value lacks, and what the code would do if those parts existed.

/** Ends the path of an object that the code uses as a number or a string. */
export const AS_PRIMITIVE = '(as a number or string)';
/** The language and the engine look for these on any value. */
const PROBED_NAMES: readonly PropertyKey[] = ['then', 'toJSON', 'constructor', '$pulsework'];

const wildcards: WeakSet<object> = new WeakSet();
const primitiveByBox: WeakMap<object, unknown> = new WeakMap();

export interface ValueWatcher {
  /** Also watches numbers, strings and booleans. The code then sees objects, so `===` and `typeof` change. */
  readonly boxes: boolean;
  onRead?(): void;
  /** @returns whether the code receives a wildcard in place of the missing part */
  onMissing(path: string): boolean;
}

/** Returns a value that has every field, can be called, and converts to `number`. */
export function createWildcard(onRead: () => void = () => undefined, number = 1): unknown {
  const answerRead = <T>(answer: T): T => {
    onRead();
    return answer;
  };
  const read = (): unknown => answerRead(wildcard);
  const wildcard: object = new Proxy(() => undefined, {
    apply: read,
    has: () => answerRead(true),
    ownKeys: (target) => answerRead(Reflect.ownKeys(target)),
    get(_, name) {
      if (name === Symbol.toPrimitive) return () => answerRead(number);
      if (name === Symbol.iterator) return () => [read()].values();
      if (name === 'toJSON') onRead();
      return typeof name === 'symbol' || PROBED_NAMES.includes(name) ? undefined : read();
    },
  });
  wildcards.add(wildcard);
  return wildcard;
}

export function watchValue(value: unknown, watcher: ValueWatcher, path = ''): unknown {
  if (value === undefined || value === null) return watcher.onMissing(path) ? createWildcard() : value;
  const isPrimitive = Object(value) !== value;
  if (isPrimitive ? !watcher.boxes : !isPlainData(value)) return value;
  const pathTo = (name: string): string => (path === '' ? name : `${path}.${name}`);
  const watched: object = new Proxy(Object(value) as object, {
    get(target, name) {
      const part: unknown = Reflect.get(target, name);
      if (PROBED_NAMES.includes(name)) return part;
      watcher.onRead?.();
      if (name === Symbol.toPrimitive) {
        if (isPrimitive) return () => value;
        return watcher.onMissing(pathTo(AS_PRIMITIVE)) ? () => 1 : undefined;
      }
      if (typeof part === 'function') return isPrimitive ? (part.bind(value) as unknown) : part;
      if (typeof name === 'symbol') return part;
      if (part !== undefined && (isPrimitive || name === 'length')) return part;
      // A number that became an object probably lives on in the field, and then passes the same comparisons.
      if (typeof value === 'number') return watcher.onMissing(pathTo(name)) ? createWildcard(undefined, value) : part;
      return watchValue(part, watcher, pathTo(/^\d+$/.test(name) ? '[]' : name));
    },
  });
  if (isPrimitive) primitiveByBox.set(watched, value);
  return watched;
}

/** Copies data that may contain stand-ins. @param onWildcard called for each wildcard, which stays in the copy */
export function withoutBoxes(value: unknown, onWildcard: () => void, above: readonly unknown[] = []): unknown {
  if (Object(value) !== value || above.includes(value)) return value;
  if (primitiveByBox.has(value as object)) return primitiveByBox.get(value as object);
  if (isWildcard(value)) onWildcard();
  if (!isPlainData(value)) return value;
  const copy = (part: unknown): unknown => withoutBoxes(part, onWildcard, [...above, value]);
  if (Array.isArray(value)) return value.map(copy);
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, copy(part)]));
}

export function isWildcard(value: unknown): boolean {
  return typeof value === 'function' && wildcards.has(value);
}

/** Whether the value is an array or an object without a class. */
export function isPlainData(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) || [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);
}
