// Holds a subscription's state listener. Shared by all transports.
import { PulseworkError, describeValue } from '../base/errors.js';

export class StateListener<State> {
  #listener: (state: State) => void = () => undefined;

  /** Replaces the listener and reports the current states to it. @throws PulseworkError CONFIGURATION_INVALID */
  listen(report: (state: State) => void, states: Iterable<State>): void {
    if (typeof (report as unknown) !== 'function') {
      throw new PulseworkError('CONFIGURATION_INVALID', `onState needs a function, got ${describeValue(report)}`);
    }
    this.#listener = report;
    for (const state of states) report(state);
  }

  /** A listener error is rethrown as an uncaught exception, so that it does not affect the connection. */
  notify(state: State): void {
    try {
      this.#listener(state);
    } catch (error) {
      queueMicrotask(() => {
        throw error;
      });
    }
  }
}
