// Keeps the deliveries of a batch handler with `concurrency: 1` in order, although their calls to the idempotency store run
// concurrently and take different times.
import { ResultOrder } from '../base/result-order.js';

export class StoreCallOrder {
  readonly #claims: ResultOrder = new ResultOrder();
  readonly #records: ResultOrder = new ResultOrder();

  /** Settles after the earlier claims, so that deliveries join their batch in order. */
  async keepClaim<T>(claiming: Promise<T>): Promise<T> {
    return this.#claims.keep(claiming);
  }

  /** Settles after the earlier records, so that the output is in order. That wait does not count towards `timeoutMs`. */
  async keepRecord<T>(recording: Promise<T>, run: { limit(isActive: boolean): void }, signal: AbortSignal): Promise<T> {
    // An interrupted run loses its turn, because the validator of an outgoing message may never return.
    const ended = new Promise((resolve) => {
      recording.finally(() => run.limit(false)).then(resolve, resolve);
      if (signal.aborted) resolve(undefined);
      else signal.addEventListener('abort', resolve, { once: true });
    });
    await this.#records.keep(ended);
    return recording;
  }
}
