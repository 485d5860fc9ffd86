// Serializes a consumer's seeks and tracks whether one is in flight. Settling during a seek would apply to the old
// position.

export class SeekQueue {
  #asked: Promise<unknown> | undefined;
  #line: Promise<unknown> = Promise.resolve();

  /** Whether a seek request is in flight. */
  get isAsked(): boolean {
    return this.#asked !== undefined;
  }

  /** Runs `seek` after all earlier seeks have succeeded or failed. */
  async run(seek: () => Promise<void>): Promise<void> {
    const inLine = this.#line.then(seek);
    this.#line = inLine.catch(() => undefined);
    await inLine;
  }

  /** Tracks a seek request. On success, calls `moved` before other waiters resume. @throws if `answer` rejects. */
  async ask(answer: Promise<unknown>, moved: () => void): Promise<void> {
    this.#asked = answer;
    try {
      await answer;
    } finally {
      this.#asked = undefined;
    }
    moved();
  }

  /** Resolves when no seek request is in flight. */
  async answered(): Promise<void> {
    await this.#asked?.catch(() => undefined);
  }
}
