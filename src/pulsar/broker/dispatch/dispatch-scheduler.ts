// Defers and coalesces broker work. A publish returns before its effects run, and many publishes trigger one dispatch.
import type { Dispatcher } from './dispatcher.js';
import { runInMicrotask } from '../../../core/base/async/microtask.js';

export class DispatchScheduler {
  #scheduledDispatchers = new Set<Pick<Dispatcher, 'dispatch'>>();
  /** Consecutive calls usually schedule the same task. */
  #lastScheduled: Pick<Dispatcher, 'dispatch'> | undefined;
  #deferredCallbacks: (() => void)[] = [];
  #isScheduled = false;
  readonly #boundRunAll = (): void => this.#runAll();

  schedule(dispatcher: Pick<Dispatcher, 'dispatch'>): void {
    if (dispatcher === this.#lastScheduled) return;
    this.#lastScheduled = dispatcher;
    this.#scheduledDispatchers.add(dispatcher);
    this.#ensureScheduled();
  }

  later(report: () => void): void {
    this.#deferredCallbacks.push(report);
    this.#ensureScheduled();
  }

  #ensureScheduled(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    runInMicrotask(this.#boundRunAll);
  }

  #runAll(): void {
    const dispatchers = this.#scheduledDispatchers;
    const reports = this.#deferredCallbacks;
    this.#scheduledDispatchers = new Set();
    this.#lastScheduled = undefined;
    this.#deferredCallbacks = [];
    this.#isScheduled = false;
    for (const report of reports) runAndRethrowAsUncaught(report);
    for (const dispatcher of dispatchers) runAndRethrowAsUncaught(() => dispatcher.dispatch());
  }
}

/** Rethrow a client's error as an uncaught error, so that it does not interrupt other clients' work. */
function runAndRethrowAsUncaught(run: () => void): void {
  try {
    run();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
