// Remembers which classes match one thrown error. The outcome and the warnings about missed rules read the same answers.
import { hasErrorClass } from '../../core/base/error-class.js';
import type { ErrorClass } from '../../core/outcome/caused-by.js';

export class RuleMatches {
  readonly error: Error;
  readonly #isMatchByClass = new Map<ErrorClass, boolean>();

  constructor(error: Error) {
    this.error = error;
  }

  /** A class can have its own `instanceof`, which may throw. It therefore runs only once a search reaches that class. */
  has(errorClass: ErrorClass): boolean {
    return this.#isMatchByClass.getOrInsertComputed(errorClass, () => hasErrorClass(this.error, errorClass));
  }
}
