// Reports the repeated failures of one operation as a single stall, from the first failure to the next success.
import type { Stall, TransportObserver } from './transport.js';

export type StallReporter = Pick<TransportObserver, 'stalled'>;

export class StallSlot {
  readonly #reporter: StallReporter;
  readonly #scope: Omit<Stall, 'error'>;
  #current: { readonly stall: { error: Error }; readonly end: () => void } | undefined;

  constructor(reporter: StallReporter, scope: Omit<Stall, 'error'>) {
    this.#reporter = reporter;
    this.#scope = scope;
  }

  /** Starts the stall, or updates its cause without restarting it. */
  set(error: Error): void {
    if (this.#current === undefined) {
      const stall = { ...this.#scope, error };
      this.#current = { stall, end: this.#reporter.stalled(stall) };
    } else {
      this.#current.stall.error = error;
    }
  }

  /** Ends the stall, if there is one. Cheap enough to call after every success. */
  clear(): void {
    this.#current?.end();
    this.#current = undefined;
  }
}
