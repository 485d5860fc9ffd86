// The subscription of a broadcast handler: one reader for each topic. A reader returns each message once and resumes by
// itself, so the pipeline sees a single connection that never ends, and acknowledgements stay in the process.
import { TransportError, catchIfPromise, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Logger } from '../../ports/logger.js';
import type { Subscription, SubscriptionState, TopicReader, Transport } from '../../ports/transport.js';
import { anySchemaOptionFor } from '../base/any-schema.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

const CONNECTION = 1;
const GAP_WARNING =
  'broadcast may have missed messages during a disconnect or while it lagged; set a retention policy on the topic';

export class BroadcastSubscription implements Subscription {
  /** Receives the real states of the readers' connections. Set it before calling `onState`. */
  onReaderState: ((state: SubscriptionState) => void) | undefined;
  readonly #readers: readonly TopicReader[];
  /** The readers that have neither a read in progress nor a result in `#results`. */
  readonly #idleReaders: Set<TopicReader>;
  readonly #results: { readonly reader: TopicReader; readonly result: ReceivedMessage | Error | undefined }[] = [];
  readonly #closing: AbortController = new AbortController();
  #wakeReceive: (() => void) | undefined;

  private constructor(readers: readonly TopicReader[]) {
    this.#readers = readers;
    this.#idleReaders = new Set(readers);
  }

  /** Opens all readers or none. @throws TransportError */
  static async open(
    { name: handler, spec, definition, readers: payloadReaders }: HandlerPlan,
    { transport, logger }: { readonly transport: Transport; readonly logger: Logger },
  ): Promise<BroadcastSubscription> {
    const options = { readerName: spec.consumerName, readCompacted: spec.readCompacted, deliverUnreadable: true };
    const readers: TopicReader[] = [];
    try {
      for (const topic of spec.topics) {
        const own = { ...options, ...anySchemaOptionFor([payloadReaders.get(topic)?.codec]) };
        const reader = await transport.reader?.(topic, spec.initialPosition, definition.options.prefetch, own);
        if (reader === undefined) throw notSupported(`the ${transport.name} transport has no readers`);
        readers.push(reader);
        reader.onResumed?.((partition, mayHaveGap) => {
          if (mayHaveGap) logger.warn(GAP_WARNING, { handler, topic: partition });
        });
      }
      return new BroadcastSubscription(readers);
    } catch (error) {
      for (const reader of readers) catchIfPromise(reader.close());
      throw error;
    }
  }

  async receive(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    while (!signal.aborted && !this.#closing.signal.aborted) {
      const next = this.#results.shift();
      if (next === undefined) {
        await this.#readFromAny(signal);
        continue;
      }
      const { reader, result } = next;
      this.#idleReaders.add(reader);
      if (result instanceof Error) throw result;
      return result === undefined || result.connection === CONNECTION ? result : { ...result, connection: CONNECTION };
    }
    return undefined;
  }

  acknowledge(): Promise<void> {
    return Promise.resolve();
  }

  acknowledgeCumulative(): Promise<void> {
    return Promise.resolve();
  }

  redeliver(): Promise<void> {
    return Promise.reject(notSupported('a broadcast is not redelivered'));
  }

  seek(): Promise<void> {
    return Promise.reject(notSupported('a broadcast cannot seek'));
  }

  pause(): void {
    // A reader stops requesting messages when nobody takes them.
  }

  resume(): void {
    // See `pause`.
  }

  onState(report: (state: SubscriptionState) => void): void {
    for (const reader of this.#readers) {
      reader.onState((state) => {
        this.onReaderState?.(state);
        if (state.state !== 'lost') report({ topic: state.topic, connection: CONNECTION, state: 'connected' });
      });
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#readers.map((reader) => reader.close()));
  }

  /** A read outlasts the `receive` that began it, so that an abort loses no message. */
  async #readFromAny(signal: AbortSignal): Promise<void> {
    for (const reader of this.#idleReaders) {
      const finish = (result: ReceivedMessage | Error | undefined): void => {
        this.#results.push({ reader, result });
        this.#wakeReceive?.();
      };
      reader.read(this.#closing.signal).then(finish, (error: unknown) => finish(toError(error)));
    }
    this.#idleReaders.clear();
    const wake = (): void => this.#wakeReceive?.();
    signal.addEventListener('abort', wake);
    await new Promise<void>((resolve) => (this.#wakeReceive = resolve));
    signal.removeEventListener('abort', wake);
  }
}

function notSupported(message: string): TransportError {
  return new TransportError('NOT_SUPPORTED', message, { retriable: false });
}
