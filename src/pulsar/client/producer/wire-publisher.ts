// Implements the Publisher port with one producer per partition or segment, routing and backpressure.
import { toError } from '../../../core/base/errors.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { invalidPublishError } from '../../../core/message/message-checks.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { withoutReplicationPosition } from '../../../core/message/replication-position.js';
import { partitionOf } from '../../../core/message/topic-name.js';
import type { Publisher } from '../../../ports/transport.js';
import { MAX_CHUNKED_MESSAGE_BYTES, newChunkUuidSuffix } from '../../shared/chunks/chunk.js';
import { MessageRouting } from './message-routing.js';
import { PartitionPoller } from '../cluster/partition-poller.js';
import { defensiveCopy, sizeOf, type PendingMessage } from './pending-message.js';
import { loadCodec } from '../protocol/compression.js';
import { COMPRESSION_NUMBERS, type Compression } from '../protocol/message-metadata.js';
import { messageTooLargeError, sendTimeoutError } from './publish-errors.js';
import type { ResolvedPublisherOptions } from './publisher-options.js';
import { alreadyClosedError } from '../network/server-errors.js';
import { TopicProducer, type TopicProducerDependencies } from './topic-producer.js';
import { partitionNames } from '../cluster/topic-source.js';
import { transactionFromOptions, type OpenTransaction } from '../../shared/transactions/open-transaction.js';
import type { InTransaction } from '../../../ports/transaction.js';
import { systemEnvironment } from '../../../system/environment.js';
import { PublishQueue } from '../../shared/publishing/publish-queue.js';
import type { WireContext } from '../cluster/wire-context.js';
import { mayHaveSegments, type SegmentLayoutHandle } from '../cluster/segment-layout-watches.js';
import { ScalableSubscriptionRegistration } from '../cluster/subscription-registration.js';
import { SegmentRouter } from './segment-router.js';

export interface WirePublisherDependencies {
  readonly options: ResolvedPublisherOptions;
  /** The broker's size limit for one entry, including metadata. */
  readonly maxMessageBytes: () => number;
  readonly forget: (closed: WirePublisher) => void;
}

const NO_ROOM_TEXT = 'it waited for room under "maxPendingBytes"';

export class WirePublisher implements Publisher {
  readonly topic: string;
  readonly #deps: WirePublisherDependencies;
  readonly #context: WireContext;
  readonly #producerDeps: TopicProducerDependencies;
  /** Indexed by partition. Grows when partitions are added. */
  readonly #producers: TopicProducer[] = [];
  readonly #routing: MessageRouting<TopicProducer>;
  readonly #queue: PublishQueue<PendingMessage>;
  #partitionPoller: PartitionPoller | undefined;
  #segmentLayout: SegmentLayoutHandle | undefined;
  /** Replaces `#producers` if the topic is scalable, or once it is migrated. */
  #segmentRouter: SegmentRouter | undefined;
  #initialSubscriptionRegistration: ScalableSubscriptionRegistration | undefined;
  #isOpen = false;
  #lastSequenceId = -1;
  #closed = false;
  #closing: Promise<void> | undefined;

