// Tells an object literal from an array, a class instance or an object without a prototype.

export function isObjectLiteral(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
