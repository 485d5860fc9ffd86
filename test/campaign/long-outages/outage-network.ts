// Makes the topics of an embedded broker unavailable to publishers, the way a crashed or misconfigured Pulsar broker does.
import { TransportError, type Clock, type Transport } from 'pulsework';
import type { EmbeddedTransport } from 'pulsework/embedded';

/**
 * - `silent`: publishes queue up. Each fails after the send timeout; the rest are sent when the outage ends.
 * - `receipts-lost`: publishes are stored, but time out.
 * - `unreachable`: publishes fail at once with a connection error.
 * - `unauthorized`: the broker rejects producers, and a rejected producer never works again.
 */
export const OUTAGE_KINDS = ['silent', 'receipts-lost', 'unreachable', 'unauthorized'] as const;
export type OutageKind = (typeof OUTAGE_KINDS)[number];

const SEND_TIMEOUT_MS = 30_000;

const lost = () => new TransportError('CONNECTION_LOST', 'the broker is down', { retriable: true });
const unauthorized = () => new TransportError('NOT_ALLOWED', 'no permission to produce', { retriable: false });

export class OutageNetwork {
  /** For each worker, when the current outage first affected one of its publishes. */
  readonly affectedSinceMs = new Map<number | 'any', number>();
  readonly #clock: Clock;
  readonly #queued = new Set<() => void>();
  #outage: { kind: OutageKind; topics: RegExp } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  begin(kind: OutageKind, topics: RegExp): void {
    this.#outage = { kind, topics };
  }

  end(): void {
    this.#outage = undefined;
    this.affectedSinceMs.clear();
    for (const send of this.#queued) send();
    this.#queued.clear();
  }

  connect(worker: number, inner: EmbeddedTransport): Transport {
    return {
      name: inner.name,
      clock: inner.clock,
      capabilities: inner.capabilities,
      maxMessageBytes: inner.maxMessageBytes,
      subscribe: (spec) => inner.subscribe(spec),
      newTransaction: (options) => inner.newTransaction(options),
      close: () => inner.close(),
      publisher: async (topic, options) => {
        if (this.#outageOf(worker, topic) === 'unauthorized') throw unauthorized();
        const publisher = await inner.publisher(topic, options);
        let rejected = false;
        return {
          topic,
          nextSequenceId: () => publisher.nextSequenceId(),
          close: () => publisher.close(),
          publish: (...args) => {
            const kind = this.#outageOf(worker, topic);
            rejected ||= kind === 'unauthorized';
            return rejected ? Promise.reject(unauthorized()) : this.#send(kind, () => publisher.publish(...args));
          },
        };
      },
    };
  }

  #outageOf(worker: number, topic: string): OutageKind | undefined {
    if (this.#outage?.topics.test(topic) !== true) return undefined;
    // A rejected retry letter stops nothing: the worker falls back to a delayed nack.
    const stalls = this.#outage.kind !== 'unauthorized' || !topic.endsWith('-RETRY');
    // A workflow's outgoing message moves to another worker when its lease expires.
    const owner = topic.endsWith('/workflow-out') ? 'any' : worker;
    if (stalls && !this.affectedSinceMs.has(owner)) this.affectedSinceMs.set(owner, this.#clock.now());
    return this.#outage.kind;
  }

  #send<T>(kind: OutageKind | undefined, publish: () => Promise<T>): Promise<T> {
    if (kind === undefined) return publish();
    if (kind === 'unreachable') return Promise.reject(lost());
    return new Promise((resolve, reject) => {
      const send = () => resolve(publish());
      if (kind === 'silent') this.#queued.add(send);
      else publish().catch(() => undefined);
      this.#clock.setTimer(SEND_TIMEOUT_MS, () => {
        this.#queued.delete(send);
        reject(lost());
      });
    });
  }
}
