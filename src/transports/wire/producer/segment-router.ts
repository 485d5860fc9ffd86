// Publishes to the active segments of a scalable topic. A sealed segment confirms everything that it stored and rejects
// the rest. The rejected messages move to the new segments in call order, ahead of all later messages.
import { TransportError, toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/waits.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Timer } from '../../../ports/clock.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import type { LayoutHandle } from '../cluster/layouts.js';
import { precedes, segmentHash, type Segment } from '../cluster/segments.js';
import type { WireContext } from '../cluster/wire-context.js';
import { retryTransient } from '../network/retry-transient.js';
import { alreadyClosed, connectionLost } from '../network/server-errors.js';
import { defensiveCopy, type PendingMessage } from './pending-message.js';
import { receiptLostInTransaction, sendTimedOut } from './publish-errors.js';
import { TopicProducer, type TopicProducerParts } from './topic-producer.js';

const CHECK_INTERVAL_MS = seconds(1);
/** How long `close` lets messages move to new segments. */
const CLOSE_WAIT_MS = seconds(5);

interface RoutedMessage {
  readonly pending: PendingMessage & { readonly sinceMs: number };
  readonly hash: number;
  readonly callOrder: number;
  readonly resolve: (id: MessageId) => void;
  readonly reject: (error: Error) => void;
}

interface Route {
  readonly segment: Segment;
  producer: TopicProducer;
  opening: Promise<void>;
  /** `terminated`: the broker has sealed the segment, but the layout does not show that yet. */
  state: 'opening' | 'open' | 'failed' | 'terminated' | 'retired';
  error: Error | undefined;
  /** Whether the route is open and no older route with the same keys awaits receipts. */
  isReady: boolean;
  unconfirmed: number;
}

export class SegmentRouter {
  readonly #context: WireContext;
  readonly #topic: string;
  readonly #layout: LayoutHandle;
  readonly #parts: TopicProducerParts;
  readonly #stall: StallSlot;
  /** The routes of the active segments, by hash. */
  #active: readonly Route[] = [];
  /** The routes of sealed segments that await receipts. */
  readonly #retired = new Set<Route>();
  /** Messages whose route is not ready. Rejected messages are appended, so these are not in call order. */
  #waiting: RoutedMessage[] = [];
  #calls = 0;
  #unsettled = 0;
  #keyless: { readonly hash: number; readonly batchesSent: number } | undefined;
  #awaitsClassic = false;
  #timer: Timer | undefined;
  #onIdle: (() => void) | undefined;
  #closed = false;

  constructor(context: WireContext, topic: string, layout: LayoutHandle, parts: TopicProducerParts) {
    this.#context = context;
    this.#topic = topic;
    this.#layout = layout;
    this.#parts = parts;
    this.#stall = new StallSlot(context.reports, { kind: 'publish', topic });
    this.layoutChanged();
  }

  get producers(): readonly TopicProducer[] {
    return this.#active.map(({ producer }) => producer);
  }

