// Key_Shared dispatch. Each key hash belongs to one consumer at a time. A reassigned hash is blocked until its previous
// owner has no pending entries for it (PIP-379, K-08 to K-14). A failed entry also blocks later entries of its hash
// until it is acknowledged (PIP-493, K-20 to K-32).
import type { BrokerConsumer } from './broker-consumer.js';
import type { DispatchContext, DispatcherStats } from './dispatcher.js';
import { HashRing } from './hash-ring.js';
import { KeySharedReplayQueue } from './key-shared-replay-queue.js';
import type { KeySharedSettings } from './key-shared-settings.js';
import type { KeySelector } from './key-selector.js';
import { MultiConsumerDispatcher } from './multi-consumer-dispatcher.js';
import { RetryingHashes } from './retrying-hashes.js';
import { AutoSplitKeySelector } from './auto-split-key-selector.js';
import { StickyRanges } from './sticky-ranges.js';

/** The consumer that holds a hash's unacknowledged entries, and their count. */
interface HashOwnership {
  readonly holder: BrokerConsumer;
  unackedEntryCount: number;
}

export class KeySharedDispatcher extends MultiConsumerDispatcher {
  readonly type = 'key-shared';
  readonly #selector: KeySelector<BrokerConsumer>;
  /** If false, a key that moves is not drained first (K-15). */
  readonly #preservesOrder: boolean;
  /**
   * The single holder of each slot (K-08). A slot is draining while its holder differs from the selector's choice
   * (K-09), so ownership changes need no update here. Empty if out-of-order delivery is allowed.
   */
  readonly #ownershipBySlot = new Map<number, HashOwnership>();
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
    if (settings?.stickyRanges === undefined) {
      this.#selector = context.options.keySharedConsistentHashing ? new HashRing() : new AutoSplitKeySelector();
    } else this.#selector = new StickyRanges((owner) => owner.keyShared?.stickyRanges ?? []);
    this.#preservesOrder = settings?.allowOutOfOrder !== true;
  }

  dispatch(): void {
    for (const consumer of this.consumers) this.#sendReplayEntries(consumer);
    this.#sendUnreadEntries();
  }

  override stats(): DispatcherStats {
    const { blockedHashCount, failedPositionCount } = this.#retryingHashes;
    return {
      ...super.stats(),
      drainingHashes: this.#drainingHashCount,
      retryingHashes: blockedHashCount,
      retryingPositions: failedPositionCount,
    };
  }

  override negativeAcknowledgeOrdered(
    consumer: BrokerConsumer,
    nacked: Iterable<number>,
    returned: Iterable<number>,
  ): void {
    if (this.#preservesOrder && this.context.options.keySharedNegativeAckOrdering) {
      for (const position of nacked) if (consumer.pending.has(position)) this.#markRetrying(position);
    }
    super.negativeAcknowledgeOrdered(consumer, nacked, returned);
  }

  override acknowledged(consumer: BrokerConsumer | undefined, position: number): void {
    super.acknowledged(consumer, position);
    const slot = this.#retryingHashes.removeAckedPosition(position);
    if (slot !== undefined) this.#onBlockedSlotChanged(slot);
  }

  override acknowledgedUpTo(from: number, to: number): void {
    super.acknowledgedUpTo(from, to);
    for (const slot of this.#retryingHashes.removeAckedRange(from, to)) this.#onBlockedSlotChanged(slot);
  }

  protected get replayQueueSize(): number {
    return this.#replayQueue.size;
  }

  /** @throws TransportError NOT_ALLOWED, without changing state, if the selector rejects the consumer. */
  protected onConsumerAdded(consumer: BrokerConsumer): void {
    this.#selector.add(consumer);
    this.#onOwnersChanged();
  }

  protected onConsumerRemoved(consumer: BrokerConsumer): void {
    this.#selector.remove(consumer);
    for (const [slot, { holder }] of this.#ownershipBySlot) if (holder === consumer) this.#ownershipBySlot.delete(slot);
    this.#replayQueue.forgetConsumer(consumer);
    this.#onOwnersChanged();
  }

  protected addToReplayQueue(position: number): void {
    const slot = this.#hashSlotOfEntry(position);
    this.#replayQueue.add(position, slot, this.#eligibleConsumer(slot));
  }

  protected removeFromReplayQueue(position: number): void {
    this.#replayQueue.delete(position);
  }

  protected removeRangeFromReplayQueue(from: number, to: number): void {
    this.#replayQueue.deleteRange(from, to);
  }

  protected clearReplayQueue(): void {
    this.#replayQueue.clear();
    this.#ownershipBySlot.clear();
    this.#drainingHashCount = 0;
    this.#retryingHashes.clear();
  }

  protected onEntryAssigned(consumer: BrokerConsumer, position: number): void {
    if (!this.#preservesOrder) return;
    const slot = this.#hashSlotOfEntry(position);
    const held = this.#ownershipBySlot.get(slot);
    if (held === undefined) this.#ownershipBySlot.set(slot, { holder: consumer, unackedEntryCount: 1 });
    else held.unackedEntryCount += 1;
  }

  protected onEntryReleased(consumer: BrokerConsumer, position: number): void {
    const slot = this.#hashSlotOfEntry(position);
    const held = this.#ownershipBySlot.get(slot);
    if (held?.holder !== consumer) return;
    held.unackedEntryCount -= 1;
    if (held.unackedEntryCount > 0) return;
    this.#ownershipBySlot.delete(slot);
    const owner = this.#selector.select(slot);
    if (owner === consumer) return;
    this.#drainingHashCount -= 1;
    this.#replayQueue.assignSlot(slot, owner);
    this.context.scheduleDispatch();
  }

  #markRetrying(position: number): void {
    const slot = this.#hashSlotOfEntry(position);
    this.#retryingHashes.add(position, slot);
    this.#replayQueue.onLastAllowedPositionChanged(slot);
  }

  /** Transactional acks also reach this method, but only on commit (K-28). */
  #onBlockedSlotChanged(slot: number): void {
    this.#replayQueue.onLastAllowedPositionChanged(slot);
    this.context.scheduleDispatch();
  }

  /**
   * At the retry limit, send only entries that retrying hashes allow (K-31). This includes entries before the earliest
   * failure, to preserve order.
   */
  get #isAtRetryingPositionLimit(): boolean {
    return this.#retryingHashes.failedPositionCount >= this.context.options.keySharedMaxRetryingPositions;
  }

  /** Linear in the number of held or waiting slots, regardless of the number of entries. */
  #onOwnersChanged(): void {
    this.#drainingHashCount = 0;
    for (const [slot, { holder }] of this.#ownershipBySlot) {
      if (this.#selector.select(slot) !== holder) this.#drainingHashCount += 1;
    }
    this.#replayQueue.reassignAllSlots((slot) => this.#eligibleConsumer(slot));
  }

  #sendReplayEntries(consumer: BrokerConsumer): void {
    while (consumer.canReceive()) {
      const position = this.#replayQueue.takeNextPosition(consumer, this.#isAtRetryingPositionLimit);
      if (position === undefined) return;
      this.send(consumer, position);
    }
  }

  #sendUnreadEntries(): void {
    if (this.#isAtRetryingPositionLimit) return;
    const { keySharedLookAheadPerConsumer: each, keySharedLookAheadPerSubscription: all } = this.context.options;
    const lookAhead = Math.min(each * this.consumers.length, all);
    let anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
    while (anyCanReceive && this.#replayQueue.size < lookAhead) {
      const position = this.nextUnreadPosition();
      if (position === undefined) return;
      const slot = this.#hashSlotOfEntry(position);
      const recipient = this.#eligibleConsumer(slot);
      if (recipient?.canReceive() !== true || this.#retryingHashes.isBlockedByEarlierFailure(slot, position)) {
        this.#replayQueue.add(position, slot, recipient);
      } else {
        this.send(recipient, position);
        if (!recipient.canReceive()) anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
      }
    }
  }

  /** Returns the consumer for this slot, or undefined if the slot is draining (K-10) or has no owner. */
  #eligibleConsumer(slot: number): BrokerConsumer | undefined {
    const owner = this.#selector.select(slot);
    const holder = this.#ownershipBySlot.get(slot)?.holder;
    return holder === undefined || holder === owner ? owner : undefined;
  }

  #hashSlotOfEntry(position: number): number {
    return this.#selector.slotOf(this.context.log.entryAt(position)?.keyHash ?? 0);
  }
}
