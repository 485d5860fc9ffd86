// Runs the signal handlers of one execution. Each signal is a note in the journal, so a handler is not a command, and
// code may add one without a patch.
import type { PromiseScope } from '../../../ports/workflow/nondeterminism-detector.js';
import { currentAsyncContext } from './scopes.js';

interface HandlerHost {
  readonly promises: PromiseScope;
  readonly mistakes: { blockOnReturned(subject: string, value: unknown): void };
}

export class SignalHandlers {
  readonly handlers: Map<string, (payload: unknown) => unknown> = new Map();
  readonly #host: HandlerHost;
  readonly #running: Set<{ readonly name: string }> = new Set();

  constructor(host: HandlerHost) {
    this.#host = host;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** The signal of the oldest handler that is still running. */
  get unfinishedSignal(): string | undefined {
    const [call] = this.#running;
    return call?.name;
  }

  /** Call during a turn. Never rejects. */
  async run(
    name: string,
    payload: unknown,
    onResult: (result: unknown) => void,
    onError: (error: unknown) => void,
  ): Promise<void> {
    const { promises } = this.#host;
    const signalCall = { name };
    const context = { ...currentAsyncContext(promises), signalCall };
    this.#running.add(signalCall);
    try {
      const result = await promises.withContext(context, () => this.handlers.get(name)?.(payload));
      this.#host.mistakes.blockOnReturned(`the handler of signal ${JSON.stringify(name)}`, result);
      onResult(result);
    } catch (error) {
      onError(error);
    } finally {
      this.#running.delete(signalCall);
    }
  }

  /** A handler that calls `continueAsNew` has done its work, although it never returns. */
  finishCurrent(): void {
    const call = currentAsyncContext(this.#host.promises)?.signalCall;
    if (call !== undefined) this.#running.delete(call);
  }
}
