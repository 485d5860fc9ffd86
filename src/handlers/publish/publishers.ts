// Publishes the messages of a runtime through its plugins and telemetry. Failures are returned, not thrown.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import type { ProducerOptions } from '../../core/message/producer-options.js';
import { toError } from '../../core/base/errors.js';
import { copyMessage } from '../../core/message/copy-bytes.js';
import { estimateMessageBytes } from '../../core/message/message-bytes.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { isNonPersistentTopic } from '../../core/message/topic-name.js';
import type { PublishRequest } from '../../ports/plugin.js';
import type { RunObserver } from '../../ports/telemetry.js';
import type { InTransaction } from '../../ports/transaction.js';
import type { Publisher, Transport } from '../../ports/transport.js';
import { describeUnsupportedOptions } from '../base/client-options.js';
import { withDeliverAtProperty } from '../base/delayed-delivery.js';
import type { PendingPublish } from '../state/pending-settlement.js';
import type { PluginHost } from '../hooks/plugin-host.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { ProducerCache } from './producer-cache.js';
import {
  exceedsTopicSizeLimit,
  classifyPublishFailure,
  type PublishFailure,
  type StallTarget,
  worstFailure,
} from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { EncodingContext } from '../base/payload-encoder.js';
import { createSchemaRegistry } from '../base/schema-registry.js';
import type { Clock } from '../../ports/clock.js';
import { forgetReceiptsBehindFailures, splitIntoRounds } from './send-rounds.js';
import type { FirstSubscriptions } from './first-subscriptions.js';
import { HookLockDetector } from './hook-lock-detector.js';
import { PublishLine, type PublishTurn } from './publish-line.js';
import { RejectedMessages } from './rejected-messages.js';

/** Topic names can be generated at run time. */
const MAX_TOPICS_WITH_OWN_SIZE_LIMIT = 10_000;
/** The hooks of a round run together again after one was slow. A limit is needed, because each try repeats their work. */
const MAX_TRIES_TOGETHER = 2;

export interface PublishersDependencies {
  readonly calls: TimedCalls;
  readonly clock: Clock;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly audience?: EncodingContext | undefined;
  readonly firstSubscriptions: FirstSubscriptions;
}

/** Delivers a message without the broker. Returns false if the message must be published. Its errors are transient. */
export type LocalDelivery = (request: PublishRequest) => Promise<boolean>;

/** Replaces the shared producers and their sequence ids for one message. */
export interface OwnProducer extends Pick<ProducerCache, 'withProducer' | 'evictIfUnusable'> {
  readonly sequenceId: number;
}

export interface PendingCall {
  readonly target: StallTarget;
  readonly startedMs: number;
}

type RoutedPublish = PendingPublish & { readonly ownProducer?: OwnProducer };

export class Publishers {
  /** Pass this to `encodeMessage`. */
  readonly audience: EncodingContext | undefined;
  /** The transport's schema lookup, with the call timeout. */
  readonly registry: Pick<Transport, 'schemaOf'>;
  /** The callers that wait for the broker or the workflow store. Undefined until `trackPendingCalls` is called. */
  pendingCalls: Set<PendingCall> | undefined;
  readonly rejectedMessages: RejectedMessages = new RejectedMessages();
  readonly #transport: Transport;
  readonly #calls: TimedCalls;
  readonly #clock: Clock;
  readonly #plugins: PluginHost;
  readonly #telemetry: TelemetryHost;
  readonly #producers: ProducerCache;
  readonly #hookLocks: HookLockDetector;
  /** Topics that have rejected a producer batch for its size. They get no more batches. */
  readonly #topicsWithOwnSizeLimit: LRUCache<string, true> = countedCache(MAX_TOPICS_WITH_OWN_SIZE_LIMIT);

