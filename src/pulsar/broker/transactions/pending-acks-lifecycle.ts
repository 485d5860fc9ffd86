// Connects a subscription to its pending acknowledgements. Converts positions and ids, and recovers after each unload.
import type { Clock } from '../../../ports/clock.js';
import type { TopicLog } from '../log/topic-log.js';
import type { PendingAckStoreProvider } from './pending-ack-store.js';
import { PendingAcks, type PendingAckSubscription } from './pending-acks.js';

export interface PendingAcksTopicView {
  readonly name: string;
  readonly log: TopicLog;
  readonly clock: Clock;
}

export interface SubscriptionHooks extends Pick<
  PendingAckSubscription,
  'subscription' | 'cursor' | 'removeFromConsumer' | 'acknowledge' | 'acknowledgeUpTo' | 'redeliver'
> {
  /** Called when the pending acks are recovered and dispatch may start. */
  onAcksRecovered(): void;
  /** Called when recovery fails. Consumers must reconnect, which retries the recovery. */
  onAckRecoveryFailed(): void;
}

export class PendingAcksLifecycle {
  /** Replaced by `reopen`. */
  currentAcks: PendingAcks;
  readonly #subscription: PendingAckSubscription;
  readonly #hooks: SubscriptionHooks;
  readonly #provider: PendingAckStoreProvider;
  readonly #clock: Clock;
  /** Ensures that a subscription has only one open store at a time. */
  #closing: Promise<void> = Promise.resolve();

  constructor(topic: PendingAcksTopicView, hooks: SubscriptionHooks, provider: PendingAckStoreProvider) {
    const { log } = topic;
    this.#subscription = {
      ...hooks,
      topic: topic.name,
      batchSizeAt: (position) => log.entryAt(position)?.batchSize ?? 0,
      idOf: (position) => log.entryIdAt(position) ?? { ledgerId: -1, entryId: -1 },
      positionOf: (ledgerId, entryId) => log.positionOf(ledgerId, entryId),
    };
    this.#hooks = hooks;
    this.#provider = provider;
    this.#clock = topic.clock;
    this.currentAcks = this.#open();
  }

  /** Called when a consumer connects. Retries a failed recovery. */
  onConsumerConnecting(): void {
    if (this.currentAcks.state === 'error') this.reopen();
    else this.currentAcks.reconcileIfDue();
  }

  /** Discards the in-memory state and recovers from the store. */
  reopen(): void {
    this.#close();
    this.currentAcks = this.#open();
  }

  /** Called when the subscription is deleted. */
  onSubscriptionDeleted(): void {
    const acks = this.currentAcks;
    // Leftover records are aborted by a later subscription with this name, or deleted with the log.
    this.#closing = this.#closing.then(() => acks.removeRecordsAndClose()).catch(() => acks.close());
    const { topic, subscription } = this.#subscription;
    this.#provider.onSubscriptionDeleted?.({ topic, subscription }, this.#closing);
  }

  /** Waits for writes in progress. Pending acks stay pending. */
  async close(): Promise<void> {
    this.#close();
    await this.#closing;
  }

  #close(): void {
    const acks = this.currentAcks;
    this.#closing = this.#closing.then(() => acks.close()).catch(() => undefined);
  }

  #open(): PendingAcks {
    const before = this.#closing;
    const open: PendingAckStoreProvider['open'] = async (owner) => {
      await before;
      return this.#provider.open(owner);
    };
    const acks = new PendingAcks(
      this.#subscription,
      { open, isCommitRequested: (transaction) => this.#provider.isCommitRequested?.(transaction) === true },
      this.#clock,
    );
    void acks.open().then(
      () => this.#hooks.onAcksRecovered(),
      () => {
        if (acks === this.currentAcks && acks.state === 'error') this.#hooks.onAckRecoveryFailed();
      },
    );
    return acks;
  }
}
