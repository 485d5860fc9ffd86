// Serializes a consumer's seeks and tracks whether one is in flight. Settling during a seek would apply to the old
// position.

export class SeekQueue {
  #inFlightSeek: Promise<unknown> | undefined;
  #lastQueuedSeek: Promise<unknown> = Promise.resolve();

  /** Whether a seek request is in flight. */
  get isInFlight(): boolean {
    return this.#inFlightSeek !== undefined;
  }

  /** Runs `seek` after all earlier seeks have succeeded or failed. */
  async enqueue(seek: () => Promise<void>): Promise<void> {
    const result = this.#lastQueuedSeek.then(seek);
    this.#lastQueuedSeek = result.catch(() => undefined);
    await result;
  }

  /** Tracks a seek request. On success, calls `moved` before other waiters resume. @throws if `answer` rejects. */
  async trackInFlightSeek(response: Promise<unknown>, onSuccess: () => void): Promise<void> {
    this.#inFlightSeek = response;
    try {
      await response;
    } finally {
      this.#inFlightSeek = undefined;
    }
    onSuccess();
  }

  /** Resolves when no seek request is in flight. */
  async whenIdle(): Promise<void> {
    await this.#inFlightSeek?.catch(() => undefined);
  }
}
