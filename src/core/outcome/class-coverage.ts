// Compares the classes of two error rules, without an error at hand.
import { listedCausesOf, type ErrorClass } from './caused-by.js';

/** Whether `broad` matches every error that `narrow` matches. */
export function coversClass(broad: ErrorClass, narrow: ErrorClass): boolean {
  if (broad === narrow || broad === Error) return true;
  const broadCauses = listedCausesOf(broad);
  const narrowCauses = listedCausesOf(narrow);
  if (isSubclass(narrow, broad)) return true;
  if (broadCauses === undefined) return false;
  if (narrowCauses === undefined) {
    return broadCauses.some((cause) => typeof cause !== 'string' && coversClass(cause, narrow));
  }
  return narrowCauses.every((cause) =>
    typeof cause === 'string' ? errorWithCode(cause) instanceof broad : coversClass(broad, cause),
  );
}

/** Whether both match the same errors, like two calls of `causedBy` with the same arguments. */
export function isEquivalentClass(one: ErrorClass, other: ErrorClass): boolean {
  return coversClass(one, other) && coversClass(other, one);
}

function isSubclass(errorClass: ErrorClass, base: ErrorClass): boolean {
  return Object.prototype.isPrototypeOf.call(base.prototype, errorClass.prototype as object);
}

function errorWithCode(code: string): Error {
  return Object.assign(new Error(), { code });
}
