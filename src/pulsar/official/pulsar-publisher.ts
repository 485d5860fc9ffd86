// The Publisher port over the official client. It routes to partitions itself, because the client's "Java" hash differs from
// Java's for non-ASCII keys. It limits the client's queue, and it waits for receipts before it closes.
import { replicationTargets } from '../../core/message/producer-options.js';
import { toError, type TransportError } from '../../core/base/errors.js';
import { KEY_HASH_FUNCTIONS } from '../../core/message/key-hash.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Publisher, PublisherRequest } from '../../ports/transport.js';
import { PublishByteBudget, PublishQueue } from '../shared/publishing/publish-queue.js';
import { SendTimeout } from '../shared/publishing/send-timeout.js';
import { closeAll, openAllOrNone } from './open-close-all.js';
import type { OfficialOutgoingMessage } from './official-client.js';
import { PARTITION_CHECK_INTERVAL_MS, type OfficialConnection } from './official-connection.js';
import { alreadyClosedError, sendTimeoutError } from './official-errors.js';
import { toOfficialMessage } from './outgoing-message.js';
import { ProducerLink } from './producer-link.js';
import { MAX_INT32 } from './pulsar-options.js';

interface PublisherSetup {
  /** Full name. */
  readonly topic: string;
  readonly partitionTopics: readonly string[];
  readonly request: PublisherRequest;
  /** Called once, when the publisher has closed. */
  readonly onClosed: (closed: PulsarPublisher) => void;
}

/** The size limit for a publisher's unconfirmed payloads. */
const MAX_PENDING_BYTES = 64 * 1024 * 1024;

interface PendingMessage {
  readonly message: OfficialOutgoingMessage;
  readonly bytes: number;
  /** When it was published, if it had to wait for room. */
  readonly publishedAtMs: number | undefined;
}

/** A message that the client has, and whose caller is still waiting. */
interface PendingSend {
  readonly link: ProducerLink;
  readonly publishedAtMs: number | undefined;
  readonly reject: (error: Error) => void;
}

export class PulsarPublisher implements Publisher {
  readonly topic: string;
  readonly #addonConnection: OfficialConnection;
  readonly #setup: PublisherSetup;
  /** Indexed by partition. */
  readonly #partitionProducers: ProducerLink[] = [];
  readonly #budget = new PublishByteBudget(MAX_PENDING_BYTES);
  readonly #queue: PublishQueue<PendingMessage>;
  /** In call order. */
  readonly #pendingSends = new Set<PendingSend>();
  /** The client's own timeout starts too late for a message that has waited for room. */
  readonly #sendTimeout: SendTimeout;
  /** The client keeps timed-out messages in its socket's buffer. Only a later receipt shows that they have left. */
  readonly #timedOutBytesByLink = new Map<ProducerLink, number>();
  /** Whether a pending send may have waited for room. */
  #hasWaitedSends = false;
  #onIdle: (() => void) | undefined;
  #lastSequenceId: number;
  /** Round robin for messages without a key. The start varies, so that short-lived publishers spread their load. */
  #roundRobinIndex: number;
  #nextPartitionCheckMs: number;
  #closing: Promise<void> | undefined;

