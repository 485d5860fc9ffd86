// An object is stored with its enumerable fields, so the copy that workflow code receives lacks the getters, methods
// and other members that its type promises. This reports a read of such a member.
import { sha256 } from '../../system/sha256.js';

/** The names of lost members, by the `shapeOf` their object. */
type LostGetters = Readonly<Record<string, readonly string[]>>;

const MAX_RECORDED_SHAPES = 20;
/** Holds the names of all further shapes. */
const OTHER_SHAPES = '*';
const ARRAY_SHAPE = '[]';

type OnRead = (name: string) => void;

const watchByObject = new WeakMap<object, { readonly names: readonly string[]; readonly onRead: OnRead }>();

/** @param value must be storable, and so has no cycles */
export function findLostGetters(value: unknown): LostGetters | undefined {
  let lost: Record<string, readonly string[]> | undefined;
  visitObjects(value, (object) => {
    const names = lostNamesOf(object);
    if (names.length === 0) return;
    lost ??= {};
    const own = shapeOf(object);
    const shape = own in lost || Object.keys(lost).length < MAX_RECORDED_SHAPES ? own : OTHER_SHAPES;
    lost[shape] = [...new Set([...(lost[shape] ?? []), ...names])];
  });
  return lost;
}

export function watchLostGetters(copy: unknown, lost: LostGetters, onRead: OnRead): void {
  visitObjects(copy, (object) => {
    const names = lost[shapeOf(object)] ?? lost[OTHER_SHAPES];
    if (names !== undefined) watch(object, names, onRead);
  });
}

/** Makes the copy of a watched object report the same reads. */
export function watchCopy(original: object, copy: object): void {
  const found = watchByObject.get(original);
  if (found !== undefined) watch(copy, found.names, found.onRead);
}

/** The object keeps its prototype, which deep comparisons and `instanceof` check. */
function watch(object: object, names: readonly string[], onRead: OnRead): void {
  watchByObject.set(object, { names, onRead });
  for (const name of names.filter((each) => !Object.hasOwn(object, each))) {
    Reflect.defineProperty(object, name, {
      configurable: true,
      get(): unknown {
        // The code may have restored the class with `Object.setPrototypeOf`.
        const prototype = Reflect.getPrototypeOf(object) ?? {};
        if (!(name in prototype) || prototype === Object.prototype) onRead(name);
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
  if (Array.isArray(value)) visit(value);
  if (Symbol.iterator in value) for (const item of value as Iterable<unknown>) visitObjects(item, visit);
  else if (Object.prototype.toString.call(value) === '[object Object]') {
    visit(value);
    for (const field of Object.values(value)) visitObjects(field, visit);
  }
}

function lostNamesOf(object: object): readonly string[] {
  if (Array.isArray(object)) return addedNamesOf(object);
  return isPlainData(object) ? [] : [...hiddenNamesOf(object), ...inheritedNamesOf(Reflect.getPrototypeOf(object))];
}

/** A driver may return its rows as an array with further fields, such as `count`. */
function addedNamesOf(array: readonly unknown[]): readonly string[] {
  const prototype = Reflect.getPrototypeOf(array);
  const isPlain = prototype === null || Array.isArray(prototype);
  const inherited = isPlain ? [] : Object.getOwnPropertyNames(prototype);
  // Own names are ordered: the indexes, `length`, and then the others.
  const own = Object.getOwnPropertyNames(array);
  return [...own.slice(own.lastIndexOf('length') + 1), ...inherited].filter((name) => !(name in Array.prototype));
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

function inheritedNamesOf(prototype: object | null): readonly string[] {
  // The root of the chain is `Object.prototype`, possibly of another realm.
  const parent = prototype && Reflect.getPrototypeOf(prototype);
  if (parent === null) return [];
  const names = Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor');
  return [...names, ...inheritedNamesOf(parent)];
}

/** A hash, because field names can be user data and the workflow codec does not cover them here. */
function shapeOf(object: object): string {
  if (Array.isArray(object)) return ARRAY_SHAPE;
  const names = Object.entries(object).flatMap(([name, field]) => (field === undefined ? [] : name));
  return sha256(JSON.stringify(names.toSorted())).slice(0, 8);
}
