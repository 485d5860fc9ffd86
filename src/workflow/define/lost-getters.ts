// A class instance is stored with its own fields, so the copy that workflow code receives lacks the getters that its
// type promises. This reports a read of such a getter.
import { sha256 } from '../../system/sha256.js';

/** The names of getters, by the `shapeOf` their object. */
type LostGetters = Readonly<Record<string, readonly string[]>>;

const MAX_RECORDED_SHAPES = 20;

/** The prototypes that report reads. A copy of a watched object must keep its prototype. */
export const watchingPrototypes: WeakSet<object> = new WeakSet();

/** @param value must be storable, and so has no cycles */
export function findLostGetters(value: unknown): LostGetters | undefined {
  let lost: Record<string, readonly string[]> | undefined;
  visitObjects(value, (object) => {
    const names = getterNamesOf(Reflect.getPrototypeOf(object));
    if (names.length === 0 || Object.keys((lost ??= {})).length >= MAX_RECORDED_SHAPES) return;
    const shape = shapeOf(object);
    lost[shape] = [...new Set([...(lost[shape] ?? []), ...names])];
  });
  return lost;
}

/** The read still returns `undefined`. A prototype does the watching, because an own getter would show in `in` checks. */
export function watchLostGetters(copy: unknown, lost: LostGetters, onRead: (name: string) => void): void {
  visitObjects(copy, (object) => {
    const names = lost[shapeOf(object)];
    if (names === undefined) return;
    const prototype = new Proxy(Object.prototype, {
      get(target, name, receiver): unknown {
        if (typeof name === 'string' && names.includes(name)) onRead(name);
        return Reflect.get(target, name, receiver);
      },
    });
    watchingPrototypes.add(prototype);
    Reflect.setPrototypeOf(object, prototype);
  });
}

function visitObjects(value: unknown, visit: (object: object) => void): void {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return;
  if (Symbol.iterator in value) for (const item of value as Iterable<unknown>) visitObjects(item, visit);
  else if (Object.prototype.toString.call(value) === '[object Object]') {
    visit(value);
    for (const field of Object.values(value)) visitObjects(field, visit);
  }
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
