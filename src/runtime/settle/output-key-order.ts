// Keeps the output of one call of a batch handler with `concurrency: 1` in order per topic and key. Its deliveries publish
// at the same time, so a later one could overtake messages that are not sent at once.
import type { RunObserver } from '../../ports/telemetry.js';
import { isOutage, type PublishFailure } from '../base/publish-failure.js';
import { ResultOrder } from '../base/result-order.js';
import { topicAndKeyOf, type Publishers } from '../publish/publishers.js';
import type { PendingPublish } from '../state/pending-settlement.js';

type Publishing = Promise<PublishFailure | undefined>;

export class OutputKeyOrder {
  /** An asynchronous validator can take longer for some deliveries. */
  readonly encodings: ResultOrder = new ResultOrder();
  /** By topic and key, the latest delivery whose messages could be overtaken. */
  readonly #publishingByKey: Map<string, Publishing> = new Map();
  readonly #publishers: Publishers;

  constructor(publishers: Publishers) {
    this.#publishers = publishers;
  }

  /** Waits for the earlier deliveries that it could overtake. If they hit an outage, fails too and is retried after them. */
  publishAll(publishes: readonly PendingPublish[], observer: RunObserver | undefined): Publishing {
    const { hasPlugins } = this.#publishers;
    if (!hasPlugins && publishes.length === 1 && this.#publishingByKey.size === 0)
      return this.#publishers.publishAll(publishes, observer);
    const send = (): Publishing => this.#publishers.publishAll(publishes, observer);
    const keys = publishes.flatMap((publish) => topicAndKeyOf(publish) ?? []);
    const earlier = keys.flatMap((key) => this.#publishingByKey.get(key) ?? []);
    // A plugin can delay any message, and messages that repeat a key are sent one after the other.
    if (earlier.length === 0 && !hasPlugins && new Set(keys).size === keys.length) return send();
    const publishing: Publishing = sendAfter(earlier, send).finally(() => {
      for (const key of keys) if (this.#publishingByKey.get(key) === publishing) this.#publishingByKey.delete(key);
    });
    for (const key of keys) this.#publishingByKey.set(key, publishing);
    return publishing;
  }
}

async function sendAfter(earlier: readonly Publishing[], send: () => Publishing): Publishing {
  const failures = earlier.length === 0 ? [] : await Promise.all(earlier);
  return failures.find((failure) => failure !== undefined && isOutage(failure)) ?? send();
}
