// Marks the errors that reject a value because it would otherwise be changed or lost. The work itself has not failed, so
// a workflow that meets such an error waits for a correction, and does not compensate.
import { isError } from './errors.js';
import { tryRead } from './try-read.js';

/** A registered symbol, because a codec may come from another copy of the package. */
const REFUSED_VALUE: unique symbol = Symbol.for('pulsework.refused-value') as never;
/** Also ends a cycle of causes. */
const MAX_CAUSE_DEPTH = 16;

export function markRefusedValue<E extends Error>(error: E): E {
  return Object.defineProperty(error, REFUSED_VALUE, { value: true });
}

/** Returns the marked error among `thrown` and its causes. */
export function findRefusedValue(thrown: unknown): Error | undefined {
  let error = thrown;
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && isError(error); depth++) {
    const current = error;
    if (tryRead(() => REFUSED_VALUE in current) === true) return current;
    error = tryRead(() => current.cause);
  }
  return undefined;
}
