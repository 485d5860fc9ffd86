// Lets concurrent calls continue in the order in which they were made, although some of them take longer.
import { isPromise } from '../../core/base/is-promise.js';

export class ResultOrder {
  /** Undefined if no result is pending. */
  #latest: Promise<unknown> | undefined;

  /** Returns `result`, or a promise for it that settles after the earlier results. Every result must settle. */
  keep<T>(result: T | Promise<T>): T | Promise<T> {
    if (this.#latest === undefined && !isPromise(result)) return result;
    const inTurn: Promise<T> = Promise.allSettled([this.#latest, result]).then(() => result);
    const forget = (): void => {
      if (this.#latest === inTurn) this.#latest = undefined;
    };
    this.#latest = inTurn;
    inTurn.then(forget, forget);
    return inTurn;
  }
}
