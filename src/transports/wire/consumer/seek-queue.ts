// Serializes a consumer's seeks and tracks whether one is in flight. Settling during a seek would apply to the old
// position.

export class SeekQueue {
  #inFlight: Promise<unknown> | undefined;
  #tail: Promise<unknown> = Promise.resolve();

  /** Whether a seek request is in flight. */
  get isInFlight(): boolean {
    return this.#inFlight !== undefined;
  }

  /** Runs `seek` after all earlier seeks have succeeded or failed. */
  async run(seek: () => Promise<void>): Promise<void> {
    const result = this.#tail.then(seek);
    this.#tail = result.catch(() => undefined);
    await result;
  }

  /** Tracks a seek request. On success, calls `moved` before other waiters resume. @throws if `answer` rejects. */
  async track(response: Promise<unknown>, onSuccess: () => void): Promise<void> {
    this.#inFlight = response;
    try {
      await response;
    } finally {
      this.#inFlight = undefined;
    }
    onSuccess();
  }

  /** Resolves when no seek request is in flight. */
  async whenIdle(): Promise<void> {
    await this.#inFlight?.catch(() => undefined);
  }
}
