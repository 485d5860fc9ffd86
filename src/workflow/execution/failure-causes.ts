// Traces the error that ends a run back to the commands that produced it, so that a retry knows what to run again.
import { isError } from '../../core/base/errors.js';

export class FailureCauses {
  readonly #commandIndexByError = new WeakMap<Error, number>();

  /** @param at the number of the command that rejects with `error` */
  add(error: Error, at: number): void {
    this.#commandIndexByError.set(error, at);
    if (isError(error.cause)) this.#commandIndexByError.set(error.cause, at);
  }

  /** Follows `cause`, and the `errors` of an AggregateError. */
  commandIndexesOf(thrown: unknown): readonly number[] {
    const found = new Set<number>();
    const errors = new Set([thrown]);
    for (const error of errors) {
      if (!isError(error)) continue;
      const at = this.#commandIndexByError.get(error);
      if (at !== undefined) found.add(at);
      else for (const nested of ['cause', 'errors'].flatMap((name) => ownDataProperty(error, name))) errors.add(nested);
    }
    return [...found];
  }
}

/** Skips getters, which could throw. */
function ownDataProperty(error: Error, name: string): unknown {
  return Object.getOwnPropertyDescriptor(error, name)?.value;
}
