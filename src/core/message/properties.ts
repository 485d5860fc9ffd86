// Message properties are string maps without a prototype, so names such as `__proto__` and `constructor` are safe.
import { describeValue } from '../base/errors.js';

export type MessageProperties = Readonly<Record<string, string>>;

/** `Object.create(null)` would return a hash table, which V8 reads and iterates about ten times slower. */
export function emptyProperties(): Record<string, string> {
  return Object.setPrototypeOf({}, null) as Record<string, string>;
}

/** A copy of `source` (own enumerable entries only) that later writers may extend. */
export function copyProperties(source: Readonly<Record<string, string>> | undefined): Record<string, string> {
  const copy = emptyProperties();
  if (source === undefined) return copy;
  const names = Object.keys(source);
  // An iterator would allocate for each property of each message.
  for (let at = 0; at < names.length; at++) {
    const name = names[at] as string;
    copy[name] = source[name] ?? '';
  }
  return copy;
}

export const NO_PROPERTIES: MessageProperties = Object.freeze(emptyProperties());

/** Properties to pass to user code. Most messages share `NO_PROPERTIES`, which cannot be changed. */
export function copyUnlessFrozen(properties: MessageProperties): MessageProperties {
  return properties === NO_PROPERTIES ? properties : copyProperties(properties);
}

/** Validates user-supplied properties. Returns one sentence per problem. */
export function propertyProblems(properties: unknown): string[] {
  if (properties === undefined) return [];
  if (typeof properties !== 'object' || properties === null || isCollection(properties)) {
    return [`"properties" must be an object with string values, got ${describeValue(properties)}`];
  }
  return Object.entries(properties as Record<string, unknown>)
    .filter(([, value]) => typeof value !== 'string')
    .map(([key, value]) => `property ${JSON.stringify(key)} must be a string, got ${describeValue(value)}`);
}

/** A faster check than `propertyProblems`, for use on every message. */
export function isValidProperties(properties: unknown): properties is MessageProperties {
  if (typeof properties !== 'object' || properties === null || isCollection(properties)) return false;
  return properties === NO_PROPERTIES || Object.values(properties).every(isString);
}

function isString(value: unknown): boolean {
  return typeof value === 'string';
}

/** Arrays, Maps and Headers are not string maps. Copying them would silently lose data. */
function isCollection(value: object): boolean {
  return Symbol.iterator in value;
}
