// The error of an HTTP client holds its request, which a logger such as `console` would print with its credentials.
// Loggers get a copy of such an error, whose object fields can be read but are not listed.
import { isError } from '../core/base/errors.js';
import { tryRead } from '../core/base/try-read.js';
import { isNamedLikeHeaders, mayHoldHeaders } from '../core/outcome/http-headers.js';
import type { LogFields } from '../ports/logger.js';

/** An error can refer to most of the heap. The nearest objects are searched first. */
const MAX_SEARCHED_OBJECTS = 10_000;
/** The text fields of a request that hold its body or credentials. */
const REQUEST_FIELDS: readonly PropertyKey[] = ['body', 'data', 'auth'];
/** Loggers print these fields of an error even if they are not enumerable. */
const LINKED_FIELDS: readonly PropertyKey[] = ['cause', 'errors', 'error', 'suppressed'];
const CUSTOM_INSPECT = Symbol.for('nodejs.util.inspect.custom');

/** Error trackers recognise a repeated error by its identity. */
const copyByError: WeakMap<object, object> = new WeakMap();

/** Returns `fields` itself unless a thrown value in it holds a request. */
export function hideRequests(fields: LogFields): LogFields {
  if (hasOnlyScalars(fields) || !partsOf(fields).some(isObject)) return fields;
  const parents = findParents(fields);
  const requests = [...parents.keys()].filter(hasHeaders);
  if (requests.length === 0) return fields;
  const withAncestors = (parts: readonly object[], isLast?: (part: object) => boolean): Set<object> => {
    const found = new Set(parts);
    for (const part of found) {
      if (isLast?.(part)) continue;
      for (const parent of parents.get(part) ?? []) found.add(parent);
    }
    return found;
  };
  const isThrown = (part: object): boolean => isError(part) || part === read(fields, 'error');
  const holders = withAncestors(requests, isThrown);
  const wrappers = withAncestors([...holders].filter(isThrown));
  const copies = new Map<object, object>();
  // Outside a thrown value, the application logs headers on purpose.
  const show = (value: unknown, isInThrown: boolean): unknown => {
    if (!isObject(value)) return value;
    const isInside = isInThrown || isThrown(value);
    const isHolder = isInside && holders.has(value);
    if (!isHolder && !wrappers.has(value)) return value;
    return copies.get(value) ?? copyObject(value, isHolder, copies, (part) => show(part, isInside));
  };
  return show(fields, false) as LogFields;
}

/** A logger without `isEnabled` gets a line for each message, so this check must be cheap. */
function hasOnlyScalars(fields: LogFields): boolean {
  try {
    if (Object.getPrototypeOf(fields) !== Object.prototype) return false;
    for (const name of Object.keys(fields)) {
      if (isObject(fields[name])) return false;
    }
    return Object.getOwnPropertySymbols(fields).length === 0;
  } catch {
    // The full search calls no getter of the fields.
    return false;
  }
}

/** Maps each object that a logger could reach to the objects that refer to it. */
function findParents(root: object): Map<object, object[]> {
  const parents = new Map<object, object[]>([[root, []]]);
  for (const parent of parents.keys()) {
    // One long list must not use up the search.
    const limit = (parents.size + MAX_SEARCHED_OBJECTS) / 2;
    for (const part of partsOf(parent).filter(isObject)) {
      if (parents.has(part)) parents.get(part)?.push(parent);
      else if (parents.size < limit) parents.set(part, [parent]);
    }
  }
  return parents;
}

/** Runs the getters and the `toJSON` of errors only. */
function partsOf(value: object): readonly unknown[] {
  const parts = tryRead((): readonly unknown[] => {
    if (ArrayBuffer.isView(value)) return [];
    if (Array.isArray(value)) return value;
    if (isMap(value) || isSet(value)) return [...value.values()];
    const names = Reflect.ownKeys(value).filter((name) => isEnumerable(value, name));
    if (!isError(value)) return names.map((name): unknown => Reflect.getOwnPropertyDescriptor(value, name)?.value);
    return [...[...names, ...LINKED_FIELDS].map((name) => read(value, name)), jsonOf(value)];
  });
  return parts ?? [];
}

