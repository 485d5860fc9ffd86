// Opens producers on first use, shares them, and replaces a producer that the broker has rejected.
import { TransportError, containRejection, isClosed } from '../../core/base/errors.js';
import { PRODUCER_OPTION_NAMES } from '../../core/message/producer-options.js';
import { schemaIdentity } from '../../core/message/schema-info.js';
import { unsupportedOptions } from '../base/client-options.js';
import type { Publisher, PublisherRequest, Transport } from '../../ports/transport.js';
import type { PortCalls } from '../base/port-calls.js';
import type { PublishFailure } from '../base/publish-failure.js';

export class ProducerCache {
  readonly #transport: Transport;
  readonly #calls: PortCalls;
  readonly #byKey: Map<string, Promise<Publisher>> = new Map();
  readonly #keys: Map<Publisher, string> = new Map();
  /** The key of the producer that holds a name or exclusive access on a topic. */
  readonly #holders: Map<string, string> = new Map();
  readonly #exclusive: WeakSet<Publisher> = new WeakSet();
  /** Short stand-ins for schema definitions, which would make keys slow to compare. */
  readonly #schemaNumbers: Map<string, number> = new Map();

  constructor(transport: Transport, calls: PortCalls) {
    this.#transport = transport;
    this.#calls = calls;
  }

  /** A failure is not cached: the next call tries again. */
  get(topic: string, request: PublisherRequest): Promise<Publisher> {
    const key = this.#keyOf(topic, request);
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    const replaced = this.#closeConflicting(topic, request, key);
    const open = (): Promise<Publisher> => this.#open(topic, request);
    let call: Promise<Publisher> | undefined;
    const opening = this.#calls.run(`opening a publisher on ${topic}`, () => (call = replaced?.then(open) ?? open()));
    this.#byKey.set(key, opening);
    opening.then(
      (publisher) => {
        if (this.#byKey.get(key) === opening) this.#keys.set(publisher, key);
        if ((request.accessMode ?? 'shared') !== 'shared') this.#exclusive.add(publisher);
      },
      () => {
        if (this.#byKey.get(key) === opening) this.#byKey.delete(key);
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
    if (key === undefined || (kind !== 'topic-rejected' && !isClosed(error))) return;
    // Reopening would take the topic back from the producer that fenced this one.
    const isFenced = error instanceof TransportError && error.code === 'PRODUCER_FENCED';
    if (isFenced && this.#exclusive.has(publisher)) return;
    this.#keys.delete(publisher);
    this.#byKey.delete(key);
    containRejection(this.#close(publisher));
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#byKey.values()].map(async (opening) => this.#close(await opening)));
    this.#byKey.clear();
    this.#keys.clear();
  }

  #open(topic: string, request: PublisherRequest): Promise<Publisher> {
    // A stored message may reach a transport that was not checked at start. Ignoring `batching` or `compression` is harmless.
    const { encryptWith, replicationClusters, keyHash, accessMode } = request;
    const problems = unsupportedOptions(this.#transport, { encryptWith, replicationClusters, keyHash, accessMode });
    if (problems.length === 0) return this.#transport.publisher(topic, request);
    throw new TransportError('NOT_ALLOWED', `cannot publish to ${topic}: ${problems.join('; ')}`, { retriable: false });
  }

  /** A producer with other settings must close before its name or its exclusive access can be used again. */
  #closeConflicting(topic: string, request: PublisherRequest, key: string): Promise<void> | undefined {
    const { producerName, accessMode = 'shared' } = request;
    if (producerName === undefined && accessMode === 'shared') return undefined;
    const claim = `${topic} ${producerName ?? ''}`;
    const conflictingKey = this.#holders.get(claim) ?? key;
    const conflicting = this.#byKey.get(conflictingKey);
    this.#holders.set(claim, key);
    this.#byKey.delete(conflictingKey);
    const closed = conflicting?.then((publisher) => {
      this.#keys.delete(publisher);
      return this.#close(publisher);
    });
    return closed?.catch(() => undefined);
  }

  #keyOf(topic: string, request: PublisherRequest): string {
    const { initialSubscription, schema } = request;
    let key = initialSubscription === undefined ? topic : `${topic} ${initialSubscription}`;
    for (const name of PRODUCER_OPTION_NAMES)
      if (request[name] !== undefined) key += ` ${name}=${JSON.stringify(request[name])}`;
    if (schema === undefined) return key;
    const identity = schemaIdentity(schema);
    if (!this.#schemaNumbers.has(identity)) this.#schemaNumbers.set(identity, this.#schemaNumbers.size);
    return `${key} schema=${String(this.#schemaNumbers.get(identity))}`;
  }

  #close(publisher: Publisher): Promise<void> {
    return this.#calls.run('closing a publisher', () => publisher.close());
  }
}
