// Combines a handler's source and retry topic subscriptions. Retry letters are unwrapped, so the handler sees the
// original message. Calls are routed by topic.
import type { MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { readRetryLetter } from '../../core/outcome/retry-letter.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { InTransaction } from '../../ports/transaction.js';
import type { Subscription, SubscriptionState, Transport } from '../../ports/transport.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import { receiveAgain } from './receive-retry.js';
import { subscribeWithSchema } from '../plan/schema-checks.js';

export interface OpeningOptions {
  readonly transport: Transport;
  readonly callTimeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface JoinedSubscriptionOptions {
  readonly own: Subscription;
  readonly letters: Subscription;
  /** Full names of the topics that `letters` is on. */
  readonly letterTopics: readonly string[];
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
  const letters = await subscribe(retry.spec);
  try {
    const own = await subscribeToSource();
    return new JoinedSubscription({ own, letters, letterTopics: retry.spec.topics, handler: plan.name, ...watch });
  } catch (error) {
    await letters.close();
    throw error;
  }
}

/** One of the two subscriptions, with at most one `receive` in flight and one buffered message. */
interface Side {
  readonly subscription: Subscription;
  readonly read: (message: ReceivedMessage) => ArrivedMessage;
  receiving: boolean;
  arrived: ReceivedMessage | undefined;
  ended: boolean;
}

export class JoinedSubscription implements Subscription {
  readonly #options: JoinedSubscriptionOptions;
  readonly #own: Side;
  readonly #letters: Side;
  readonly #letterTopics: ReadonlySet<string>;
  /** Alternates, so that a busy subscription cannot starve the other. */
  #lettersFirst = true;
  /** Wakes `receive`. Promise.race would leak a reaction per message on the idle subscription. */
  #changed: () => void = () => undefined;

  constructor(options: JoinedSubscriptionOptions) {
    const { own, letters, letterTopics } = options;
    const side = { receiving: false, arrived: undefined, ended: false };
    this.#options = options;
    this.#own = { ...side, subscription: own, read: (message) => message };
    this.#letters = {
      ...side,
      subscription: letters,
      read: (message) => ({ ...message, ...readRetryLetter(message) }),
    };
    this.#letterTopics = new Set(letterTopics);
  }

  get parts(): readonly Subscription[] {
    return [this.#own.subscription, this.#letters.subscription];
  }

  /** Keeps receiving from one subscription while the other fails. Ends when either ends. */
  async receive(signal: AbortSignal): Promise<ArrivedMessage | undefined> {
    for (;;) {
      const message = this.#take();
      if (message !== undefined) return message;
      if (this.#own.ended || this.#letters.ended || signal.aborted) return undefined;
      this.#receiveFrom(this.#own, signal);
      this.#receiveFrom(this.#letters, signal);
      await new Promise<void>((resolve) => (this.#changed = resolve));
    }
  }

  async acknowledge(ids: readonly MessageId[], where?: InTransaction): Promise<void> {
    await this.#bySide(ids, (subscription, own) => subscription.acknowledge(own, where));
  }

  acknowledgeCumulative(id: MessageId): Promise<void> {
    return this.#sideOf(id).subscription.acknowledgeCumulative(id);
  }

  async redeliver(ids: readonly MessageId[]): Promise<void> {
    await this.#bySide(ids, (subscription, own) => subscription.redeliver(own));
  }

  pause(): void {
    for (const { subscription } of this.#sides()) subscription.pause();
  }

  resume(): void {
    for (const { subscription } of this.#sides()) subscription.resume();
  }

  /** Includes the retry topic, whose messages are still unprocessed. */
  backlog(): number | undefined {
    const [own, letters] = [this.#own, this.#letters].map(({ subscription }) => subscription.backlog?.());
    return own === undefined || letters === undefined ? undefined : own + letters;
  }

  /** The retry topic is never terminated. Its backlog must be empty, if the transport reports it. */
  hasReachedEnd(): boolean {
    return this.#own.subscription.hasReachedEnd?.() === true && (this.#letters.subscription.backlog?.() ?? 0) === 0;
  }

  /** Seeks only the source topics. */
  seek(to: Parameters<Subscription['seek']>[0]): Promise<void> {
    return this.#own.subscription.seek(to);
  }

  onState(report: (state: SubscriptionState) => void): void {
    for (const side of this.#sides()) {
      side.subscription.onState((state) => {
        // Drop the stale copy. The broker redelivers it after the reconnect.
        if (state.state === 'lost' && side.arrived?.id.topic === state.topic) side.arrived = undefined;
        report(state);
      });
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#sides().map(({ subscription }) => subscription.close()));
  }

  #sides(): readonly Side[] {
    return this.#lettersFirst ? [this.#letters, this.#own] : [this.#own, this.#letters];
  }

  #take(): ArrivedMessage | undefined {
    for (const side of this.#sides()) {
      const message = side.arrived;
      if (message === undefined) continue;
      side.arrived = undefined;
      this.#lettersFirst = side !== this.#letters;
      return side.read(message);
    }
    return undefined;
  }

  #receiveFrom(side: Side, signal: AbortSignal): void {
    if (side.receiving) return;
    const { subscription } = side;
    const { handler, clock, logger } = this.#options;
    side.receiving = true;
    void subscription
      .receive(signal)
      .catch((error: unknown) => receiveAgain(error, { subscription, signal, handler, clock, logger }))
      .then((message) => {
        side.receiving = false;
        if (message !== undefined) side.arrived = message;
        else if (!signal.aborted) this.#ended(side);
        this.#changed();
      });
  }

  #ended(side: Side): void {
    side.ended = true;
    if (side !== this.#letters) return;
    const { handler, letterTopics, logger } = this.#options;
    logger.error('the transport closed the retry topic subscription unexpectedly; restart the worker', {
      handler,
      topics: letterTopics,
    });
  }

  #sideOf(id: MessageId): Side {
    return this.#letterTopics.has(withoutPartition(id.topic)) ? this.#letters : this.#own;
  }

  async #bySide(
    ids: readonly MessageId[],
    call: (subscription: Subscription, ids: readonly MessageId[]) => Promise<void>,
  ): Promise<void> {
    const calls = [this.#own, this.#letters].map(async (side) => {
      const own = ids.filter((id) => this.#sideOf(id) === side);
      if (own.length > 0) await call(side.subscription, own);
    });
    await Promise.all(calls);
  }
}
