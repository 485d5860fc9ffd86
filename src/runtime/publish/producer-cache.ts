// Opens producers on first use, shares them, and replaces a producer that the broker has rejected.
import { containRejection, isClosed } from '../../core/base/errors.js';
import type { Publisher, PublisherRequest, Transport } from '../../ports/transport.js';
import type { PortCalls } from '../base/port-calls.js';
import type { PublishFailure } from '../base/publish-failure.js';

export class ProducerCache {
  readonly #transport: Transport;
  readonly #calls: PortCalls;
  readonly #byKey: Map<string, Promise<Publisher>> = new Map();
  readonly #keys: Map<Publisher, string> = new Map();

  constructor(transport: Transport, calls: PortCalls) {
    this.#transport = transport;
    this.#calls = calls;
  }

  /** A failure is not cached: the next call tries again. */
  get(topic: string, request: PublisherRequest): Promise<Publisher> {
    const key = keyOf(topic, request);
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    let call: Promise<Publisher> | undefined;
    const opening = this.#calls.run(
      `opening a publisher on ${topic}`,
      () => (call = this.#transport.publisher(topic, request)),
    );
    this.#byKey.set(key, opening);
    opening.then(
      (publisher) => this.#keys.set(publisher, key),
      () => {
        this.#byKey.delete(key);
        // The producer may still open after the timeout.
        containRejection(call?.then((publisher) => publisher.close()));
      },
    );
    return opening;
  }

  /**
   * Drops a producer that is closed or rejected. After a transient failure the producer is kept: it may still send the
   * message, and a retry must queue behind that.
   */
  failed(publisher: Publisher, { kind, error }: PublishFailure): void {
    const key = this.#keys.get(publisher);
    if (key === undefined || (kind !== 'destination' && !isClosed(error))) return;
    this.#keys.delete(publisher);
    this.#byKey.delete(key);
    containRejection(this.#close(publisher));
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#byKey.values()].map(async (opening) => this.#close(await opening)));
    this.#byKey.clear();
    this.#keys.clear();
  }

  #close(publisher: Publisher): Promise<void> {
    return this.#calls.run('closing a publisher', () => publisher.close());
  }
}

function keyOf(topic: string, { initialSubscription, producerName, chunking = false }: PublisherRequest): string {
  if (initialSubscription === undefined && producerName === undefined && !chunking) return topic;
  return `${topic} ${initialSubscription ?? ''} ${producerName ?? ''} ${chunking}`;
}
