// Marks the errors that reject a value because it would otherwise be changed or lost. The work itself has not failed, so
// a workflow that meets such an error waits for a correction, and does not compensate.
import { isError } from './errors.js';
import { tryRead } from './try-read.js';

/** A registered symbol, because a codec may come from another copy of the package. */
const REFUSED_VALUE: unique symbol = Symbol.for('pulsework.refused-value') as never;
/** A getter may create a new cause on each read. */
const MAX_SEARCHED_ERRORS = 1_000;

export function markRefusedValue<E extends Error>(error: E): E {
  return Object.defineProperty(error, REFUSED_VALUE, { value: true });
}

/** Returns the marked error among `thrown`, its causes and the `errors` of an AggregateError. */
export function findRefusedValue(thrown: unknown): Error | undefined {
  const errors = new Set([thrown]);
  for (const error of errors) {
    if (!isError(error)) continue;
    if (tryRead(() => REFUSED_VALUE in error) === true) return error;
    if (errors.size >= MAX_SEARCHED_ERRORS) continue;
    const nested = tryRead(() => [error.cause, (error as Partial<AggregateError>).errors].flat());
    for (const each of nested ?? []) errors.add(each);
  }
  return undefined;
}
