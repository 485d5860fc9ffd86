// An object is stored with its enumerable fields, so the copy that workflow code receives lacks the getters and the
// other fields that its type promises. This reports a read of such a field.
import { sha256 } from '../../system/sha256.js';

/** The names of getters, by the `shapeOf` their object. */
type LostGetters = Readonly<Record<string, readonly string[]>>;

const MAX_RECORDED_SHAPES = 20;

type OnRead = (name: string) => void;

const watchByObject = new WeakMap<object, { readonly names: readonly string[]; readonly onRead: OnRead }>();

/** @param value must be storable, and so has no cycles */
export function findLostGetters(value: unknown): LostGetters | undefined {
  let lost: Record<string, readonly string[]> | undefined;
  visitObjects(value, (object) => {
    if (isPlainData(object)) return;
    const names = [...hiddenNamesOf(object), ...getterNamesOf(Reflect.getPrototypeOf(object))];
    if (names.length === 0) return;
    lost ??= {};
    if (Object.keys(lost).length >= MAX_RECORDED_SHAPES) return;
    const shape = shapeOf(object);
    lost[shape] = [...new Set([...(lost[shape] ?? []), ...names])];
  });
  return lost;
}

export function watchLostGetters(copy: unknown, lost: LostGetters, onRead: OnRead): void {
  visitObjects(copy, (object) => {
    const names = lost[shapeOf(object)];
    if (names !== undefined) watch(object, names, onRead);
  });
}

/** Makes the copy of a watched object report the same reads. */
export function watchCopy(original: object, copy: object): void {
  const found = watchByObject.get(original);
  if (found !== undefined) watch(copy, found.names, found.onRead);
}

/** The read still returns `undefined`. The object keeps its prototype, which deep comparisons and `instanceof` check. */
function watch(object: object, names: readonly string[], onRead: OnRead): void {
  watchByObject.set(object, { names, onRead });
  for (const name of names.filter((each) => !(each in object))) {
    Reflect.defineProperty(object, name, {
      configurable: true,
      get(): unknown {
        // The code may have restored the class with `Object.setPrototypeOf`.
        const prototype = Reflect.getPrototypeOf(object) ?? {};
        if (!(name in prototype)) onRead(name);
        return Reflect.get(prototype, name, object);
      },
      set(value: unknown): void {
        Reflect.deleteProperty(object, name);
        Reflect.set(object, name, value);
      },
    });
  }
}

function visitObjects(value: unknown, visit: (object: object) => void): void {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return;
  if (Symbol.iterator in value) for (const item of value as Iterable<unknown>) visitObjects(item, visit);
  else if (Object.prototype.toString.call(value) === '[object Object]') {
    visit(value);
    for (const field of Object.values(value)) visitObjects(field, visit);
  }
}

/** A quick check for the usual object, because a large result has thousands. */
function isPlainData(object: object): boolean {
  return (
    Reflect.getPrototypeOf(object) === Object.prototype &&
    Object.getOwnPropertyNames(object).length === Object.keys(object).length
  );
}

function hiddenNamesOf(object: object): readonly string[] {
  return Object.getOwnPropertyNames(object).filter((name) => !Object.prototype.propertyIsEnumerable.call(object, name));
}

function getterNamesOf(prototype: object | null): readonly string[] {
  const parent = prototype && Reflect.getPrototypeOf(prototype);
  if (parent === null) return [];
  const getters = Object.entries(Object.getOwnPropertyDescriptors(prototype)).filter(([, member]) => 'get' in member);
  return [...getters.map(([name]) => name), ...getterNamesOf(parent)];
}

/** A hash, because field names can be user data and the workflow codec does not cover them here. */
function shapeOf(object: object): string {
  const names = Object.entries(object).flatMap(([name, field]) => (field === undefined ? [] : name));
  return sha256(JSON.stringify(names.toSorted())).slice(0, 8);
}
