// Shares one in-flight request among concurrent callers, and aborts it when none of them is waiting.

interface UnderWay<T> {
  readonly result: Promise<T>;
  readonly abandon: AbortController;
  waiting: number;
}

export class SharedRequest<T> {
  readonly #ask: (signal: AbortSignal) => Promise<T>;
  #inFlight: UnderWay<T> | undefined;

  /** @param ask runs one request. Its `signal` aborts when the result is no longer needed. */
  constructor(ask: (signal: AbortSignal) => Promise<T>) {
    this.#ask = ask;
  }

  /** @param signal cancels this caller's wait, rejecting with the abort reason. */
  async result(signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const request = (this.#inFlight ??= this.#begin());
    request.waiting += 1;
    let leave = (): void => undefined;
    const left = new Promise<never>((_, reject) => {
      leave = () => reject(signal?.reason as Error);
      signal?.addEventListener('abort', leave, { once: true });
    });
    try {
      return await Promise.race([request.result, left]);
    } finally {
      signal?.removeEventListener('abort', leave);
      request.waiting -= 1;
      if (request.waiting === 0) this.#end(request);
    }
  }

  #begin(): UnderWay<T> {
    const abandon = new AbortController();
    return { result: this.#ask(abandon.signal), abandon, waiting: 0 };
  }

  /** Called when the last waiter leaves. */
  #end(request: UnderWay<T>): void {
    if (this.#inFlight === request) this.#inFlight = undefined;
    request.abandon.abort();
  }
}
