// Reads the workflow id or callback key that a trigger's function returns for a message.
import { describeValue } from '../../core/base/errors.js';
import { isOutcome, type Skip } from '../../core/outcome/outcome.js';

/**
 * Only `skip()` ignores a message, because `undefined` is also what a renamed field gives.
 * @returns the workflow id, the callback key or the `skip()` that the function has returned
 * @throws TypeError for any other result
 */
export function requireAddress(functionName: 'id' | 'key', result: unknown): string | Skip {
  if (typeof result === 'string' && result !== '') return result;
  if (isSkip(result)) return result;
  throw new TypeError(
    `the "${functionName}" function of a trigger must return a non-empty string, got ${describeValue(result)}; to ignore a message, return skip()`,
  );
}

export function isSkip(value: unknown): value is Skip {
  return isOutcome(value) && value.kind === 'skip';
}
