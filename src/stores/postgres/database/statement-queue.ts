// Holds back a connection's statements while its client is busy, because `pg` has deprecated its own queue. The running
// statement may be a handler's, which reaches the client directly.
import { isBusy, whenDrained, type PgClient } from './pg-driver.js';

export class StatementQueue {
  readonly #client: PgClient;
  #waitingCount = 0;
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor(client: PgClient) {
    this.#client = client;
  }

  /** Whether a statement would be sent at once. */
  get isIdle(): boolean {
    return this.#waitingCount === 0 && !isBusy(this.#client);
  }

  /** Calls `send` once the earlier statements have ended. Never settles if the connection is lost before that. */
  run<T>(send: () => Promise<T>): Promise<T> {
    if (this.isIdle) return send();
    this.#waitingCount += 1;
    const turn = this.#sendAfter(this.#lastTurn, send);
    this.#lastTurn = turn.catch(() => undefined);
    return turn;
  }

  async #sendAfter<T>(earlier: Promise<unknown>, send: () => Promise<T>): Promise<T> {
    await earlier;
    while (isBusy(this.#client)) await whenDrained(this.#client);
    this.#waitingCount -= 1;
    return send();
  }
}
