// A delivery's place among consecutive messages of one key that run together (`batch.maxMessagesPerKey`).

export class KeyGroupPosition {
  readonly index: number;
  readonly #previous: KeyGroupPosition | undefined;
  /** Identifies the latest call of the batch handler that included the message. */
  lastBatchHandlerCall: object | undefined;
  /** Whether the handler has returned `success` or `skip` for the message. */
  hasSucceededOrSkipped = false;

  constructor(previous: KeyGroupPosition | undefined) {
    this.#previous = previous;
    this.index = previous === undefined ? 0 : previous.index + 1;
  }

  /** Adds the message to `call`, unless it would overtake its predecessor. Call this in key order. */
  tryJoinBatchHandlerCall(call: object): boolean {
    const previous = this.#previous;
    if (previous !== undefined && !previous.hasSucceededOrSkipped && previous.lastBatchHandlerCall !== call)
      return false;
    this.lastBatchHandlerCall = call;
    return true;
  }
}
