// Finds and deletes the signals that a store has buffered for workflows that did not start in time.
import type { ExpiredSignal } from '../../ports/workflow-store.js';
import type { StoreCalls } from './store-calls.js';

/** A page includes the payloads. */
const PAGE_SIZE = 100;

export class BufferedSignals {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Yields the signals of all services that share the store. Their payloads are not decoded. */
  async *expiredPages(nowMs: number): AsyncGenerator<readonly ExpiredSignal[]> {
    let afterSeq: number | undefined = 0;
    while (afterSeq !== undefined) {
      const request = { nowMs, afterSeq, limit: PAGE_SIZE };
      const page: readonly ExpiredSignal[] = await this.#calls.read('listing expired signals', ({ plain }) =>
        plain.listExpiredSignals(request),
      );
      yield page;
      afterSeq = page[PAGE_SIZE - 1]?.event.seq;
    }
  }

  async delete(signals: readonly ExpiredSignal[]): Promise<void> {
    if (signals.length === 0) return;
    const seqs = signals.map(({ event }) => event.seq);
    await this.#calls.write('deleting expired signals', ({ plain }) => plain.deleteBufferedSignals(seqs));
  }
}
