// Matches the return value of a batch handler to its deliveries.
import { PulseworkError, catchIfPromise, describeValue } from '../../core/base/errors.js';
import { isPromise } from '../../core/base/async/is-promise.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { fatal, retry, type Outcome, isOutcome } from '../../core/outcome/outcome.js';

const REMEDY =
  'return a Map from each delivery to its outcome, with skip() or defer() for those that you did not process';

/** A delivery without a valid outcome is retried. */
export function outcomesOfBatch(result: unknown, deliveries: readonly Delivery[], handler: string): Outcome[] {
  const invalid = (problem: string): Outcome => retry(invalidBatchResultError(handler, problem));
  const checked = (value: unknown): Outcome => (isOutcome(value) ? value : invalid(describeNonOutcome(value)));
  if (result instanceof Map) {
    for (const outcome of result.values()) catchIfPromise(outcome);
    return deliveries.map((delivery) =>
      result.has(delivery) ? checked(result.get(delivery)) : invalid(`its Map lacks this delivery as a key; ${REMEDY}`),
    );
  }
  if (Array.isArray(result)) {
    for (const outcome of result) catchIfPromise(outcome);
    // A retry would repeat the work of every batch, and only a deploy can correct the handler.
    const error = invalidBatchResultError(handler, `an array does not say whose outcomes it holds; ${REMEDY}`);
    return deliveries.map(() => fatal(error));
  }
  const problem = validateWholeBatchOutcome(result);
  return new Array<Outcome>(deliveries.length).fill(problem === undefined ? (result as Outcome) : invalid(problem));
}

function invalidBatchResultError(handler: string, problem: string): Error {
  return new PulseworkError('HANDLER_RETURNED_NO_OUTCOME', `handler ${JSON.stringify(handler)}: ${problem}`);
}

function validateWholeBatchOutcome(result: unknown): string | undefined {
  if (!isOutcome(result)) {
    return `a batch handler must return a single outcome or a Map from each delivery to its outcome, got ${describeValue(result)}`;
  }
  if (result.kind !== 'success' || !Array.isArray(result.messages) || result.messages.length === 0) return undefined;
  return 'a single success(message) would publish the message once per delivery; return a Map with an outcome for each delivery, and add the message to one of them';
}

function describeNonOutcome(value: unknown): string {
  const hint = isPromise(value) ? ' (await it first)' : '';
  return `each element that a batch handler returns must be an outcome such as success(), got ${describeValue(value)}${hint}`;
}
