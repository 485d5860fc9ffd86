// Combines a handler's source and retry topic subscriptions. Retry letters are unwrapped, so the handler sees the
// original message. Calls are routed by topic.
import type { PrefetchControl } from '../../ports/prefetch-control.js';
import { sameEntry, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { readRetryLetter } from '../../core/outcome/retry-letter.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { InTransaction } from '../../ports/transaction.js';
import type { Subscription, SubscriptionState, Transport } from '../../ports/transport.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import { retryReceive } from './receive-retry.js';
import { subscribeWithSchema } from '../plan/schema-checks.js';

export interface OpeningOptions {
  readonly transport: Transport;
  readonly callTimeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface JoinedSubscriptionOptions {
  readonly source: Subscription;
  readonly retries: Subscription;
  /** Full names of the topics that `retries` is on. */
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
export async function openSubscription(plan: HandlerPlan, options: OpeningOptions): Promise<Subscription> {
  const { spec, retry } = plan;
  const { transport, ...watch } = options;
  const subscribe = (wanted: HandlerPlan['spec']): Promise<Subscription> =>
    transport.subscribe({ ...wanted, deliverUnreadable: true, transactionalAcks: plan.transactional !== undefined });
  const subscribeToSource = (): Promise<Subscription> =>
    subscribeWithSchema(plan, options, (schema) => subscribe(schema === undefined ? spec : { ...spec, schema }));
  if (retry === undefined) return subscribeToSource();
  const retries = await subscribe(retry.spec);
  try {
    const source = await subscribeToSource();
    return new JoinedSubscription({ source, retries, retryTopics: retry.spec.topics, handler: plan.name, ...watch });
  } catch (error) {
    await retries.close();
    throw error;
  }
}

/** One of the two subscriptions, with at most one `receive` in flight and one buffered message. */
interface SubscriptionPart {
  readonly subscription: Subscription;
  readonly read: (message: ReceivedMessage) => ArrivedMessage;
  receiving: boolean;
  arrived: ReceivedMessage | undefined;
  ended: boolean;
}

export class JoinedSubscription implements Subscription {
  readonly #options: JoinedSubscriptionOptions;
  readonly #source: SubscriptionPart;
  readonly #retries: SubscriptionPart;
  readonly #retryTopics: ReadonlySet<string>;
  /** Alternates, so that a busy subscription cannot starve the other. */
  #retriesFirst = true;
  /** Wakes `receive`. Promise.race would leak a reaction per message on the idle subscription. */
  #changed: () => void = () => undefined;

  constructor(options: JoinedSubscriptionOptions) {
    const { source, retries, retryTopics } = options;
    const part = { receiving: false, arrived: undefined, ended: false };
    this.#options = options;
    this.#source = { ...part, subscription: source, read: (message) => message };
    this.#retries = {
      ...part,
      subscription: retries,
      read: (message) => ({ ...message, ...readRetryLetter(message) }),
    };
    this.#retryTopics = new Set(retryTopics);
  }

  get parts(): readonly Subscription[] {
    return [this.#source.subscription, this.#retries.subscription];
  }

  /** Combines the controls of both subscriptions. A buffered message counts as queued. */
  get prefetchControl(): PrefetchControl | undefined {
    const parts = [this.#source, this.#retries];
    const controls = parts.flatMap(({ subscription }) => subscription.prefetchControl ?? []);
    const [first] = controls;
    if (first === undefined || controls.length < parts.length) return undefined;
    const controlOf = (topic: string) => this.#partOf({ topic }).subscription.prefetchControl;
    const dropBuffered = (matches: (id: MessageId) => boolean): void => {
      for (const part of parts) if (part.arrived !== undefined && matches(part.arrived.id)) part.arrived = undefined;
    };
    return {
      returnsTransparently: first.returnsTransparently,
      attach: (worker) => controls.forEach((control) => control.attach(worker)),
      queued: () => [
        ...parts.flatMap(({ arrived }) => arrived ?? []),
        ...controls.flatMap((control) => control.queued()),
      ],
      overRequestedTopics: () => controls.flatMap((control) => control.overRequestedTopics?.() ?? []),
      returnEntries: (ids) => {
        dropBuffered((buffered) => ids.some((id) => id.topic === buffered.topic && sameEntry(id, buffered)));
        for (const control of controls) control.returnEntries(ids.filter(({ topic }) => controlOf(topic) === control));
      },
      ...(first.replaceConsumer !== undefined && {
        replaceConsumer: async (topic, isAllowed) =>
          (await controlOf(topic)?.replaceConsumer?.(topic, isAllowed)) === true,
      }),
      closeConsumer: (topic) => {
        dropBuffered((buffered) => buffered.topic === topic);
        controlOf(topic)?.closeConsumer(topic);
      },
    };
  }

  /** Keeps receiving from one subscription while the other fails. Ends when either ends. */
  async receive(signal: AbortSignal): Promise<ArrivedMessage | undefined> {
    for (;;) {
      const message = this.#take();
      if (message !== undefined) return message;
      if (this.#source.ended || this.#retries.ended || signal.aborted) return undefined;
      this.#receiveFrom(this.#source, signal);
      this.#receiveFrom(this.#retries, signal);
      await new Promise<void>((resolve) => (this.#changed = resolve));
    }
  }

  async acknowledge(ids: readonly MessageId[], where?: InTransaction): Promise<void> {
    await this.#forEachPart(ids, (subscription, partIds) => subscription.acknowledge(partIds, where));
  }

  acknowledgeCumulative(id: MessageId, where?: InTransaction): Promise<void> {
    return this.#partOf(id).subscription.acknowledgeCumulative(id, where);
  }

  async redeliver(ids: readonly MessageId[]): Promise<void> {
    await this.#forEachPart(ids, (subscription, partIds) => subscription.redeliver(partIds));
  }

  pause(): void {
    for (const { subscription } of this.#partsInOrder()) subscription.pause();
  }

  resume(): void {
    for (const { subscription } of this.#partsInOrder()) subscription.resume();
  }

  /** Includes the retry topic, whose messages are still unprocessed. */
  backlog(): number | undefined {
    const [source, retries] = [this.#source, this.#retries].map(({ subscription }) => subscription.backlog?.());
    return source === undefined || retries === undefined ? undefined : source + retries;
  }

  /** The retry topic is never terminated. Its backlog must be empty, if the transport reports it. */
  hasReachedEnd(): boolean {
    return this.#source.subscription.hasReachedEnd?.() === true && (this.#retries.subscription.backlog?.() ?? 0) === 0;
  }

  /** Seeks only the source topics. */
  seek(to: Parameters<Subscription['seek']>[0]): Promise<void> {
    return this.#source.subscription.seek(to);
  }

  onState(report: (state: SubscriptionState) => void): void {
    for (const part of this.#partsInOrder()) {
      part.subscription.onState((state) => {
        // Drop the stale copy. The broker redelivers it after the reconnect.
        if (state.state === 'lost' && part.arrived?.id.topic === state.topic) part.arrived = undefined;
        report(state);
      });
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#partsInOrder().map(({ subscription }) => subscription.close()));
  }

  #partsInOrder(): readonly SubscriptionPart[] {
    return this.#retriesFirst ? [this.#retries, this.#source] : [this.#source, this.#retries];
  }

  #take(): ArrivedMessage | undefined {
    for (const part of this.#partsInOrder()) {
      const message = part.arrived;
      if (message === undefined) continue;
      part.arrived = undefined;
      this.#retriesFirst = part !== this.#retries;
      return part.read(message);
    }
    return undefined;
  }

  #receiveFrom(part: SubscriptionPart, signal: AbortSignal): void {
    if (part.receiving) return;
    const { subscription } = part;
    const { handler, clock, logger } = this.#options;
    part.receiving = true;
    void subscription
      .receive(signal)
      .catch((error: unknown) => retryReceive(error, { subscription, signal, handler, clock, logger }))
      .then((message) => {
        part.receiving = false;
        if (message !== undefined) part.arrived = message;
        else if (!signal.aborted) this.#ended(part);
        this.#changed();
      });
  }

  #ended(part: SubscriptionPart): void {
    part.ended = true;
    if (part !== this.#retries) return;
    const { handler, retryTopics, logger } = this.#options;
    logger.error('the transport closed the retry topic subscription unexpectedly; restart the worker', {
      handler,
      topics: retryTopics,
    });
  }

  #partOf(id: Pick<MessageId, 'topic'>): SubscriptionPart {
    return this.#retryTopics.has(withoutPartition(id.topic)) ? this.#retries : this.#source;
  }

  async #forEachPart(
    ids: readonly MessageId[],
    call: (subscription: Subscription, ids: readonly MessageId[]) => Promise<void>,
  ): Promise<void> {
    const calls = [this.#source, this.#retries].map(async (part) => {
      const partIds = ids.filter((id) => this.#partOf(id) === part);
      if (partIds.length > 0) await call(part.subscription, partIds);
    });
    await Promise.all(calls);
  }
}
