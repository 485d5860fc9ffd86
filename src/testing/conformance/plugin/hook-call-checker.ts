// Observes one call of an `around*` hook and compares its result with the result of `callNext`.
import { isPromise } from '../../../core/base/async/is-promise.js';
import { describeValue, isError } from '../../../core/base/errors.js';
import { errorMessage, errorName } from '../../../core/outcome/failure-report.js';

/** How a call ended. */
export type CallResult = { readonly value: unknown } | { readonly error: unknown };

export class HookCallChecker {
  readonly #hookName: string;
  readonly #reportProblem: (sentence: string) => void;
  #nextCallCount = 0;
  #resultOfNextCall: CallResult | undefined;
  #hasHookReturned = false;

  constructor(hookName: string, reportProblem: (sentence: string) => void) {
    this.#hookName = hookName;
    this.#reportProblem = reportProblem;
  }

  /** The `callNext` function passed to the hook. */
  callNext<T>(call: () => T): T {
    if (this.#hasHookReturned) this.#reportProblem(`${this.#hookName} calls next() after the hook has returned`);
    else if (this.#nextCallCount > 0) this.#reportProblem(`${this.#hookName} calls next() more than once`);
    this.#nextCallCount += 1;
    try {
      const result = call();
      if (!isPromise(result)) {
        this.#resultOfNextCall = { value: result };
        return result;
      }
      const watched = this.#recordResultOfNext(result);
      // Avoid an unhandled rejection if the hook does not await the promise.
      watched.catch(() => undefined);
      return watched as T;
    } catch (error) {
      this.#resultOfNextCall = { error };
      throw error;
    }
  }

  /**
   * Checks the hook's result.
   * @param excused Whether the hook may skip `callNext`, because its signal was aborted or it replaces results by design.
   */
  checkHookResult(returned: CallResult, excused: boolean): void {
    this.#hasHookReturned = true;
    const given = this.#resultOfNextCall;
    if (this.#nextCallCount === 0 && excused) return;
    if (this.#nextCallCount === 0) {
      const how = 'error' in returned ? `, by throwing ${describeResult(returned.error)}` : '';
      return this.#reportProblem(`${this.#hookName} ends without calling next()${how}`);
    }
    if (given === undefined) return this.#reportProblem(`${this.#hookName} does not await next()`);
    if (excused) return;
    if ('error' in given) return this.#checkErrorRethrown(given.error, returned);
    if ('error' in returned) {
      this.#reportProblem(`${this.#hookName} throws although next() succeeded: ${describeResult(returned.error)}`);
    } else if (returned.value !== given.value) {
      this.#reportProblem(
        `${this.#hookName} does not return the result of next(): got ${describeResult(returned.value)}, expected ${describeResult(given.value)}`,
      );
    }
  }

  #checkErrorRethrown(error: unknown, returned: CallResult): void {
    if (!('error' in returned)) this.#reportProblem(`${this.#hookName} swallows the error of next()`);
    else if (returned.error !== error) {
      this.#reportProblem(
        `${this.#hookName} replaces the error from next() with a different one: ${describeResult(returned.error)}`,
      );
    }
  }

  async #recordResultOfNext(result: Promise<unknown>): Promise<unknown> {
    try {
      const value = await result;
      this.#resultOfNextCall = { value };
      return value;
    } catch (error) {
      this.#resultOfNextCall = { error };
      throw error;
    }
  }
}

export function describeResult(value: unknown): string {
  if (isError(value)) return `${errorName(value)}: ${errorMessage(value)}`;
  const { kind } = (typeof value === 'object' && value !== null ? value : {}) as { readonly kind?: unknown };
  return typeof kind === 'string' ? `the outcome ${kind}` : describeValue(value);
}