function hasHeaders(value: object): boolean {
  const isHeaders = (name: string): boolean => isNamedLikeHeaders(name) && mayHoldHeaders(name, read(value, name));
  const search = (): boolean => !Array.isArray(value) && ('headers' in value || Object.keys(value).some(isHeaders));
  return !ArrayBuffer.isView(value) && tryRead(search) === true;
}

/** @param isHolder whether to hide the object fields. Any of them can be the request's body. */
function copyObject(
  original: object,
  isHolder: boolean,
  copies: Map<object, object>,
  show: (part: unknown) => unknown,
): object {
  const copy = emptyCopyOf(original);
  copies.set(original, copy);
  if (isMap(original) && isMap(copy)) for (const [key, part] of original) copy.set(key, show(part));
  else if (isSet(original) && isSet(copy)) for (const part of original) copy.add(show(part));
  else if (Array.isArray(original) && Array.isArray(copy)) for (const part of original) copy.push(show(part));
  else copyFields(original, copy, isHolder, show);
  return copy;
}

function copyFields(original: object, copy: object, isHolder: boolean, show: (part: unknown) => unknown): void {
  const isListed = (name: PropertyKey, value: unknown): boolean => {
    if (!isHolder) return true;
    if (isObject(value)) return isError(value) || LINKED_FIELDS.includes(name);
    if (isNamedLikeHeaders(String(name))) return !mayHoldHeaders(String(name), value);
    // A thrown value that is no error may be the request itself.
    return isError(original) || !REQUEST_FIELDS.includes(name);
  };
  const define = (name: PropertyKey, value: unknown, enumerable = false): boolean =>
    Reflect.defineProperty(copy, name, { value, enumerable, writable: true, configurable: true });
  for (const name of [...Reflect.ownKeys(original), ...['stack', ...LINKED_FIELDS].filter((key) => key in original)]) {
    const value = read(original, name);
    if (isListed(name, value)) define(name, show(value), isEnumerable(original, name));
  }
  if (CUSTOM_INSPECT in original) define(CUSTOM_INSPECT, undefined);
  if (typeof read(original, 'toJSON') !== 'function') return;
  define('toJSON', (): unknown => {
    const json = jsonOf(original);
    if (!isObject(json)) return json;
    const listed = Object.entries(json).filter(([name, value]) => name !== 'toJSON' && isListed(name, value));
    return Object.fromEntries(
      listed.map(([name, error]: [string, unknown]) => [name, hideRequests({ error })['error']]),
    );
  });
}

function emptyCopyOf(original: object): object {
  if (Array.isArray(original)) return [];
  if (isMap(original)) return new Map();
  if (isSet(original)) return new Set();
  // The prototype supplies the hidden fields. Getters and methods run on the original, which has the private fields.
  const prototype = new Proxy(Object.create(Reflect.getPrototypeOf(original)) as object, {
    has: (_, name) => name in original,
    get: (_, name): unknown => {
      const member: unknown = Reflect.get(original, name);
      const isMethod = typeof member === 'function' && name !== 'constructor' && member !== read({}, name);
      return isMethod && member !== read(Error.prototype, name) ? member.bind(original) : member;
    },
  });
  if (!isError(original)) return Object.create(prototype) as object;
  return copyByError.getOrInsertComputed(original, () => Object.setPrototypeOf(new Error(), prototype) as object);
}

function jsonOf(value: object): unknown {
  return tryRead(() => (value as { readonly toJSON?: () => unknown }).toJSON?.());
}

function read(value: object, name: PropertyKey): unknown {
  return tryRead((): unknown => Reflect.get(value, name));
}

function isEnumerable(value: object, name: PropertyKey): boolean {
  return Object.prototype.propertyIsEnumerable.call(value, name);
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

/** Unlike `instanceof`, the tag also identifies a collection from another realm, such as Jest's. */
function isMap(value: object): value is Map<unknown, unknown> {
  return read(value, Symbol.toStringTag) === 'Map';
}

function isSet(value: object): value is Set<unknown> {
  return read(value, Symbol.toStringTag) === 'Set';
}
