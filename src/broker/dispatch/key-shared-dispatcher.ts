// Key_Shared dispatch. Each key hash belongs to one consumer at a time. A reassigned hash is blocked until its previous
// owner has no pending entries for it (PIP-379, K-08 to K-14). A failed entry also blocks later entries of its hash
// until it is acknowledged (PIP-493, K-20 to K-32).
import type { BrokerConsumer } from './broker-consumer.js';
import type { DispatchContext, DispatcherStats } from './dispatcher.js';
import { HashRing } from './hash-ring.js';
import { KeySharedReplayQueue } from './key-replay.js';
import type { KeySharedSettings } from './key-shared-settings.js';
import type { KeySelector } from './slots.js';
import { MultiDispatcher } from './multi-dispatcher.js';
import { RetryingHashes } from './retrying-hashes.js';
import { SplitRanges } from './split-ranges.js';
import { StickyRanges } from './sticky-ranges.js';

/** The consumer that holds a hash's unacknowledged entries, and their count. */
interface HashOwnership {
  readonly holder: BrokerConsumer;
  unackedEntries: number;
}

export class KeySharedDispatcher extends MultiDispatcher {
  readonly type = 'key-shared';
  readonly #selector: KeySelector<BrokerConsumer>;
  /** If false, a key that moves is not drained first (K-15). */
  readonly #preservesOrder: boolean;
  /**
   * The single holder of each slot (K-08). A slot is draining while its holder differs from the selector's choice
   * (K-09), so ownership changes need no update here. Empty if out-of-order delivery is allowed.
   */
  readonly #ownerships = new Map<number, HashOwnership>();
  /** The number of draining slots. */
  #drainingHashCount = 0;
  /** Empty if out-of-order delivery is allowed or `keySharedNegativeAckOrdering` is off. */
  readonly #retryingHashes = new RetryingHashes();
  readonly #replayQueue = new KeySharedReplayQueue<BrokerConsumer>((slot) =>
    this.#retryingHashes.earliestFailedPosition(slot),
  );

  /** @param settings Those of the first consumer. */
  constructor(context: DispatchContext, settings: KeySharedSettings | undefined) {
    super(context);
    if (settings?.stickyRanges === undefined)
      this.#selector = context.options.keySharedConsistentHashing ? new HashRing() : new SplitRanges();
    else this.#selector = new StickyRanges((owner) => owner.keyShared?.stickyRanges ?? []);
    this.#preservesOrder = settings?.allowOutOfOrder !== true;
  }

  dispatch(): void {
    for (const consumer of this.consumers) this.#sendReplay(consumer);
    this.#sendNew();
  }

  override stats(): DispatcherStats {
    const { blockedHashCount, positionCount } = this.#retryingHashes;
    return {
      ...super.stats(),
      drainingHashes: this.#drainingHashCount,
      retryingHashes: blockedHashCount,
      retryingPositions: positionCount,
    };
  }

  override negativeAcknowledgeOrdered(
    consumer: BrokerConsumer,
    nacked: Iterable<number>,
    returned: Iterable<number>,
  ): void {
    if (this.#preservesOrder && this.context.options.keySharedNegativeAckOrdering)
      for (const position of nacked) if (consumer.pending.has(position)) this.#markRetrying(position);
    super.negativeAcknowledgeOrdered(consumer, nacked, returned);
  }

  override acknowledged(consumer: BrokerConsumer | undefined, position: number): void {
    super.acknowledged(consumer, position);
    const slot = this.#retryingHashes.release(position);
    if (slot !== undefined) this.#onBlockedSlotChanged(slot);
  }

  override acknowledgedUpTo(from: number, to: number): void {
    super.acknowledgedUpTo(from, to);
    for (const slot of this.#retryingHashes.releaseRange(from, to)) this.#onBlockedSlotChanged(slot);
  }

  protected get replaySize(): number {
    return this.#replayQueue.size;
  }

  /** @throws TransportError NOT_ALLOWED, without changing state, if the selector rejects the consumer. */
  protected consumerAdded(consumer: BrokerConsumer): void {
    this.#selector.add(consumer);
    this.#onOwnersChanged();
  }

  protected consumerRemoved(consumer: BrokerConsumer): void {
    this.#selector.remove(consumer);
    for (const [slot, { holder }] of this.#ownerships) if (holder === consumer) this.#ownerships.delete(slot);
    this.#replayQueue.forgetConsumer(consumer);
    this.#onOwnersChanged();
  }

  protected replay(position: number): void {
    const slot = this.#slotAt(position);
    this.#replayQueue.add(position, slot, this.#eligibleConsumer(slot));
  }

  protected forgetReplay(position: number): void {
    this.#replayQueue.delete(position);
  }

  protected forgetReplayRange(from: number, to: number): void {
    this.#replayQueue.deleteRange(from, to);
  }

  protected clearReplay(): void {
    this.#replayQueue.clear();
    this.#ownerships.clear();
    this.#drainingHashCount = 0;
    this.#retryingHashes.clear();
  }

  protected onEntryReleased(consumer: BrokerConsumer, position: number): void {
    const slot = this.#slotAt(position);
    const held = this.#ownerships.get(slot);
    if (held?.holder !== consumer) return;
    held.unackedEntries -= 1;
    if (held.unackedEntries > 0) return;
    this.#ownerships.delete(slot);
    const owner = this.#selector.select(slot);
    if (owner === consumer) return;
    this.#drainingHashCount -= 1;
    this.#replayQueue.assign(slot, owner);
    this.context.schedule();
  }

  #markRetrying(position: number): void {
    const slot = this.#slotAt(position);
    this.#retryingHashes.add(position, slot);
    this.#replayQueue.onLastAllowedChanged(slot);
  }

  /** Transactional acks also reach this method, but only on commit (K-28). */
  #onBlockedSlotChanged(slot: number): void {
    this.#replayQueue.onLastAllowedChanged(slot);
    this.context.schedule();
  }

  /**
   * At the retry limit, send only entries that retrying hashes allow (K-31). This includes entries before the earliest
   * failure, to preserve order.
   */
  get #isAtRetryLimit(): boolean {
    return this.#retryingHashes.positionCount >= this.context.options.keySharedMaxRetryingPositions;
  }

  /** Linear in the number of held or waiting slots, regardless of the number of entries. */
  #onOwnersChanged(): void {
    this.#drainingHashCount = 0;
    for (const [slot, { holder }] of this.#ownerships)
      if (this.#selector.select(slot) !== holder) this.#drainingHashCount += 1;
    this.#replayQueue.reassign((slot) => this.#eligibleConsumer(slot));
  }

  #sendReplay(consumer: BrokerConsumer): void {
    while (consumer.canReceive()) {
      const position = this.#replayQueue.next(consumer, this.#isAtRetryLimit);
      if (position === undefined) return;
      this.#sendInSlot(this.#slotAt(position), consumer, position);
    }
  }

  #sendNew(): void {
    if (this.#isAtRetryLimit) return;
    const { keySharedLookAheadPerConsumer: each, keySharedLookAheadPerSubscription: all } = this.context.options;
    const lookAhead = Math.min(each * this.consumers.length, all);
    let anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
    while (anyCanReceive && this.#replayQueue.size < lookAhead) {
      const position = this.nextUnread();
      if (position === undefined) return;
      const slot = this.#slotAt(position);
      const recipient = this.#eligibleConsumer(slot);
      if (recipient?.canReceive() !== true || this.#retryingHashes.withholds(slot, position)) {
        this.#replayQueue.add(position, slot, recipient);
      } else {
        this.#sendInSlot(slot, recipient, position);
        if (!recipient.canReceive()) anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
      }
    }
  }

  #sendInSlot(slot: number, consumer: BrokerConsumer, position: number): void {
    if (!this.send(consumer, position) || !this.#preservesOrder) return;
    const held = this.#ownerships.get(slot);
    if (held === undefined) this.#ownerships.set(slot, { holder: consumer, unackedEntries: 1 });
    else held.unackedEntries += 1;
  }

  /** Returns the consumer for this slot, or undefined if the slot is draining (K-10) or has no owner. */
  #eligibleConsumer(slot: number): BrokerConsumer | undefined {
    const owner = this.#selector.select(slot);
    const holder = this.#ownerships.get(slot)?.holder;
    return holder === undefined || holder === owner ? owner : undefined;
  }

  #slotAt(position: number): number {
    return this.#selector.slotOf(this.context.log.entryAt(position)?.keyHash ?? 0);
  }
}
