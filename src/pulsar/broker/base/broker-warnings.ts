// Passes the broker's warnings to the transport or server that was attached last. The broker has no logger of its own.

const MAX_WAITING_WARNINGS = 100;

export class BrokerWarnings {
  /** Warnings from before the first listener, such as those of `open`. */
  readonly #waiting: string[] = [];
  #listener: ((message: string) => void) | undefined;

  reportTo(listener: (message: string) => void): void {
    this.#listener = listener;
    for (const message of this.#waiting.splice(0)) listener(message);
  }

  warn(message: string): void {
    if (this.#listener !== undefined) this.#listener(message);
    else if (this.#waiting.length < MAX_WAITING_WARNINGS) this.#waiting.push(message);
  }
}