  private constructor(context: WireContext, topic: string, codec: Codec, deps: WirePublisherDependencies) {
    this.#context = context;
    this.topic = topic;
    this.#deps = deps;
    const { clock, random } = context.options;
    const { options, maxMessageBytes } = deps;
    this.#queue = new PublishQueue({
      maxMessages: options.maxPendingMessages,
      budget: context.pendingBytes,
      clock,
      sendTimeoutMs: options.sendTimeoutMs,
      send: (message) => this.#routeAndSend(message),
      copy: (pending, publishedAtMs) => ({ ...pending, message: defensiveCopy(pending.message), publishedAtMs }),
      onSendTimeout: () => this.#failWaiting(sendTimeoutError(topic, options.sendTimeoutMs, new Error(NO_ROOM_TEXT))),
    });
    const encrypt = options.encryptWith && context.options.encryption.encryptor(options.encryptWith);
    this.#producerDeps = {
      options,
      encrypt,
      compression: codec,
      maxEntryBytes: maxMessageBytes,
      chunkUuidSuffix:
        options.producerName === undefined ? undefined : newChunkUuidSuffix(systemEnvironment.randomForIds),
      onPublishSettled: ({ count, bytes }) => this.#queue.release(count, bytes),
      onPendingFailed: (error) => this.#failWaiting(error),
      onRegistered: (lastSequenceId) => this.#recordSequenceId(lastSequenceId),
    };
    this.#routing = new MessageRouting(this.#producers, options, random);
  }

  /** @param topic full name. @throws TransportError */
  static async open(context: WireContext, topic: string, deps: WirePublisherDependencies): Promise<WirePublisher> {
    const publisher = new WirePublisher(context, topic, await loadCompressionCodec(deps.options.compression), deps);
    try {
      await publisher.#open();
    } catch (error) {
      await publisher.close();
      throw error;
    }
    return publisher;
  }

  async #open(): Promise<void> {
    const { topic } = this;
    if (mayHaveSegments(topic)) {
      this.#segmentLayout = this.#context.layouts.watch(topic, true, () => this.#onLayoutChanged());
    }
    await this.#segmentLayout?.opened;
    const isScalable = this.#segmentLayout?.segments() !== undefined;
    if (!isScalable) {
      const count = partitionOf(topic) >= 0 ? 0 : await this.#context.lookup.partitions(topic);
      await this.#openProducers(partitionNames(topic, count));
      this.#watchPartitionCount(count);
    }
    this.#isOpen = true;
    this.#onLayoutChanged();
    if (this.#segmentRouter === undefined) return;
    await this.#segmentRouter.whenOpen();
    const { initialSubscription } = this.#deps.options;
    if (initialSubscription !== undefined) {
      this.#initialSubscriptionRegistration = new ScalableSubscriptionRegistration(
        this.#context,
        topic,
        initialSubscription,
      );
    }
    await this.#initialSubscriptionRegistration?.open();
  }

  #onLayoutChanged(): void {
    if (this.#segmentRouter !== undefined) return this.#segmentRouter.onLayoutChanged();
    if (!this.#isOpen || this.#closed || this.#segmentLayout?.segments() === undefined) return;
    this.#partitionPoller?.close();
    this.#segmentRouter = new SegmentRouter(this.#context, this.topic, this.#segmentLayout, this.#producerDeps);
    if (this.#producers.length > 0) void this.#segmentRouter.holdMessagesUntil(this.#closePreMigrationProducers());
  }

  async #closePreMigrationProducers(): Promise<void> {
    await Promise.all(this.#producers.map((producer) => producer.drain()));
    for (const producer of this.#producers) void producer.close();
  }

  get #currentProducers(): readonly TopicProducer[] {
    return this.#segmentRouter?.producers ?? this.#producers;
  }

  /** Opens producers for new partitions. If one fails, all of them are closed. */
  async #openProducers(names: readonly string[]): Promise<void> {
    const fresh = names.map((name) => new TopicProducer(this.#context, name, this.#producerDeps));
    try {
      if (this.#deps.options.accessMode === 'shared') await settleAllOrThrow(fresh.map((producer) => producer.open()));
      // Acquire partitions in order, or two exclusive publishers could deadlock.
      else for (const producer of fresh) await producer.open();
    } catch (error) {
      await Promise.all(fresh.map((producer) => producer.close()));
      throw error;
    }
    if (this.#closed) await Promise.all(fresh.map((producer) => producer.close()));
    this.#producers.push(...fresh);
  }

  #watchPartitionCount(count: number): void {
    if (count === 0) return;
    const { topic } = this;
    const grew = (from: number, to: number): Promise<void> =>
      this.#openProducers(partitionNames(topic, to).slice(from));
    const everyMs = this.#deps.options.partitionsUpdateMs;
    this.#partitionPoller = new PartitionPoller(this.#context, {
      topic,
      partitionCount: count,
      pollIntervalMs: everyMs,
      onPartitionsAdded: grew,
    });
  }

  nextSequenceId(): number {
    this.#lastSequenceId += 1;
    return this.#lastSequenceId;
  }

  #recordSequenceId(sequenceId: number): void {
    if (sequenceId > this.#lastSequenceId) this.#lastSequenceId = sequenceId;
  }

  /**
   * Publishes a message and resolves with its id once it is stored. Waits if too many messages are pending. See
   * `Publisher.publish`.
   * @param sequenceId defaults to `nextSequenceId()`.
   * @param options with `{ transaction }`, the message becomes visible on commit. It is never resent: if its receipt is
   * lost, the call fails and the transaction must be aborted.
   * @throws ConfigurationError for an invalid message; TransportError, including CALL_TIMED_OUT after `sendTimeoutMs`.
   */
  publish(message: EncodedMessage, sequenceId = this.nextSequenceId(), options?: InTransaction): Promise<MessageId> {
    if (options !== undefined) return this.#publishInTransaction(options, message, sequenceId);
    return this.#enqueue(message, sequenceId, undefined);
  }

  /** Not async: the extra promise would double the cost of this path. */
  #enqueue(given: EncodedMessage, sequenceId: number, transaction: OpenTransaction | undefined): Promise<MessageId> {
    const wrong = this.#validate(given, sequenceId);
    if (wrong !== undefined) return Promise.reject(wrong);
    const message = withoutReplicationPosition(given);
    this.#recordSequenceId(sequenceId);
    return this.#queue.publish({ message, sequenceId, bytes: sizeOf(message), publishedAtMs: undefined, transaction });
  }

  #publishInTransaction(options: InTransaction, message: EncodedMessage, sequenceId: number): Promise<MessageId> {
    let transaction: OpenTransaction | undefined;
    try {
      transaction = transactionFromOptions(options, this.#context);
    } catch (error) {
      return Promise.reject(toError(error));
    }
    if (transaction === undefined) return this.publish(message, sequenceId);
    transaction.registerPublisher(this);
    return transaction.runOperation(() => this.#enqueue(message, sequenceId, transaction));
  }

  #validate(message: EncodedMessage, sequenceId: number): Error | undefined {
    if (this.#closed) return alreadyClosedError(`publisher of "${this.topic}"`);
    const problem = invalidPublishError(message, sequenceId);
    if (problem !== undefined) return problem;
    const { payload } = message;
    const isChunked = this.#deps.options.maxChunkBytes !== undefined;
    const limit = isChunked ? MAX_CHUNKED_MESSAGE_BYTES : this.#deps.maxMessageBytes();
    // The limit applies before compression, because consumers may reject a larger decompressed payload.
    if (payload === null || payload.length <= limit) return undefined;
    return messageTooLargeError(this.topic, payload.length, limit);
  }

  /** Full names of the topics it publishes to: the topic itself, its partitions, or its active segments. */
  topics(): readonly string[] {
    return this.#currentProducers.map(({ topic }) => topic);
  }

  /**
   * The configured or broker-assigned producer name. Assigned names differ per partition; this returns the first
   * partition's.
   */
  get producerName(): string {
    return this.#currentProducers[0]?.name ?? '';
  }

  /** Sends all open batches immediately. */
  flush(): void {
    for (const producer of this.#currentProducers) producer.flush();
  }

  /**
   * Closes the publisher. While connected, waits for messages that were sent or are waiting for a transaction
   * coordinator. Messages that are waiting for capacity are rejected. Every call waits until it is closed.
   */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    this.#closed = true;
    this.#partitionPoller?.close();
    this.#queue.close(alreadyClosedError(`publisher of "${this.topic}"`));
    await Promise.all([this.#segmentRouter?.close(), ...this.#producers.map((producer) => producer.close())]);
    this.#segmentLayout?.close();
    this.#initialSubscriptionRegistration?.close();
    this.#deps.forget(this);
  }

  #routeAndSend(message: PendingMessage): Promise<MessageId> {
    let producer: TopicProducer;
    try {
      message.transaction?.checkTopicAllowed(this.#currentProducers[0]?.topic ?? this.topic);
      if (this.#segmentRouter !== undefined) return this.#segmentRouter.publish(message);
      producer = this.#routing.partitionFor(message.message);
    } catch (error) {
      const failure = error as Error;
      this.#queue.release(1, message.bytes);
      return Promise.reject(failure);
    }
    return producer.publish(message);
  }

  #failWaiting(error: Error): void {
    const highest = this.#queue.failWaiting(error).reduce((most, { sequenceId }) => Math.max(most, sequenceId), -1);
    for (const producer of this.#currentProducers) producer.recordFailedUpTo(highest);
  }
}

/** Waits for all promises, then throws the first error. */
async function settleAllOrThrow(opening: readonly Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(opening)).find((result) => result.status === 'rejected');
  if (failed !== undefined) throw failed.reason as Error;
}

type Codec = TopicProducerDependencies['compression'];

async function loadCompressionCodec(compression: Compression): Promise<Codec> {
  if (compression === 'none') return undefined;
  const number = COMPRESSION_NUMBERS[compression];
  return { number, codec: await loadCodec(number) };
}
