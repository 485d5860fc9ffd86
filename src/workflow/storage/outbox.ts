// The outgoing messages that workflows have written, and that the relay has yet to publish.
import type { OutgoingRequest, TakenOutgoing } from '../../ports/workflow/workflow-store.js';
import type { StoreCalls } from './store-calls.js';

export class Outbox {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  claim(request: OutgoingRequest): Promise<readonly TakenOutgoing[]> {
    return this.#calls.write('claiming outgoing workflow messages', ({ store }) => store.takeOutgoing(request));
  }

  /** Frees the first `count` messages of a claim for other workers, by claiming them again for no time. */
  async release(claim: OutgoingRequest, count: number): Promise<void> {
    const request = { ...claim, nowMs: this.#calls.now(), leaseMs: 0, limit: count };
    await this.#calls.write('releasing outgoing workflow messages', ({ store }) => store.takeOutgoing(request));
  }

  deletePublished(messageIds: readonly string[]): Promise<void> {
    return this.#calls.write('deleting published workflow messages', ({ store }) => store.sent(messageIds));
  }
}
