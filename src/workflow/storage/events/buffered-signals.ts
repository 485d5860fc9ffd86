// Finds and deletes the signals that a store has buffered for workflows that did not start in time.
import type { ExpiredSignal } from '../../../ports/workflow/workflow-store.js';
import type { StoreCalls } from '../store-calls.js';

const MAX_PAGE_SIGNALS = 100;
const MAX_PAGE_BYTES = 2 ** 20;

export class BufferedSignals {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Yields the signals of all services that share the store. Their payloads are not decoded. */
  async *expiredPages(nowMs: number): AsyncGenerator<readonly ExpiredSignal[]> {
    for (let afterSeq = 0; ;) {
      const request = { nowMs, afterSeq, limit: MAX_PAGE_SIGNALS, maxBytes: MAX_PAGE_BYTES };
      const page: readonly ExpiredSignal[] = await this.#calls.read('listing expired signals', ({ plain }) =>
        plain.listExpiredSignals(request),
      );
      const last = page.at(-1);
      if (last === undefined) return;
      yield page;
      afterSeq = last.event.seq;
    }
  }

  async delete(signals: readonly ExpiredSignal[]): Promise<void> {
    if (signals.length === 0) return;
    const seqs = signals.map(({ event }) => event.seq);
    await this.#calls.write('deleting expired signals', ({ plain }) => plain.deleteBufferedSignals(seqs));
  }
}
