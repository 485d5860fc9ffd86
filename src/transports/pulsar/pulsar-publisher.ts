// The Publisher port over the official client. It routes to partitions itself, because the client's "Java" hash differs from
// Java's for non-ASCII keys. It never overfills the client's queue, and it waits for receipts before it closes.
import { replicationTargets } from '../../core/message/producer-options.js';
import { toError } from '../../core/base/errors.js';
import { KEY_HASH_FUNCTIONS } from '../../core/message/key-hash.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Publisher, PublisherRequest } from '../../ports/transport.js';
import { closeAll, openAllOrNone } from './open-close-all.js';
import type { OfficialOutgoingMessage } from './official-client.js';
import { PARTITION_CHECK_INTERVAL_MS, type OfficialConnection } from './official-connection.js';
import { alreadyClosedError } from './official-errors.js';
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

interface QueuedPublish {
  readonly message: OfficialOutgoingMessage;
  readonly resolve: (id: Promise<MessageId>) => void;
  readonly reject: (error: Error) => void;
}

export class PulsarPublisher implements Publisher {
  readonly topic: string;
  readonly #addonConnection: OfficialConnection;
  readonly #setup: PublisherSetup;
  /** Indexed by partition. */
  readonly #partitionProducers: ProducerLink[] = [];
  readonly #pendingSends = new Set<Promise<unknown>>();
  /** In call order. */
  readonly #queuedPublishes: QueuedPublish[] = [];
  #lastSequenceId: number;
  /** Round robin for messages without a key. The start varies, so that short-lived publishers spread their load. */
  #roundRobinIndex: number;
  #nextPartitionCheckMs: number;
  #closing: Promise<void> | undefined;

  private constructor(addonConnection: OfficialConnection, setup: PublisherSetup) {
    const { clock } = addonConnection.options;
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
    const { clock, maxMessageBytes, maxPendingMessages } = this.#addonConnection.options;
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
    if (this.#pendingSends.size < maxPendingMessages) return this.#send(official);
    // The client copies the bytes when it sends. Until then the caller could change them.
    official.data = Buffer.from(official.data);
    return new Promise((resolve, reject) => this.#queuedPublishes.push({ message: official, resolve, reject }));
  }

  /** Rejects messages that wait for room, and waits up to `sendTimeoutMs` for the receipts of the others. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    for (const { reject } of this.#queuedPublishes.splice(0))
      reject(alreadyClosedError(`publisher of "${this.topic}"`));
    await Promise.allSettled(this.#pendingSends);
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
      if (this.#closing === undefined)
        reporter.logger.warn('checking for new partitions failed', { topic: this.topic, error: toError(error) });
    }
    this.#nextPartitionCheckMs = options.clock.elapsedMs() + PARTITION_CHECK_INTERVAL_MS;
  }

  async #send(message: OfficialOutgoingMessage): Promise<MessageId> {
    const sending = this.#chooseProducer(message).send(message);
    this.#pendingSends.add(sending);
    try {
      return await sending;
    } finally {
      this.#pendingSends.delete(sending);
      const next = this.#queuedPublishes.shift();
      next?.resolve(this.#send(next.message));
    }
  }

  #chooseProducer({ partitionKey }: OfficialOutgoingMessage): ProducerLink {
    const hash = KEY_HASH_FUNCTIONS[this.#setup.request.keyHash ?? this.#addonConnection.options.keyHash];
    const position = partitionKey === undefined ? this.#roundRobinIndex++ : hash(partitionKey);
    const link = this.#partitionProducers[position % this.#partitionProducers.length];
    if (link === undefined) throw alreadyClosedError(`publisher of "${this.topic}"`);
    return link;
  }
}
