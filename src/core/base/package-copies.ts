// Recognizes values from another installed copy of this package. pnpm installs one copy for each combination of peers.

const COPY_KEY = Symbol.for('pulsework.copy');
const THIS_COPY = Symbol('this copy of pulsework');

export const ONE_COPY_REMEDY =
  'give all workspace packages the same versions of pulsework and of its peers, such as pg, and run "pnpm dedupe" or "npm dedupe"';

export function markWithThisCopy<T extends object>(value: T): T {
  return Object.defineProperty(value, COPY_KEY, { value: THIS_COPY });
}

/** False for an object without a mark, which the application may have built itself. */
export function isMarkedByAnotherCopy(value: unknown): boolean {
  return typeof value === 'object' && value !== null && COPY_KEY in value && value[COPY_KEY] !== THIS_COPY;
}

/** The end of an error about a value that is no instance of `expected`. Empty unless its class has the same name. */
export function anotherCopyHint(value: unknown, expected: { readonly name: string }): string {
  if (typeof value !== 'object' || value === null) return '';
  for (let parent = Reflect.getPrototypeOf(value); parent !== null; parent = Reflect.getPrototypeOf(parent)) {
    if (Object.hasOwn(parent, 'constructor') && parent.constructor.name === expected.name) {
      return `; it seems to come from another copy of pulsework, so ${ONE_COPY_REMEDY}`;
    }
  }
  return '';
}