  constructor(transport: Transport, deps: PublishersDependencies) {
    this.audience = deps.audience;
    this.registry = createSchemaRegistry(transport, deps.calls);
    this.#transport = transport;
    this.#calls = deps.calls;
    this.#clock = deps.clock;
    this.#plugins = deps.plugins;
    this.#telemetry = deps.telemetry;
    this.#producers = new ProducerCache(transport, deps.calls, deps.clock, deps.firstSubscriptions);
    this.#hookLocks = new HookLockDetector(deps.clock);
  }

  /**
   * Publishes the messages that have no receipt yet, in order, and waits for their receipts.
   * @param observer observes the run that returned the messages.
   * @returns undefined on success. Of several failures, one that a retry cannot fix comes first.
   */
  publishAll(
    publishes: readonly PendingPublish[],
    observer: RunObserver | undefined,
    where?: InTransaction,
  ): Promise<PublishFailure | undefined> {
    const [first] = publishes;
    if (publishes.length === 1 && first !== undefined && first.receipt === undefined) {
      return this.#publish(first, observer, where);
    }
    return this.publishInOrder([publishes], observer, where);
  }

  /** Like `publishAll`, for the messages of consecutive outcomes. */
  async publishInOrder(
    outputs: readonly (readonly PendingPublish[])[],
    observer: RunObserver | undefined,
    where?: InTransaction,
  ): Promise<PublishFailure | undefined> {
    const { hasPlugins } = this;
    for (const round of splitIntoRounds(outputs, { hasPlugins, isTransactional: where !== undefined })) {
      const failure =
        hasPlugins && round.length > 1
          ? await this.#publishRoundWithPlugins(round, observer, where)
          : worstFailure(await Promise.all(round.map((publish) => this.#publish(publish, observer, where))));
      if (failure === undefined) continue;
      forgetReceiptsBehindFailures(round);
      return failure;
    }
    return undefined;
  }

  /** Publishes one message without plugins, which must not delay or change a dead letter or a retry letter. */
  publishPlain(publish: PendingPublish, observer: RunObserver | undefined): Promise<PublishFailure | undefined> {
    return this.#send(publish, publish, observer);
  }

  /** Publishes one message through the plugins and then the caller's producer. */
  publishThrough(ownProducer: OwnProducer, publish: PendingPublish): Promise<PublishFailure | undefined> {
    const routed: RoutedPublish = { ...publish, ownProducer };
    return this.#publish(routed, undefined, undefined);
  }

  /** Publishes one message, unless `local` accepts it. Plugins run once, around both routes. */
  deliverOrPublish(publish: PendingPublish, local: LocalDelivery): Promise<PublishFailure | undefined> {
    return this.#publishWithPlugins(publish, (request) =>
      local(request).then(
        (isDelivered) => (isDelivered ? undefined : this.#send(request, publish, undefined)),
        (error: unknown) => ({ kind: 'transient', error: toError(error), topic: request.topic }),
      ),
    );
  }

  /** Returns a live view of `pendingCalls`. Tracking slows every publish, so it starts only on request. */
  trackPendingCalls(): ReadonlySet<PendingCall> {
    return (this.pendingCalls ??= new Set());
  }

  get hasPlugins(): boolean {
    return this.#plugins.wrapsPublish;
  }

  /** One sentence for each option that the transport cannot apply. */
  unsupported(options: ProducerOptions | undefined): readonly string[] {
    return describeUnsupportedOptions(this.#transport, options);
  }

  close(): Promise<void> {
    return this.#producers.close();
  }

  #publish(
    publish: PendingPublish,
    observer: RunObserver | undefined,
    where: InTransaction | undefined,
  ): Promise<PublishFailure | undefined> {
    return this.#plugins.wrapsPublish
      ? this.#publishWithPlugins(publish, (request) => this.#send(request, publish, observer, where))
      : this.#send(publish, publish, observer, where);
  }

  /** Runs the hooks together if they allow it, and otherwise one message at a time. */
  async #publishRoundWithPlugins(
    round: readonly PendingPublish[],
    observer: RunObserver | undefined,
    where: InTransaction | undefined,
  ): Promise<PublishFailure | undefined> {
    let unsent = round;
    let failure: PublishFailure | undefined;
    for (let tries = 0; tries < MAX_TRIES_TOGETHER && unsent.length > 0 && !this.#hookLocks.suspectsLock; tries++) {
      failure = await this.#publishTogether(unsent, observer, where);
      if (failure !== undefined) return failure;
      unsent = unsent.filter(({ receipt }) => receipt === undefined);
    }
    for (const publish of unsent) failure ??= await this.#publish(publish, observer, where);
    return failure;
  }

  /** Sends the messages of each topic in order. A postponed message gets neither a receipt nor a failure. */
  async #publishTogether(
    round: readonly PendingPublish[],
    observer: RunObserver | undefined,
    where: InTransaction | undefined,
  ): Promise<PublishFailure | undefined> {
    const lineByTopic = new Map<string, PublishLine>();
    const results = round.map(async (publish) => {
      const line = lineByTopic.get(publish.topic) ?? new PublishLine(this.#clock, this.#hookLocks);
      lineByTopic.set(publish.topic, line);
      const turn = line.join();
      const deliver = (request: PublishRequest): Promise<PublishFailure | undefined> =>
        turn.send(request, () => this.#send(request, publish, observer, where));
      const failure = await this.#publishWithPlugins(publish, deliver, turn);
      return turn.leave() ? failure : undefined;
    });
    return worstFailure(await Promise.all(results));
  }

  /** A slow plugin is a stall. Only the send has a timeout, because a long upload would otherwise never succeed. */
  #publishWithPlugins(
    publish: PendingPublish,
    deliver: (request: PublishRequest) => Promise<PublishFailure | undefined>,
    turn?: PublishTurn,
  ): Promise<PublishFailure | undefined> {
    if (!this.hasPlugins) return this.#runPlugins(publish, deliver);
    const { topic } = publish;
    return this.#calls.watch(
      `publishing to ${topic}`,
      this.#runPlugins(publish, deliver, turn),
      'an aroundPublish plugin or the broker',
      topic,
    );
  }

  /** The message must not count as sent if a plugin skips `next`, does not await it or swallows its error. */
  async #runPlugins(
    publish: PendingPublish,
    deliver: (request: PublishRequest) => Promise<PublishFailure | undefined>,
    turn?: PublishTurn,
  ): Promise<PublishFailure | undefined> {
    let sending: Promise<void> | undefined;
    let failure: PublishFailure | undefined;
    const send = this.#plugins.wrapPublish((request) => {
      sending = deliver(withProducerSettingsOf(publish.message, request)).then((result) => {
        failure = result;
        if (result !== undefined) throw result.error;
      });
      sending.catch(() => undefined);
      return sending;
    }, turn?.pass);
    const { topic, message, run, isRelayed = false } = publish;
    try {
      // A plugin may change the message in place, and a retry needs the original.
      const request = { topic, message: copyMessage(message) };
      await this.#telemetry.inTrace(run, isRelayed ? message.properties : undefined, () => send(request));
      if (turn !== undefined) await turn.passed();
      if (sending === undefined) {
        throw new Error('a plugin did not publish the message; aroundPublish must call next()');
      }
      await sending;
      return undefined;
    } catch (error) {
      return failure !== undefined && error === failure.error
        ? failure
        : { kind: 'user-code', error: toError(error), topic };
    }
  }

  /** A dead letter or retry letter can exceed the broker's limit if its message arrived compressed or in chunks. */
  #producerOptionsFor({ topic, message }: PublishRequest, kind: PendingPublish['kind']): ProducerOptions | undefined {
    const { producer } = message;
    if (producer?.batching !== undefined && this.#topicsWithOwnSizeLimit.has(topic)) {
      return { ...producer, batching: false };
    }
    if (kind === 'message' || isNonPersistentTopic(topic)) return producer;
    if (estimateMessageBytes(message) > this.#transport.maxMessageBytes) {
      return { ...producer, chunking: true, compression: 'zlib' };
    }
    // Encryption adds bytes that `estimateMessageBytes` does not count.
    return producer?.encryptWith === undefined ? producer : { ...producer, chunking: true };
  }

  /** The message reaches the transport synchronously, unless its producer has yet to open. */
  #send(
    request: PublishRequest,
    publish: RoutedPublish,
    observer: RunObserver | undefined,
    where?: InTransaction,
  ): Promise<PublishFailure | undefined> {
    const { topic, message } = request;
    const { kind, initialSubscription } = publish;
    const producerOptions = this.#producerOptionsFor(request, kind);
    return (publish.ownProducer ?? this.#producers).withProducer<PublishFailure | undefined>(
      { topic, producerOptions, schema: message.schema, initialSubscription },
      (publisher) => this.#sendWithProducer(publisher, request, publish, observer, where),
      (error) => ({ ...classifyPublishFailure(error, topic), lacksProducer: true }),
    );
  }

  #sendWithProducer(
    publisher: Publisher,
    request: PublishRequest,
    publish: RoutedPublish,
    observer: RunObserver | undefined,
    where: InTransaction | undefined,
  ): Promise<PublishFailure | undefined> {
    const { topic, message } = request;
    const { kind, isRelayed, ownProducer, run = observer } = publish;
    // The caller's own producer sends one message at a time.
    const isBatched = ownProducer === undefined && this.#mayJoinBatch(request);
    const observed = this.#telemetry.startPublish({ kind, topic, message, run, isRelayed });
    const sent = observed === undefined ? message : { ...message, properties: observed.properties };
    // Every try takes a new sequence id. Deduplication drops an old id once a later message is stored.
    const send = (): Promise<MessageId> =>
      publisher.publish(
        withDeliverAtProperty(sent, this.#transport.capabilities),
        ownProducer?.sequenceId ?? publisher.nextSequenceId(),
        where,
      );
    return this.#calls.run(`publishing to ${topic}`, send, undefined, topic).then(
      (receipt) => {
        publish.receipt = receipt;
        this.rejectedMessages.delete(publish.message);
        this.#telemetry.published(observed, receipt);
        return undefined;
      },
      (error: unknown) => {
        const failure = classifyPublishFailure(error, topic, message);
        if (failure.kind === 'message-rejected') this.rejectedMessages.add(publish.message);
        this.#telemetry.failed(observed?.observer, failure.error);
        (ownProducer ?? this.#producers).evictIfUnusable(publisher, failure);
        return isBatched && exceedsTopicSizeLimit(failure)
          ? this.#resendAlone(request, publish, observer, where, failure)
          : failure;
      },
    );
  }

  #mayJoinBatch({ topic, message }: PublishRequest): boolean {
    const isBatching = (message.producer?.batching ?? false) !== false;
    return isBatching && !this.#topicsWithOwnSizeLimit.has(topic);
  }

  /**
   * A topic's size limit applies to a whole producer batch, so the rejection may be due to other messages. A transaction
   * cannot commit after a failed publish, so its caller must try again.
   */
  #resendAlone(
    request: PublishRequest,
    publish: PendingPublish,
    observer: RunObserver | undefined,
    where: InTransaction | undefined,
    failure: PublishFailure,
  ): PublishFailure | Promise<PublishFailure | undefined> {
    this.#topicsWithOwnSizeLimit.set(request.topic, true);
    return where === undefined ? this.#send(request, publish, observer) : { ...failure, kind: 'transient' };
  }
}

/** A plugin can replace a message's producer options and schema. If it leaves them out, the original ones apply. */
function withProducerSettingsOf(original: EncodedMessage, request: PublishRequest): PublishRequest {
  const { message } = request;
  const { producer = original.producer, schema = original.schema } = message;
  if (producer === message.producer && schema === message.schema) return request;
  return { ...request, message: { ...message, producer, schema } };
}
