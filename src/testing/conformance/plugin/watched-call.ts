// Observes one call of an `around*` hook and compares its result with the result of `next`.
import { describeValue, isError } from '../../../core/base/errors.js';
import { errorMessage, errorName } from '../../../core/outcome/failure-report.js';

/** How a call ended. */
export type CallResult = { readonly value: unknown } | { readonly error: unknown };

export class WatchedCall {
  readonly #hook: string;
  readonly #reportProblem: (sentence: string) => void;
  #nextCallCount = 0;
  #nextResult: CallResult | undefined;
  #hookEnded = false;

  constructor(hook: string, reportProblem: (sentence: string) => void) {
    this.#hook = hook;
    this.#reportProblem = reportProblem;
  }

  /** The `next` function passed to the hook. */
  next<T>(call: () => T): T {
    if (this.#hookEnded) this.#reportProblem(`${this.#hook} calls next() after the hook has returned`);
    else if (this.#nextCallCount > 0) this.#reportProblem(`${this.#hook} calls next() more than once`);
    this.#nextCallCount += 1;
    try {
      const result = call();
      if (!(result instanceof Promise)) {
        this.#nextResult = { value: result };
        return result;
      }
      const watched = this.#watch(result);
      // Avoid an unhandled rejection if the hook does not await the promise.
      watched.catch(() => undefined);
      return watched as T;
    } catch (error) {
      this.#nextResult = { error };
      throw error;
    }
  }

  /**
   * Checks the hook's result.
   * @param excused Whether the hook may skip `next`, because its signal was aborted or it replaces results by design.
   */
  checkHookResult(returned: CallResult, excused: boolean): void {
    this.#hookEnded = true;
    const given = this.#nextResult;
    if (this.#nextCallCount === 0 && excused) return;
    if (this.#nextCallCount === 0) {
      const how = 'error' in returned ? `, by throwing ${describeResult(returned.error)}` : '';
      return this.#reportProblem(`${this.#hook} ends without calling next()${how}`);
    }
    if (given === undefined) return this.#reportProblem(`${this.#hook} does not await next()`);
    if (excused) return;
    if ('error' in given) return this.#compareError(given.error, returned);
    if ('error' in returned)
      this.#reportProblem(`${this.#hook} throws although next() succeeded: ${describeResult(returned.error)}`);
    else if (returned.value !== given.value)
      this.#reportProblem(
        `${this.#hook} does not return the result of next(): got ${describeResult(returned.value)}, expected ${describeResult(given.value)}`,
      );
  }

  #compareError(error: unknown, returned: CallResult): void {
    if (!('error' in returned)) this.#reportProblem(`${this.#hook} swallows the error of next()`);
    else if (returned.error !== error)
      this.#reportProblem(
        `${this.#hook} replaces the error from next() with a different one: ${describeResult(returned.error)}`,
      );
  }

  async #watch(result: Promise<unknown>): Promise<unknown> {
    try {
      const value = await result;
      this.#nextResult = { value };
      return value;
    } catch (error) {
      this.#nextResult = { error };
      throw error;
    }
  }
}

export function describeResult(value: unknown): string {
  if (isError(value)) return `${errorName(value)}: ${errorMessage(value)}`;
  const { kind } = (typeof value === 'object' && value !== null ? value : {}) as { readonly kind?: unknown };
  return typeof kind === 'string' ? `the outcome ${kind}` : describeValue(value);
}