  private constructor(addonConnection: OfficialConnection, setup: PublisherSetup) {
    const { clock, maxPendingMessages } = addonConnection.options;
    const sendTimeoutMs = setup.request.sendTimeoutMs ?? addonConnection.options.sendTimeoutMs;
    this.#queue = new PublishQueue({
      maxMessages: maxPendingMessages,
      budget: this.#budget,
      clock,
      sendTimeoutMs,
      send: (pending) => this.#send(pending),
      // The client copies the bytes only when it sends.
      copy: ({ message, bytes }, publishedAtMs) => ({
        message: { ...message, data: Buffer.from(message.data) },
        bytes,
        publishedAtMs,
      }),
      onSendTimeout: () => void this.#queue.failWaiting(sendTimeoutError(this.topic)),
    });
    const oldest = (): PendingSend | undefined => this.#pendingSends.values().next().value;
    this.#sendTimeout = new SendTimeout(
      clock,
      sendTimeoutMs,
      () => oldest()?.publishedAtMs,
      () => {
        const { link } = oldest() as PendingSend;
        this.#failPending(link, link.timeoutError());
      },
    );
    this.topic = setup.topic;
    this.#addonConnection = addonConnection;
    this.#setup = setup;
    // A deduplicating broker drops ids that a producer of this name has used before, and the addon does not reveal the
    // last one. The time in microseconds is above it, because the addon cannot send a message per microsecond.
    this.#lastSequenceId = setup.request.producerName === undefined ? -1 : Math.floor(clock.now() * 1_000);
    this.#roundRobinIndex = Math.floor(clock.now());
    this.#nextPartitionCheckMs = clock.elapsedMs() + PARTITION_CHECK_INTERVAL_MS;
  }

  /** @throws TransportError */
  static async open(official: OfficialConnection, setup: PublisherSetup): Promise<PulsarPublisher> {
    const publisher = new PulsarPublisher(official, setup);
    await publisher.#openPartitionProducers(setup.partitionTopics);
    return publisher;
  }

  nextSequenceId(): number {
    this.#lastSequenceId += 1;
    return this.#lastSequenceId;
  }

  async publish(message: EncodedMessage, sequenceId: number): Promise<MessageId> {
    if (this.#closing !== undefined) throw alreadyClosedError(`publisher of "${this.topic}"`);
    const { clock, maxMessageBytes } = this.#addonConnection.options;
    const { request } = this.#setup;
    const official = toOfficialMessage(
      this.topic,
      message,
      sequenceId,
      request.chunking === true ? MAX_INT32 : maxMessageBytes,
    );
    const clusters = replicationTargets(request);
    if (clusters !== undefined) official.replicationClusters = [...clusters];
    this.#lastSequenceId = Math.max(this.#lastSequenceId, sequenceId);
    const isPartitioned = this.#setup.partitionTopics[0] !== this.topic;
    if (isPartitioned && clock.elapsedMs() >= this.#nextPartitionCheckMs) void this.#connectNewPartitions();
    return this.#queue.publish({ message: official, bytes: official.data.length, publishedAtMs: undefined });
  }

  /** Rejects messages beyond `maxPendingMessages`, and waits up to `sendTimeoutMs` for the receipts of the others. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    // The caller cannot raise the limit on bytes, so it must not cost any messages.
    this.#budget.max = Infinity;
    this.#queue.admitWaiting();
    this.#queue.close(alreadyClosedError(`publisher of "${this.topic}"`));
    if (this.#pendingSends.size > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
    await closeAll(this.#partitionProducers).finally(() => this.#setup.onClosed(this));
  }

  async #openPartitionProducers(partitions: readonly string[]): Promise<void> {
    const added = partitions.slice(this.#partitionProducers.length);
    const { request } = this.#setup;
    const isShared = (request.accessMode ?? 'shared') === 'shared';
    const opening: Promise<ProducerLink>[] = [];
    for (const name of added) {
      const open = (): Promise<ProducerLink> => ProducerLink.open(this.#addonConnection, name, request);
      // Acquire partitions in order, or two exclusive publishers could deadlock.
      opening.push(isShared ? open() : (opening.at(-1)?.then(open) ?? open()));
    }
    const links = await openAllOrNone(opening);
    if (this.#closing === undefined) this.#partitionProducers.push(...links);
    else await closeAll(links);
  }

  /** Started by a publish, because a timer would keep an idle process alive. */
  async #connectNewPartitions(): Promise<void> {
    const { options, reporter } = this.#addonConnection;
    this.#nextPartitionCheckMs = Infinity;
    try {
      await this.#openPartitionProducers(await this.#addonConnection.partitionsOf(this.topic));
    } catch (error) {
      if (this.#closing === undefined) {
        reporter.logger.warn('checking for new partitions failed', { topic: this.topic, error: toError(error) });
      }
    }
    this.#nextPartitionCheckMs = options.clock.elapsedMs() + PARTITION_CHECK_INTERVAL_MS;
  }

  #send({ message, bytes, publishedAtMs }: PendingMessage): Promise<MessageId> {
    return new Promise((resolve, reject) => {
      const link = this.#chooseProducer(message);
      const send: PendingSend = { link, publishedAtMs, reject };
      this.#pendingSends.add(send);
      this.#hasWaitedSends ||= publishedAtMs !== undefined;
      if (this.#hasWaitedSends) this.#sendTimeout.ensureTimer();
      link.send(message).then(
        (id) => {
          resolve(id);
          if (this.#timedOutBytesByLink.size > 0) this.#releaseTimedOutBytes(link);
          this.#onSendFinished(send, bytes);
        },
        (error: unknown) => {
          const failure = error as TransportError;
          if (failure.code === 'CALL_TIMED_OUT') this.#onClientTimeout(send, bytes, failure);
          reject(failure);
          this.#onSendFinished(send, bytes);
        },
      );
    });
  }

  #onSendFinished(send: PendingSend, bytes: number): void {
    this.#forget(send);
    this.#queue.release(1, bytes);
  }

  #forget(send: PendingSend): void {
    this.#pendingSends.delete(send);
    if (this.#hasWaitedSends) this.#sendTimeout.ensureTimer();
    if (this.#pendingSends.size > 0) return;
    this.#hasWaitedSends = false;
    // A timer would keep an idle process alive.
    this.#sendTimeout.stop();
    this.#onIdle?.();
  }

  #onClientTimeout(send: PendingSend, bytes: number, error: Error): void {
    this.#timedOutBytesByLink.set(send.link, (this.#timedOutBytesByLink.get(send.link) ?? 0) + bytes);
    // An exhausted budget still admits one message at a time.
    this.#budget.max -= bytes;
    if (this.#pendingSends.has(send)) this.#failPending(send.link, error);
  }

  #releaseTimedOutBytes(link: ProducerLink): void {
    this.#budget.max += this.#timedOutBytesByLink.get(link) ?? 0;
    this.#timedOutBytesByLink.delete(link);
  }

  /** Fails a partition's messages and all waiting ones, in call order, so that none overtakes the retry of another. */
  #failPending(link: ProducerLink, error: Error): void {
    for (const send of this.#pendingSends) {
      if (send.link !== link) continue;
      send.reject(error);
      this.#forget(send);
    }
    this.#queue.failWaiting(error);
  }

  #chooseProducer({ partitionKey }: OfficialOutgoingMessage): ProducerLink {
    const hash = KEY_HASH_FUNCTIONS[this.#setup.request.keyHash ?? this.#addonConnection.options.keyHash];
    const position = partitionKey === undefined ? this.#roundRobinIndex++ : hash(partitionKey);
    return this.#partitionProducers[position % this.#partitionProducers.length] as ProducerLink;
  }
}
