// A delivery's place among consecutive messages of one key that run together (`batch.maxMessagesPerKey`).

export class GroupPosition {
  readonly index: number;
  readonly #previous: GroupPosition | undefined;
  /** Identifies the latest call of the batch handler that included the message. */
  lastBatchCall: object | undefined;
  /** Whether the handler has returned `success` or `skip` for the message. */
  isHandled = false;

  constructor(previous: GroupPosition | undefined) {
    this.#previous = previous;
    this.index = previous === undefined ? 0 : previous.index + 1;
  }

  /** Adds the message to `call`, unless it would overtake its predecessor. Call this in key order. */
  tryJoinBatchCall(call: object): boolean {
    const previous = this.#previous;
    if (previous !== undefined && !previous.isHandled && previous.lastBatchCall !== call) return false;
    this.lastBatchCall = call;
    return true;
  }
}
