// Connects a subscription to its pending acknowledgements. Converts positions and ids, and recovers after each unload.
import type { Clock } from '../../ports/clock.js';
import type { AckSet } from '../../core/client/ack-set.js';
import type { Stored } from '../log/broker-store.js';
import type { Cursor } from '../log/cursor.js';
import type { TopicLog } from '../log/topic-log.js';
import type { MessagePosition } from '../log/entry.js';
import type { EntryId } from './pending-ack-errors.js';
import type { PendingAckStoreProvider } from './pending-ack-store.js';
import { PendingAcks, type PendingAckSubscription } from './pending-acks.js';

export interface AckedTopic {
  readonly name: string;
  readonly log: TopicLog;
  readonly clock: Clock;
}

export interface SubscriptionSteps extends Pick<
  PendingAckSubscription,
  'left' | 'acknowledge' | 'acknowledgeUpTo' | 'redeliver'
> {
  readonly name: string;
  readonly cursor: Cursor;
  /** Called when the pending acks are recovered and dispatch may start. */
  ready(): void;
  /** Called when recovery fails. Consumers must reconnect, which retries the recovery. */
  failed(): void;
}

export class SubscriptionAcks {
  readonly #subscription: PendingAckSubscription;
  readonly #steps: SubscriptionSteps;
  readonly #provider: PendingAckStoreProvider;
  readonly #clock: Clock;
  #acks: PendingAcks;
  /** Ensures that a subscription has only one open store at a time. */
  #closing: Promise<void> = Promise.resolve();

  constructor(topic: AckedTopic, steps: SubscriptionSteps, provider: PendingAckStoreProvider) {
    this.#subscription = pendingAckSubscription(topic, steps);
    this.#steps = steps;
    this.#provider = provider;
    this.#clock = topic.clock;
    this.#acks = this.#opened();
  }

  /** Whether the pending acks are recovered. Nothing may be dispatched before then. */
  get isReady(): boolean {
    return this.#acks.state === 'ready';
  }

  /** Called when a consumer connects. Retries a failed recovery. */
  connecting(): void {
    if (this.#acks.state === 'error') this.reopen();
    else this.#acks.used();
  }

  /** Discards the in-memory state and recovers from the store. */
  reopen(): void {
    this.#close();
    this.#acks = this.#opened();
  }

  /** Called when the subscription is deleted. */
  remove(): void {
    const acks = this.#acks;
    // Leftover records are aborted by a later subscription with this name, or deleted with the log.
    this.#closing = this.#closing.then(() => acks.remove()).catch(() => acks.close());
    const { topic, subscription } = this.#subscription;
    this.#provider.onSubscriptionDeleted?.({ topic, subscription }, this.#closing);
  }

  used(): void {
    this.#acks.used();
  }

  /** Waits for writes in progress. Pending acks stay pending. */
  async close(): Promise<void> {
    this.#close();
    await this.#closing;
  }

  withholds(position: number): boolean {
    return this.#acks.withholds(position);
  }

  unackedOf(position: number): AckSet | undefined {
    return this.#acks.unackedOf(position);
  }

  acknowledged(position: number, batchIndex: number): void {
    this.#acks.acknowledged(position, batchIndex);
  }

  acknowledgedRange(from: number, to: number): void {
    this.#acks.acknowledgedRange(from, to);
  }

  acknowledge(transaction: string, places: readonly MessagePosition[]): Promise<void> {
    return this.#acks.acknowledge(transaction, places);
  }

  acknowledgeUpTo(transaction: string, place: MessagePosition): Promise<void> {
    return this.#acks.acknowledgeUpTo(transaction, [place]);
  }

  #close(): void {
    const acks = this.#acks;
    this.#closing = this.#closing.then(() => acks.close()).catch(() => undefined);
  }

  #opened(): PendingAcks {
    const before = this.#closing;
    const open: PendingAckStoreProvider['open'] = async (owner) => {
      await before;
      return this.#provider.open(owner);
    };
    const acks = new PendingAcks(this.#subscription, { open }, this.#clock);
    void acks.open().then(
      () => this.#steps.ready(),
      () => {
        if (acks === this.#acks && acks.state === 'error') this.#steps.failed();
      },
    );
    return acks;
  }
}

function pendingAckSubscription({ name: topic, log }: AckedTopic, steps: SubscriptionSteps): PendingAckSubscription {
  return {
    topic,
    subscription: steps.name,
    cursor: steps.cursor,
    batchSizeAt: (position) => log.entryAt(position)?.batchSize ?? 0,
    idOf: (position) => idOf(log, position),
    positionOf: (ledgerId, entryId) => log.positionOf(ledgerId, entryId),
    left: (part) => steps.left(part),
    acknowledge: (place): Stored => steps.acknowledge(place),
    acknowledgeUpTo: (place): Stored => steps.acknowledgeUpTo(place),
    redeliver: (positions) => steps.redeliver(positions),
  };
}

/** Returns -1:-1 for a trimmed entry. */
function idOf(log: TopicLog, position: number): EntryId {
  const ledger = log.ledgerOf(position);
  return ledger === undefined
    ? { ledgerId: -1, entryId: -1 }
    : { ledgerId: ledger.id, entryId: position - ledger.first };
}
