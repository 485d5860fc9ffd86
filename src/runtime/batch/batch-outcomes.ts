// Matches the return value of a batch handler to its deliveries.
import { PulseworkError, catchIfPromise, describeValue } from '../../core/base/errors.js';
import { isPromise } from '../../core/base/is-promise.js';
import { retry, type Outcome, isOutcome } from '../../core/outcome/outcome.js';
import type { Logger } from '../../ports/logger.js';

const TOO_FEW_OUTCOMES_REMEDY =
  'outcomes are matched by position, so a filtered list loses failures; return skip() for the deliveries that you do not need';

/**
 * Deliveries without an outcome are retried. The others keep theirs, because their work may be done. If there are too
 * many outcomes, none can be matched, so all deliveries are retried.
 */
export function outcomesOfBatch(result: unknown, deliveries: number, handler: string, logger: Logger): Outcome[] {
  const invalid = (problem: string): Outcome => retry(invalidBatchResultError(handler, problem));
  if (!Array.isArray(result)) {
    const problem = validateWholeBatchOutcome(result);
    return new Array<Outcome>(deliveries).fill(problem === undefined ? (result as Outcome) : invalid(problem));
  }
  const outcomes: readonly unknown[] = result;
  if (outcomes.length !== deliveries) {
    logger.error('a batch handler returned a wrong number of outcomes', {
      handler,
      deliveries,
      outcomes: outcomes.length,
      ...(outcomes.length < deliveries && { remedy: TOO_FEW_OUTCOMES_REMEDY }),
    });
  }
  for (const outcome of outcomes) catchIfPromise(outcome);
  const returned = `it returned ${outcomes.length} outcomes for ${deliveries} deliveries`;
  const rule = 'return a single outcome or one per delivery';
  return Array.from({ length: deliveries }, (_, i) => {
    if (outcomes.length > deliveries) return invalid(`${returned}, so they cannot be matched to messages; ${rule}`);
    if (i >= outcomes.length) return invalid(`${returned} and none for this one; ${rule}`);
    const outcome = outcomes[i];
    return isOutcome(outcome) ? outcome : invalid(describeNonOutcome(outcome));
  });
}

export function invalidBatchResultError(handler: string, problem: string): Error {
  return new PulseworkError('HANDLER_RETURNED_NO_OUTCOME', `handler ${JSON.stringify(handler)}: ${problem}`);
}

function validateWholeBatchOutcome(result: unknown): string | undefined {
  if (!isOutcome(result)) {
    return `a batch handler must return a single outcome or an array with one per delivery, got ${describeValue(result)}`;
  }
  if (result.kind !== 'success' || !Array.isArray(result.messages) || result.messages.length === 0) return undefined;
  return 'a single success(message) would publish the message once per delivery; return one outcome per delivery and add the message to one of them';
}

function describeNonOutcome(value: unknown): string {
  const hint = isPromise(value) ? ' (await the list: Promise.all(...))' : '';
  return `each element that a batch handler returns must be an outcome such as success(), got ${describeValue(value)}${hint}`;
}
