// Shares one in-flight request among concurrent callers, and aborts it when none of them is waiting.

interface InFlightRequest<T> {
  readonly result: Promise<T>;
  readonly controller: AbortController;
  waiting: number;
}

export class SharedRequest<T> {
  readonly #send: (signal: AbortSignal) => Promise<T>;
  #inFlight: InFlightRequest<T> | undefined;

  /** @param send runs one request. Its `signal` aborts when the result is no longer needed. */
  constructor(send: (signal: AbortSignal) => Promise<T>) {
    this.#send = send;
  }

  /** @param signal cancels this caller's wait, rejecting with the abort reason. */
  async result(signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const request = (this.#inFlight ??= this.#begin());
    request.waiting += 1;
    let onAbort = (): void => undefined;
    const aborted = new Promise<never>((_, reject) => {
      onAbort = () => reject(signal?.reason as Error);
      signal?.addEventListener('abort', onAbort, { once: true });
    });
    try {
      return await Promise.race([request.result, aborted]);
    } finally {
      signal?.removeEventListener('abort', onAbort);
      request.waiting -= 1;
      if (request.waiting === 0) this.#end(request);
    }
  }

  #begin(): InFlightRequest<T> {
    const controller = new AbortController();
    return { result: this.#send(controller.signal), controller, waiting: 0 };
  }

  /** Called when the last waiter leaves. */
  #end(request: InFlightRequest<T>): void {
    if (this.#inFlight === request) this.#inFlight = undefined;
    request.controller.abort();
  }
}
