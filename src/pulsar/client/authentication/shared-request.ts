// Shares one in-flight request among concurrent callers, and aborts it when none of them is waiting.

interface InFlightRequest<T> {
  readonly result: Promise<T>;
  readonly controller: AbortController;
  waitingCallerCount: number;
}

export class SharedRequest<T> {
  readonly #send: (signal: AbortSignal) => Promise<T>;
  #inFlight: InFlightRequest<T> | undefined;

  /** @param send runs one request. Its `signal` aborts when the result is no longer needed. */
  constructor(send: (signal: AbortSignal) => Promise<T>) {
    this.#send = send;
  }

  /** @param signal cancels this caller's wait, rejecting with the abort reason. */
  async startOrJoin(signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const request = (this.#inFlight ??= this.#startRequest());
    request.waitingCallerCount += 1;
    let onAbort = (): void => undefined;
    const aborted = new Promise<never>((_, reject) => {
      onAbort = () => reject(signal?.reason as Error);
      signal?.addEventListener('abort', onAbort, { once: true });
    });
    try {
      return await Promise.race([request.result, aborted]);
    } finally {
      signal?.removeEventListener('abort', onAbort);
      request.waitingCallerCount -= 1;
      if (request.waitingCallerCount === 0) this.#abortRequest(request);
    }
  }

  #startRequest(): InFlightRequest<T> {
    const controller = new AbortController();
    return { result: this.#send(controller.signal), controller, waitingCallerCount: 0 };
  }

  /** Called when the last waiter leaves. */
  #abortRequest(request: InFlightRequest<T>): void {
    if (this.#inFlight === request) this.#inFlight = undefined;
    request.controller.abort();
  }
}
