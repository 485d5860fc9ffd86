// A run blocks if its end would drop the work of a signal handler, and the fix is to add `flow.handlersFinished()`. By
// then the handler may have recorded further commands, so the added wait takes its place in the journal behind them.
import type { CommandEntry } from '../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';

export const HANDLER_WAIT_NAME = 'handlers finished';

interface WaitHost {
  readonly promises: PromiseScope;
  readonly commands: readonly unknown[];
  readonly recordedCommands: readonly CommandEntry[];
  readonly acceptsWaits: boolean;
}

export class AddedHandlerWait {
  readonly #host: WaitHost;
  readonly #waiting: (() => void)[] = [];

  constructor(host: WaitHost) {
    this.#host = host;
  }

  /** Returns undefined if the wait may be issued now. A wait that a stop rejects needs no place in the journal. */
  awaitPlace(): Promise<void> | undefined {
    if (this.#hasPlace || !this.#host.acceptsWaits) return undefined;
    const place = this.#host.promises.leaf(
      () => Promise.withResolvers<undefined>(),
      ({ promise }) => promise,
    );
    this.#waiting.push(() => place.resolve(undefined));
    return place.promise;
  }

  /** Call at the end of a turn. Returns what issues the wait, which must run in a turn of its own. */
  nextAction(): (() => void) | undefined {
    return this.#waiting.length > 0 && this.#hasPlace ? this.#waiting.shift() : undefined;
  }

  get #hasPlace(): boolean {
    const { commands, recordedCommands } = this.#host;
    let at = commands.length;
    // Old journals record a patch as a command, which the next command skips if the patch is retired.
    while (recordedCommands[at]?.command === 'patched') at += 1;
    const next = recordedCommands[at];
    return next === undefined || next.name === HANDLER_WAIT_NAME;
  }
}
