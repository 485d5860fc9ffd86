// Traces the error that ends a run back to the commands that produced it, so that a retry knows what to run again.
import { isError } from '../../core/base/errors.js';

export class FailureCauses {
  readonly #commands = new WeakMap<Error, number>();

  /** @param at the number of the command that rejects with `error` */
  add(error: Error, at: number): void {
    this.#commands.set(error, at);
    if (isError(error.cause)) this.#commands.set(error.cause, at);
  }

  /** Follows `cause`, and the `errors` of an AggregateError. */
  of(thrown: unknown): readonly number[] {
    const found = new Set<number>();
    const errors = new Set([thrown]);
    for (const error of errors) {
      if (!isError(error)) continue;
      const at = this.#commands.get(error);
      if (at !== undefined) found.add(at);
      else for (const nested of ['cause', 'errors'].flatMap((name) => ownValue(error, name))) errors.add(nested);
    }
    return [...found];
  }
}

/** Skips getters, which could throw. */
function ownValue(error: Error, name: string): unknown {
  return Object.getOwnPropertyDescriptor(error, name)?.value;
}
