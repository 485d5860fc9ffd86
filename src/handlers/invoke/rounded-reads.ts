// Reading a rounded integer throws. Code that skips a message on any error would then discard it, so that skip becomes
// the dead letter which the error would have caused.
import type { Delivery } from '../../core/handler/delivery.js';
import type { HandlerFunction } from '../../core/handler/handler-definition.js';
import { findRoundedIntegerError } from '../../core/message/rounded-integers.js';
import { undecodableOutcome, type Outcome } from '../../core/outcome/outcome.js';

/** The reads of one run whose payload has a rounded integer. */
export class RoundedReads {
  #isInHandler = false;
  #firstError: Error | undefined;
  #uncaughtError: Error | undefined;

  /** The error of the handler's first read, whether or not the handler caught it. */
  get firstError(): Error | undefined {
    return this.#firstError;
  }

  onRead(error: Error): void {
    if (this.#isInHandler) this.#firstError ??= error;
  }

  /** Only the reads during this call count, because a plugin that logs the payload does not decide the outcome. */
  async callHandler(handle: HandlerFunction<unknown>, delivery: Delivery): Promise<Outcome> {
    this.#isInHandler = true;
    try {
      return await handle(delivery);
    } catch (error) {
      this.#uncaughtError = findRoundedIntegerError(error);
      throw error;
    } finally {
      this.#isInHandler = false;
    }
  }

  /** A handler that has caught the error keeps its `success()`, because that is also what follows a logger's read. */
  correct(outcome: Outcome): Outcome {
    if (outcome.kind !== 'skip' && outcome.kind !== 'success') return outcome;
    const error = outcome.kind === 'skip' ? this.#firstError : this.#uncaughtError;
    return error === undefined ? outcome : undecodableOutcome(error);
  }
}
