// A schema reads the getters of a caller's class instance, but only its enumerable fields are stored. If such a field
// is optional, the worker's schema accepts the stored copy too, and the code would receive another value.
import { isDeepStrictEqual } from '../../system/deep-equal.js';

type Fields = Readonly<Record<string, unknown>>;

/**
 * @param checked the output of the schema for `given`
 * @param received the output of the schema for the stored copy of `given`
 * @returns the path of the first getter whose value the code would not receive, such as `.checks.0.isFraud`
 */
export function findDroppedGetter(given: unknown, checked: unknown, received: unknown): string | undefined {
  if (!hasFields(given) || !hasFields(checked) || given === checked || ArrayBuffer.isView(given)) return undefined;
  for (const [name, checkedPart] of Object.entries(checked)) {
    const receivedPart = hasFields(received) ? received[name] : undefined;
    if (Object.prototype.propertyIsEnumerable.call(given, name)) {
      const path = findDroppedGetter(given[name], checkedPart, receivedPart);
      if (path !== undefined) return `.${name}${path}`;
    } else if (!isDeepStrictEqual(checkedPart, receivedPart) && given[name] !== undefined) {
      return `.${name}`;
    }
  }
  return undefined;
}

function hasFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}
