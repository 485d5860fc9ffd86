// Publishes to the active segments of a scalable topic. A sealed segment confirms everything that it stored and rejects
// the rest. The rejected messages move to the new segments in call order, ahead of all later messages.
import { TransportError, toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { afterMicrotasks } from '../../../system/after-microtasks.js';
import type { SegmentLayoutHandle } from '../cluster/segment-layout-watches.js';
import { mayHoldEarlierMessagesOfKeys, segmentRoutingHash, type Segment } from '../cluster/segments.js';
import type { WireContext } from '../cluster/wire-context.js';
import { retryTransient } from '../network/retry-transient.js';
import { alreadyClosedError, connectionLostError } from '../network/server-errors.js';
import { defensiveCopy, type PendingMessage } from './pending-message.js';
import { receiptLostInTransactionError, sendTimeoutError } from './publish-errors.js';
import { TopicProducer, type TopicProducerDependencies } from './topic-producer.js';

const UNROUTED_CHECK_INTERVAL_MS = seconds(1);
/** How long `close` lets messages move to new segments. */
const CLOSE_DRAIN_TIMEOUT_MS = seconds(5);

interface RoutedMessage {
  readonly pending: PendingMessage & { readonly publishedAtMs: number };
  readonly keyHash: number;
  readonly publishOrder: number;
  readonly resolve: (id: MessageId) => void;
  readonly reject: (error: Error) => void;
}

interface SegmentRoute {
  readonly segment: Segment;
  producer: TopicProducer;
  openPromise: Promise<void>;
  /** `terminated`: the broker has sealed the segment, but the layout does not show that yet. */
  state: 'opening' | 'open' | 'failed' | 'terminated' | 'retired';
  error: Error | undefined;
  /** Whether the route is open and no older route with the same keys awaits receipts. */
  canSend: boolean;
  pendingReceiptCount: number;
}

export class SegmentRouter {
  readonly #context: WireContext;
  readonly #topic: string;
  readonly #layout: SegmentLayoutHandle;
  readonly #deps: TopicProducerDependencies;
  readonly #stall: OperationStallTracker;
  /** The routes of the active segments, by hash. */
  #activeRoutes: readonly SegmentRoute[] = [];
  /** The routes of sealed segments that await receipts. */
  readonly #retiredRoutes = new Set<SegmentRoute>();
  /** Messages whose route is not ready. Rejected messages are appended, so these are not in call order. */
  #unroutedMessages: RoutedMessage[] = [];
  #publishCount = 0;
  #pendingPublishCount = 0;
  #keylessMessageTarget: { readonly hash: number; readonly batchesSent: number } | undefined;
  #awaitsPreMigrationReceipts = false;
  readonly #unroutedCheck: Alarm;
  #onIdle: (() => void) | undefined;
  #closed = false;

  constructor(context: WireContext, topic: string, layout: SegmentLayoutHandle, deps: TopicProducerDependencies) {
    this.#context = context;
    this.#unroutedCheck = new Alarm(context.options.clock, () => this.#checkUnroutedMessages());
    this.#topic = topic;
    this.#layout = layout;
    this.#deps = deps;
    this.#stall = new OperationStallTracker(context.reports, { kind: 'publish', topic });
    this.onLayoutChanged();
  }

  get producers(): readonly TopicProducer[] {
    return this.#activeRoutes.map(({ producer }) => producer);
  }

  /** Resolves once every active segment has a producer. @throws TransportError */
  async whenOpen(): Promise<void> {
    const isPermanent = (): boolean => this.#activeRoutes.some(({ state }) => state === 'failed');
    const check = async (): Promise<void> => {
      await Promise.all(this.#activeRoutes.map(({ openPromise }) => openPromise));
      const route =
        this.#activeRoutes.find(({ state }) => state === 'failed') ??
        this.#activeRoutes.find(({ state }) => state !== 'open');
      if (route === undefined) return;
      this.#layout.renew();
      throw route.error ?? this.#noSuccessorSegmentError();
    };
    await retryTransient(check, this.#context.options, isPermanent);
  }

  /** Holds all messages until the producers from before a migration have their receipts. `drained` must not reject. */
  async holdMessagesUntil(drained: Promise<unknown>): Promise<void> {
    this.#awaitsPreMigrationReceipts = true;
    await drained;
    this.#awaitsPreMigrationReceipts = false;
    this.#sendToReadyRoutes();
  }

  onLayoutChanged(): void {
    if (this.#closed) return;
    const previous = new Map(this.#activeRoutes.map((route) => [route.segment.identity, route]));
    const active = (this.#layout.segments() ?? []).filter(({ isSealed }) => !isSealed);
    this.#activeRoutes = active
      .sort((a, b) => a.hashStart - b.hashStart)
      .map((segment) => previous.get(segment.identity) ?? this.#createRoute(segment));
    for (const route of previous.values()) {
      if (this.#activeRoutes.includes(route)) continue;
      route.state = 'retired';
      route.producer.flush();
      this.#retiredRoutes.add(route);
    }
    this.#sendToReadyRoutes();
  }

  publish(pending: PendingMessage): Promise<MessageId> {
    const message = defensiveCopy(pending.message);
    const sinceMs = pending.publishedAtMs ?? this.#context.options.clock.elapsedMs();
    const hash = message.key === undefined ? this.#pickHashForKeylessMessage() : segmentRoutingHash(message.key);
    this.#pendingPublishCount += 1;
    return new Promise((resolve, reject) => {
      this.#route({
        pending: { ...pending, message, publishedAtMs: sinceMs },
        keyHash: hash,
        publishOrder: this.#publishCount++,
        resolve,
        reject,
      });
    });
  }

  flush(): void {
    for (const { producer } of this.#activeRoutes) producer.flush();
  }

  async close(): Promise<void> {
    const { clock, closed } = this.#context.options;
    this.flush();
    if (this.#pendingPublishCount > 0) {
      const idle = new AbortController();
      this.#onIdle = () => idle.abort();
      await sleep(
        clock,
        CLOSE_DRAIN_TIMEOUT_MS,
        AbortSignal.any([idle.signal, ...(closed === undefined ? [] : [closed])]),
      );
    }
    this.#closed = true;
    this.#unroutedCheck.cancel();
    this.#stall.clear();
    this.#failUnroutedMessages(() => true, alreadyClosedError(`publisher of "${this.#topic}"`));
    await Promise.all([...this.#activeRoutes, ...this.#retiredRoutes].map(({ producer }) => producer.close()));
  }

  #createRoute(segment: Segment): SegmentRoute {
    const producer = this.#createProducer(segment);
    const idle = { error: undefined, canSend: false, pendingReceiptCount: 0, openPromise: Promise.resolve() };
    const route: SegmentRoute = { segment, producer, state: 'opening', ...idle };
    route.openPromise = this.#open(route);
    return route;
  }

  #createProducer(segment: Segment): TopicProducer {
    const { options } = this.#deps;
    // Java's stream consumers receive a batch by its first key, so a batch of several keys would lose their order.
    const batching = options.batching && { ...options.batching, byKey: true };
    // A message keeps its capacity while it moves to another segment.
    const deps: TopicProducerDependencies = {
      ...this.#deps,
      options: { ...options, batching },
      onPublishSettled: () => undefined,
      onPendingFailed: (error) => this.#failLaterMessages(segment, error),
    };
    return new TopicProducer(this.#context, segment.name, deps, segment.brokerName);
  }

  /** The messages that wait behind a segment's failed ones fail too, unless those move to a new segment. */
  #failLaterMessages({ identity, hashStart, hashEnd }: Segment, error: Error): void {
    const isRetired = !this.#activeRoutes.some(({ segment }) => segment.identity === identity);
    if (isSealedSegmentError(error, isRetired)) return;
    this.#failUnroutedMessages(({ keyHash }) => keyHash >= hashStart && keyHash <= hashEnd, error);
    this.#deps.onPendingFailed(error);
  }

  async #open(route: SegmentRoute): Promise<void> {
    const error = await route.producer.open().then(() => undefined, toError);
    if (route.state !== 'opening' || this.#closed) return;
    if (error === undefined) route.state = 'open';
    else if (hasCode(error, 'TOPIC_TERMINATED')) route.state = 'terminated';
    else {
      route.state = 'failed';
      route.error = error;
      void route.producer.close();
      this.#failUnroutedMessages(({ keyHash }) => this.#routeOf(keyHash) === route, error);
    }
    this.#sendToReadyRoutes();
  }

  #routeOf(hash: number): SegmentRoute | undefined {
    return this.#activeRoutes.find(({ segment }) => hash <= segment.hashEnd);
  }

  /** Messages without a key stay on one segment until its batch is sent, or permanently with `routing: 'single'`. */
  #pickHashForKeylessMessage(): number {
    const current = this.#keylessMessageTarget;
    const route = current && this.#routeOf(current.hash);
    const isBatchOpen = route?.state !== 'failed' && route?.producer.batchesSent === current?.batchesSent;
    const stays = this.#deps.options.routing === 'single' || isBatchOpen;
    if (current !== undefined && stays) return current.hash;
    const { length } = this.#activeRoutes;
    const index =
      route === undefined ? Math.floor(this.#context.options.random() * length) : this.#activeRoutes.indexOf(route) + 1;
    const next = this.#activeRoutes[index % length];
    this.#keylessMessageTarget = { hash: next?.segment.hashStart ?? 0, batchesSent: next?.producer.batchesSent ?? 0 };
    return this.#keylessMessageTarget.hash;
  }

  #route(message: RoutedMessage): void {
    const route = this.#routeOf(message.keyHash);
    if (route?.canSend === true) return this.#send(route, message);
    this.#waitForRoute(message);
    if (route?.state !== 'failed') return;
    route.state = 'opening';
    route.producer = this.#createProducer(route.segment);
    route.openPromise = this.#open(route);
  }

  #send(route: SegmentRoute, message: RoutedMessage): void {
    route.pendingReceiptCount += 1;
    route.producer.publish(message.pending).then(
      (id) => {
        message.resolve(id);
        this.#onSendAnswered(route);
        this.#onMessageSettled(message);
      },
      (error: unknown) => {
        const failure = this.#onSendRejected(route, message, toError(error));
        if (failure !== undefined) message.reject(failure);
        this.#onSendAnswered(route);
        if (failure !== undefined) this.#onMessageSettled(message);
      },
    );
  }

  /** Returns the error for the caller, or undefined if the message now waits for a new segment. */
  #onSendRejected(route: SegmentRoute, message: RoutedMessage, error: Error): Error | undefined {
    const isRetired = route.state === 'retired';
    if (!isSealedSegmentError(error, isRetired)) return error;
    route.canSend = false;
    if (!isRetired) route.state = 'terminated';
    if (this.#closed) return alreadyClosedError(`publisher of "${this.#topic}"`);
    // If only the receipt was lost, a transaction would commit both copies.
    if (message.pending.transaction !== undefined) return receiptLostInTransactionError(this.#topic, error);
    this.#waitForRoute(message);
    return undefined;
  }

  #onSendAnswered(route: SegmentRoute): void {
    route.pendingReceiptCount -= 1;
    if (route.state === 'retired' && route.pendingReceiptCount === 0) this.#sendToReadyRoutes();
  }

  #onMessageSettled({ pending }: RoutedMessage): void {
    this.#pendingPublishCount -= 1;
    this.#deps.onPublishSettled({ count: 1, bytes: pending.bytes });
    if (this.#pendingPublishCount === 0) this.#onIdle?.();
  }

  /** Decides which routes are ready, and sends their waiting messages. */
  #sendToReadyRoutes(): void {
    if (this.#closed) return;
    for (const route of this.#retiredRoutes) {
      if (route.pendingReceiptCount > 0) continue;
      this.#retiredRoutes.delete(route);
      void route.producer.close();
    }
    for (const route of this.#activeRoutes) {
      const isBehind = [...this.#retiredRoutes].some(({ segment }) =>
        mayHoldEarlierMessagesOfKeys(segment, route.segment),
      );
      route.canSend = route.state === 'open' && !isBehind && !this.#awaitsPreMigrationReceipts;
    }
    const waiting = this.#unroutedMessages.sort((a, b) => a.publishOrder - b.publishOrder);
    this.#unroutedMessages = [];
    for (const message of waiting) this.#route(message);
    if (this.#unroutedMessages.length === 0) this.#stall.clear();
  }

  #waitForRoute(message: RoutedMessage): void {
    this.#unroutedMessages.push(message);
    this.#scheduleUnroutedCheck();
  }

  #scheduleUnroutedCheck(): void {
    const waitMs = Math.min(UNROUTED_CHECK_INTERVAL_MS, this.#deps.options.sendTimeoutMs);
    this.#unroutedCheck.ensureSet(waitMs);
  }

  #checkUnroutedMessages(): void {
    if (this.#unroutedMessages.length === 0) return this.#stall.clear();
    const { sendTimeoutMs } = this.#deps.options;
    // In every other case, a producer reports the cause.
    const cause = this.#activeRoutes.some(({ state }) => state === 'terminated')
      ? this.#noSuccessorSegmentError()
      : undefined;
    if (cause !== undefined) {
      this.#stall.set(cause);
      this.#layout.renew();
    }
    this.#scheduleUnroutedCheck();
    const overdueMs = this.#context.options.clock.elapsedMs() - sendTimeoutMs;
    const overdue = new Set(
      this.#unroutedMessages.flatMap(({ pending, keyHash }) =>
        pending.publishedAtMs <= overdueMs ? [this.#routeOf(keyHash)] : [],
      ),
    );
    if (overdue.size > 0) {
      this.#failUnroutedMessages(
        ({ keyHash }) => overdue.has(this.#routeOf(keyHash)),
        sendTimeoutError(this.#topic, sendTimeoutMs, cause),
      );
    }
  }

  #failUnroutedMessages(isAffected: (message: RoutedMessage) => boolean, error: Error): void {
    const failed = this.#unroutedMessages.filter(isAffected).sort((a, b) => a.publishOrder - b.publishOrder);
    this.#unroutedMessages = this.#unroutedMessages.filter((message) => !isAffected(message));
    // The callers of earlier messages hear of their failure first.
    afterMicrotasks(() => failed.forEach(({ reject }) => reject(error)));
    for (const message of failed) this.#onMessageSettled(message);
    if (failed.length > 0) this.#deps.onPendingFailed(error);
  }

  #noSuccessorSegmentError(): Error {
    return connectionLostError(
      `a segment of ${this.#topic} is sealed, but its successors are not ready; check the broker that controls the topic`,
    );
  }
}

function isSealedSegmentError(error: Error, isRetired: boolean): boolean {
  return hasCode(error, 'TOPIC_TERMINATED') || (isRetired && hasCode(error, 'TOPIC_NOT_FOUND'));
}

function hasCode(error: Error, code: TransportError['code']): boolean {
  return error instanceof TransportError && error.code === code;
}
