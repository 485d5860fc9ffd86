// Combines a handler's source and retry topic subscriptions. Retry letters are unwrapped, so the handler sees the
// original message. Calls are routed by topic. Without a retry subscription, they go straight to the source.
import type { PrefetchWorker } from '../../core/client/permit-rationing.js';
import type { PrefetchControl } from '../../ports/prefetch-control.js';
import { sameEntry, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { readRetryLetter } from '../../core/outcome/retry-letter.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { InTransaction } from '../../ports/transaction.js';
import type { Subscription, SubscriptionPositions, SubscriptionState, Transport } from '../../ports/transport.js';
import { anySchemaOptionFor } from '../base/any-schema.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import { canReadFormerRetryTopics } from '../plan/former-retry-topics.js';
import { BroadcastSubscription } from './broadcast-subscription.js';
import { retryReceive } from './receive-retry.js';
import { readerTransportOf } from '../base/reader-transport.js';
import { subscribeWithSchema } from '../plan/schema-checks.js';

export interface OpenSubscriptionOptions {
  readonly transport: Transport;
  readonly callTimeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface JoinedSubscriptionOptions {
  readonly sourceSubscription: Subscription;
  readonly retrySubscription: Subscription | undefined;
  /** Full names of the topics of `retrySubscription`. */
  readonly retryTopics: readonly string[];
  /** The handler's name. */
  readonly handler: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Opens a handler's subscriptions. The retry topic comes first, because messages published before its subscription
 * exists would be lost.
 */
export async function openSubscription(plan: HandlerPlan, options: OpenSubscriptionOptions): Promise<Subscription> {
  const { spec, retry } = plan;
  const { transport, ...watch } = options;
  if (plan.isBroadcast) {
    const reading = { transport: readerTransportOf(transport), logger: options.logger };
    return subscribeWithSchema(plan, options, () => BroadcastSubscription.open(plan, reading));
  }
  const subscribe = (wanted: HandlerPlan['spec']): Promise<Subscription> =>
    subscribeForHandler(transport, plan, wanted);
  const subscribeToSource = (): Promise<Subscription> =>
    subscribeWithSchema(plan, options, (schema) => subscribe(schema === undefined ? spec : { ...spec, schema }));
  if (retry === undefined && !canReadFormerRetryTopics(plan, transport)) return subscribeToSource();
  const retries = retry && (await subscribe(retry.spec));
  try {
    const source = await subscribeToSource();
    return new JoinedSubscription({
      sourceSubscription: source,
      retrySubscription: retries,
      retryTopics: retry?.spec.topics ?? [],
      handler: plan.name,
      ...watch,
    });
  } catch (error) {
    await retries?.close();
    throw error;
  }
}

export function subscribeForHandler(
  transport: Transport,
  plan: HandlerPlan,
  spec: HandlerPlan['spec'],
): Promise<Subscription> {
  // An Exclusive or Failover handler that runs one message at a time has an order without `ordering`.
  const isUnordered = plan.ordering === 'none' && (plan.spec.type === 'key-shared' || plan.concurrency > 1);
  const readers = plan.patternReader === undefined ? [...plan.readers.values()] : [plan.patternReader];
  return transport.subscribe({
    ...spec,
    deliverUnreadable: true,
    transactionalAcks: plan.transactional !== undefined,
    isUnordered,
    ...(plan.definition.triggerTraits?.mayLackKeys === true && { mayLackKeys: true }),
    ...anySchemaOptionFor(readers.map(({ codec }) => codec)),
  });
}

/** One of the subscriptions, with at most one `receive` in flight and one buffered message. */
interface InnerSubscription {
  readonly subscription: Subscription;
  /** Empty for the source. */
  readonly retryTopics: readonly string[];
  isReceiving: boolean;
  bufferedMessage: ReceivedMessage | undefined;
  hasEnded: boolean;
  /** How many of its messages `receive` has returned. Not counted while the source is alone. */
  receivedCount: number;
  /** By topic or partition. */
  readonly states: Map<string, SubscriptionState>;
}

export class JoinedSubscription implements Subscription {
  /** Called when an inner `receive` fails. This class retries it, so its own `receive` never rejects. */
  onReceiveFailed: ((error: Error) => void) | undefined;
  readonly negativeAcknowledgeOrdered?: NonNullable<Subscription['negativeAcknowledgeOrdered']>;
  readonly confirmConnections?: () => Promise<void>;
  readonly #options: JoinedSubscriptionOptions;
  readonly #source: InnerSubscription;
  /** The source, followed by the retry subscriptions. */
  readonly #parts: InnerSubscription[];
  /** Rotates, so that a busy subscription cannot starve another. */
  #lastServedIndex = 0;
  #isPaused = false;
  #prefetchWorker: PrefetchWorker | undefined;
  #reportState: ((state: SubscriptionState) => void) | undefined;
  /** Wakes `receive`. Promise.race would leak a reaction per message on the idle subscription. */
  #wakePendingReceive: () => void = () => undefined;

  constructor(options: JoinedSubscriptionOptions) {
    const { sourceSubscription: source, retrySubscription, retryTopics } = options;
    this.#options = options;
    this.#source = innerSubscription(source, []);
    this.#parts = [this.#source];
    if (source.negativeAcknowledgeOrdered) {
      this.negativeAcknowledgeOrdered = source.negativeAcknowledgeOrdered.bind(source);
    }
    if (source.confirmConnections) this.confirmConnections = source.confirmConnections.bind(source);
    if (retrySubscription !== undefined) this.addRetrySubscription(retrySubscription, retryTopics);
  }

  /** A pending `receive` does not include the new subscription, so the caller must abort and repeat it. */
  addRetrySubscription(subscription: Subscription, topics: readonly string[]): void {
    const part = innerSubscription(subscription, topics);
    this.#parts.push(part);
    if (this.#prefetchWorker !== undefined) subscription.prefetchControl?.attach(this.#prefetchWorker);
    if (this.#isPaused) subscription.pause();
    if (this.#reportState !== undefined) this.#watchState(part);
  }

  /** How many messages `receive` has returned from the subscription of a retry topic. */
  receivedCountOf(topic: string): number {
    return this.#subscriptionOf({ topic }).receivedCount;
  }

  /** Closes the subscription of a retry topic. The caller must hold none of its messages. */
  async removeRetrySubscription(topic: string): Promise<void> {
    const part = this.#subscriptionOf({ topic });
    if (part === this.#source) return;
    this.#parts.splice(this.#parts.indexOf(part), 1);
    for (const state of part.states.values()) this.#reportState?.({ ...state, state: 'lost', isFinished: true });
    await part.subscription.close();
  }

  get innerSubscriptions(): readonly Subscription[] {
    return this.#parts.map(({ subscription }) => subscription);
  }

  /** Combines the controls of all subscriptions. A buffered message counts as queued. */
  get prefetchControl(): PrefetchControl | undefined {
    const parts = this.#parts;
    const controls = (): PrefetchControl[] => parts.flatMap(({ subscription }) => subscription.prefetchControl ?? []);
    const [first] = controls();
    if (first === undefined || controls().length < parts.length) return undefined;
    const controlOf = (topic: string) => this.#subscriptionOf({ topic }).subscription.prefetchControl;
    const dropBuffered = (matches: (id: MessageId) => boolean): void => {
      for (const part of parts) {
        if (part.bufferedMessage !== undefined && matches(part.bufferedMessage.id)) part.bufferedMessage = undefined;
      }
    };
    return {
      returnKeepsCountsAndOrder: first.returnKeepsCountsAndOrder,
      attach: (worker) => {
        this.#prefetchWorker = worker;
        for (const control of controls()) control.attach(worker);
      },
      queuedMessages: () => [
        ...parts.flatMap(({ bufferedMessage }) => bufferedMessage ?? []),
        ...controls().flatMap((control) => control.queuedMessages()),
      ],
      overRequestedTopics: () => controls().flatMap((control) => control.overRequestedTopics?.() ?? []),
      returnEntriesToBroker: (ids) => {
        dropBuffered((buffered) => ids.some((id) => id.topic === buffered.topic && sameEntry(id, buffered)));
        for (const control of controls()) {
          control.returnEntriesToBroker(ids.filter(({ topic }) => controlOf(topic) === control));
        }
      },
      ...(first.replaceConsumer !== undefined && {
        replaceConsumer: async (topic, isAllowed) =>
          (await controlOf(topic)?.replaceConsumer?.(topic, isAllowed)) === true,
      }),
      holdTopic: (topic) => controlOf(topic)?.holdTopic?.(topic),
      closeConsumer: (topic) => {
        dropBuffered((buffered) => buffered.topic === topic);
        controlOf(topic)?.closeConsumer(topic);
      },
    };
  }

  receive(signal: AbortSignal): Promise<ArrivedMessage | undefined> {
    const source = this.#source;
    // After a retry topic has left, the source may still have a call in progress, or its result.
    const isAlone = this.#parts.length === 1 && !source.isReceiving && source.bufferedMessage === undefined;
    return isAlone ? source.subscription.receive(signal) : this.#receiveFromAny(signal);
  }

  /** Keeps receiving from one subscription while another fails. Ends when any ends. */
  async #receiveFromAny(signal: AbortSignal): Promise<ArrivedMessage | undefined> {
    for (;;) {
      const message = this.#takeBuffered();
      if (message !== undefined) return message;
      if (signal.aborted || this.#parts.some(({ hasEnded }) => hasEnded)) return undefined;
      for (const part of this.#parts) this.#receiveFrom(part, signal);
      await new Promise<void>((resolve) => (this.#wakePendingReceive = resolve));
    }
  }

  acknowledge(ids: readonly MessageId[], where?: InTransaction): Promise<void> {
    if (this.#parts.length === 1) return this.#source.subscription.acknowledge(ids, where);
    return this.#forEachSubscription(ids, (subscription, partIds) => subscription.acknowledge(partIds, where));
  }

  acknowledgeCumulative(id: MessageId, where?: InTransaction): Promise<void> {
    return this.#subscriptionOf(id).subscription.acknowledgeCumulative(id, where);
  }

  async markDeletePosition(topic: string): Promise<Pick<MessageId, 'ledgerId' | 'entryId'> | undefined> {
    return this.#source.subscription.markDeletePosition?.(topic);
  }

  async fetchPositions(): Promise<SubscriptionPositions | undefined> {
    return this.#source.subscription.fetchPositions?.();
  }

  redeliver(ids: readonly MessageId[]): Promise<void> {
    if (this.#parts.length === 1) return this.#source.subscription.redeliver(ids);
    return this.#forEachSubscription(ids, (subscription, partIds) => subscription.redeliver(partIds));
  }

  pause(): void {
    this.#isPaused = true;
    for (const { subscription } of this.#parts) subscription.pause();
  }

  resume(): void {
    this.#isPaused = false;
    for (const { subscription } of this.#parts) subscription.resume();
  }

  /** Includes the retry topics, whose messages are still unprocessed. */
  backlog(): number | undefined {
    const total = this.#parts.reduce((sum, { subscription }) => sum + (subscription.backlog?.() ?? NaN), 0);
    return Number.isNaN(total) ? undefined : total;
  }

  /** A retry topic is never terminated. Its backlog must be empty, if the transport reports it. */
  hasReachedEnd(): boolean {
    const [source, ...retries] = this.innerSubscriptions;
    return source?.hasReachedEnd?.() === true && retries.every((each) => (each.backlog?.() ?? 0) === 0);
  }

  warning(): string | undefined {
    return this.innerSubscriptions.map((each) => each.warning?.()).find((text) => text !== undefined);
  }

  /** Seeks only the source topics. */
  seek(to: Parameters<Subscription['seek']>[0]): Promise<void> {
    return this.#source.subscription.seek(to);
  }

  onState(report: (state: SubscriptionState) => void): void {
    this.#reportState = report;
    for (const part of this.#parts) this.#watchState(part);
  }

  async close(): Promise<void> {
    await Promise.all(this.#parts.map(({ subscription }) => subscription.close()));
  }

  #watchState(part: InnerSubscription): void {
    part.subscription.onState((state) => {
      if (!this.#parts.includes(part)) return;
      part.states.set(state.topic, state);
      // Drop the stale copy. The broker redelivers it after the reconnect.
      if (state.state === 'lost' && part.bufferedMessage?.id.topic === state.topic) part.bufferedMessage = undefined;
      this.#reportState?.(state);
    });
  }

  #takeBuffered(): ArrivedMessage | undefined {
    for (let step = 1; step <= this.#parts.length; step++) {
      const index = (this.#lastServedIndex + step) % this.#parts.length;
      const part = this.#parts[index];
      if (part?.bufferedMessage === undefined) continue;
      const message = part.bufferedMessage;
      part.bufferedMessage = undefined;
      part.receivedCount += 1;
      this.#lastServedIndex = index;
      return part === this.#source ? message : { ...message, ...readRetryLetter(message) };
    }
    return undefined;
  }

  #receiveFrom(part: InnerSubscription, signal: AbortSignal): void {
    if (part.isReceiving) return;
    const { subscription } = part;
    const { handler, clock, logger } = this.#options;
    const onReceiveFailed = (error: Error): void => this.onReceiveFailed?.(error);
    part.isReceiving = true;
    void subscription
      .receive(signal)
      .catch((error: unknown) => retryReceive(error, { subscription, signal, handler, clock, logger, onReceiveFailed }))
      .then((message) => {
        part.isReceiving = false;
        if (message !== undefined) part.bufferedMessage = message;
        else if (!signal.aborted) this.#onSubscriptionEnded(part);
        this.#wakePendingReceive();
      });
  }

  #onSubscriptionEnded(part: InnerSubscription): void {
    part.hasEnded = true;
    if (part === this.#source || !this.#parts.includes(part)) return;
    const { handler, logger } = this.#options;
    logger.error('the transport closed the retry topic subscription unexpectedly; restart the worker', {
      handler,
      topics: part.retryTopics,
    });
  }

  #subscriptionOf(id: Pick<MessageId, 'topic'>): InnerSubscription {
    const topic = withoutPartition(id.topic);
    return this.#parts.find(({ retryTopics }) => retryTopics.includes(topic)) ?? this.#source;
  }

  async #forEachSubscription(
    ids: readonly MessageId[],
    call: (subscription: Subscription, ids: readonly MessageId[]) => Promise<void>,
  ): Promise<void> {
    const calls = this.#parts.map(async (part) => {
      const partIds = ids.filter((id) => this.#subscriptionOf(id) === part);
      if (partIds.length > 0) await call(part.subscription, partIds);
    });
    await Promise.all(calls);
  }
}

function innerSubscription(subscription: Subscription, retryTopics: readonly string[]): InnerSubscription {
  return {
    subscription,
    retryTopics,
    isReceiving: false,
    bufferedMessage: undefined,
    hasEnded: false,
    receivedCount: 0,
    states: new Map(),
  };
}