  /** Resolves once every active segment has a producer. @throws TransportError */
  async opened(): Promise<void> {
    const isPermanent = (): boolean => this.#active.some(({ state }) => state === 'failed');
    const check = async (): Promise<void> => {
      await Promise.all(this.#active.map(({ opening }) => opening));
      const route =
        this.#active.find(({ state }) => state === 'failed') ?? this.#active.find(({ state }) => state !== 'open');
      if (route === undefined) return;
      this.#layout.renew();
      throw route.error ?? this.#noSuccessor();
    };
    await retryTransient(check, this.#context.options, isPermanent);
  }

  /** Holds all messages until the producers from before a migration have their receipts. `drained` must not reject. */
  async startAfter(drained: Promise<unknown>): Promise<void> {
    this.#awaitsClassic = true;
    await drained;
    this.#awaitsClassic = false;
    this.#dispatch();
  }

  layoutChanged(): void {
    if (this.#closed) return;
    const previous = new Map(this.#active.map((route) => [route.segment.identity, route]));
    const active = (this.#layout.segments() ?? []).filter(({ isSealed }) => !isSealed);
    this.#active = active
      .sort((a, b) => a.hashStart - b.hashStart)
      .map((segment) => previous.get(segment.identity) ?? this.#createRoute(segment));
    for (const route of previous.values()) {
      if (this.#active.includes(route)) continue;
      route.state = 'retired';
      route.producer.flush();
      this.#retired.add(route);
    }
    this.#dispatch();
  }

  publish(pending: PendingMessage): Promise<MessageId> {
    const message = defensiveCopy(pending.message);
    const sinceMs = pending.sinceMs ?? this.#context.options.clock.elapsedMs();
    const hash = message.key === undefined ? this.#keylessHash() : segmentHash(message.key);
    this.#unsettled += 1;
    return new Promise((resolve, reject) => {
      this.#route({ pending: { ...pending, message, sinceMs }, hash, callOrder: this.#calls++, resolve, reject });
    });
  }

  flush(): void {
    for (const { producer } of this.#active) producer.flush();
  }

  async close(): Promise<void> {
    const { clock, closed } = this.#context.options;
    this.flush();
    if (this.#unsettled > 0) {
      const idle = new AbortController();
      this.#onIdle = () => idle.abort();
      await sleep(clock, CLOSE_WAIT_MS, AbortSignal.any([idle.signal, ...(closed === undefined ? [] : [closed])]));
    }
    this.#closed = true;
    this.#timer?.cancel();
    this.#stall.clear();
    this.#failWaiting(() => true, alreadyClosed(`publisher of "${this.#topic}"`));
    await Promise.all([...this.#active, ...this.#retired].map(({ producer }) => producer.close()));
  }

  #createRoute(segment: Segment): Route {
    const producer = this.#createProducer(segment);
    const idle = { error: undefined, isReady: false, unconfirmed: 0, opening: Promise.resolve() };
    const route: Route = { segment, producer, state: 'opening', ...idle };
    route.opening = this.#open(route);
    return route;
  }

  #createProducer({ name, brokerName }: Segment): TopicProducer {
    const { options } = this.#parts;
    // Java's stream consumers receive a batch by its first key, so a batch of several keys would lose their order.
    const batching = options.batching && { ...options.batching, byKey: true };
    // A message keeps its capacity while it moves to another segment.
    const parts = { ...this.#parts, options: { ...options, batching }, done: () => undefined };
    return new TopicProducer(this.#context, name, parts, brokerName);
  }

  async #open(route: Route): Promise<void> {
    const error = await route.producer.open().then(() => undefined, toError);
    if (route.state !== 'opening' || this.#closed) return;
    if (error === undefined) route.state = 'open';
    else if (hasCode(error, 'TOPIC_TERMINATED')) route.state = 'terminated';
    else {
      route.state = 'failed';
      route.error = error;
      void route.producer.close();
      this.#failWaiting(({ hash }) => this.#routeOf(hash) === route, error);
    }
    this.#dispatch();
  }

  #routeOf(hash: number): Route | undefined {
    return this.#active.find(({ segment }) => hash <= segment.hashEnd);
  }

  /** Messages without a key stay on one segment until its batch is sent, or for good with `routing: 'single'`. */
  #keylessHash(): number {
    const current = this.#keyless;
    const route = current && this.#routeOf(current.hash);
    const stays = this.#parts.options.routing === 'single' || route?.producer.batchesSent === current?.batchesSent;
    if (current !== undefined && stays) return current.hash;
    const { length } = this.#active;
    const index =
      route === undefined ? Math.floor(this.#context.options.random() * length) : this.#active.indexOf(route) + 1;
    const next = this.#active[index % length];
    this.#keyless = { hash: next?.segment.hashStart ?? 0, batchesSent: next?.producer.batchesSent ?? 0 };
    return this.#keyless.hash;
  }

  #route(message: RoutedMessage): void {
    const route = this.#routeOf(message.hash);
    if (route?.isReady === true) return this.#send(route, message);
    this.#wait(message);
    if (route?.state !== 'failed') return;
    route.state = 'opening';
    route.producer = this.#createProducer(route.segment);
    route.opening = this.#open(route);
  }

  #send(route: Route, message: RoutedMessage): void {
    route.unconfirmed += 1;
    route.producer.publish(message.pending).then(
      (id) => {
        message.resolve(id);
        this.#answered(route);
        this.#settled(message);
      },
      (error: unknown) => {
        const failure = this.#rejected(route, message, toError(error));
        if (failure !== undefined) message.reject(failure);
        this.#answered(route);
        if (failure !== undefined) this.#settled(message);
      },
    );
  }

  /** Returns the error for the caller, or undefined if the message now waits for a new segment. */
  #rejected(route: Route, message: RoutedMessage, error: Error): Error | undefined {
    const isRetired = route.state === 'retired';
    if (!hasCode(error, 'TOPIC_TERMINATED') && !(isRetired && hasCode(error, 'TOPIC_NOT_FOUND'))) return error;
    route.isReady = false;
    if (!isRetired) route.state = 'terminated';
    if (this.#closed) return alreadyClosed(`publisher of "${this.#topic}"`);
    // If only the receipt was lost, a transaction would commit both copies.
    if (message.pending.transaction !== undefined) return receiptLostInTransaction(this.#topic, error);
    this.#wait(message);
    return undefined;
  }

  #answered(route: Route): void {
    route.unconfirmed -= 1;
    if (route.state === 'retired' && route.unconfirmed === 0) this.#dispatch();
  }

  #settled({ pending }: RoutedMessage): void {
    this.#unsettled -= 1;
    this.#parts.done({ count: 1, bytes: pending.bytes });
    if (this.#unsettled === 0) this.#onIdle?.();
  }

  /** Decides which routes are ready, and sends their waiting messages. */
  #dispatch(): void {
    if (this.#closed) return;
    for (const route of this.#retired) {
      if (route.unconfirmed > 0) continue;
      this.#retired.delete(route);
      void route.producer.close();
    }
    for (const route of this.#active) {
      const isBehind = [...this.#retired].some(({ segment }) => precedes(segment, route.segment));
      route.isReady = route.state === 'open' && !isBehind && !this.#awaitsClassic;
    }
    const waiting = this.#waiting.sort((a, b) => a.callOrder - b.callOrder);
    this.#waiting = [];
    for (const message of waiting) this.#route(message);
    if (this.#waiting.length === 0) this.#stall.clear();
  }

  #wait(message: RoutedMessage): void {
    this.#waiting.push(message);
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    const waitMs = Math.min(CHECK_INTERVAL_MS, this.#parts.options.sendTimeoutMs);
    this.#timer ??= this.#context.options.clock.setTimer(waitMs, () => this.#checkWaiting());
  }

  #checkWaiting(): void {
    this.#timer = undefined;
    if (this.#waiting.length === 0) return this.#stall.clear();
    const { sendTimeoutMs } = this.#parts.options;
    // In every other case, a producer reports the cause.
    const cause = this.#active.some(({ state }) => state === 'terminated') ? this.#noSuccessor() : undefined;
    if (cause !== undefined) {
      this.#stall.set(cause);
      this.#layout.renew();
    }
    this.#scheduleCheck();
    const overdueMs = this.#context.options.clock.elapsedMs() - sendTimeoutMs;
    const overdue = new Set(
      this.#waiting.flatMap(({ pending, hash }) => (pending.sinceMs <= overdueMs ? [this.#routeOf(hash)] : [])),
    );
    if (overdue.size > 0)
      this.#failWaiting(
        ({ hash }) => overdue.has(this.#routeOf(hash)),
        sendTimedOut(this.#topic, sendTimeoutMs, cause),
      );
  }

  #failWaiting(isAffected: (message: RoutedMessage) => boolean, error: Error): void {
    const failed = this.#waiting.filter(isAffected).sort((a, b) => a.callOrder - b.callOrder);
    this.#waiting = this.#waiting.filter((message) => !isAffected(message));
    for (const message of failed) message.reject(error);
    for (const message of failed) this.#settled(message);
  }

  #noSuccessor(): Error {
    return connectionLost(
      `a segment of ${this.#topic} is sealed, but its successors are not ready; check the broker that controls the topic`,
    );
  }
}

function hasCode(error: Error, code: TransportError['code']): boolean {
  return error instanceof TransportError && error.code === code;
}
