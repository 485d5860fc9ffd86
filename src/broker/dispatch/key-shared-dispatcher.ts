// Key_Shared dispatch. Each key hash belongs to one consumer at a time. A reassigned hash is blocked until its previous
// owner has no pending entries for it (PIP-379, K-08 to K-14). A failed entry also blocks later entries of its hash
// until it is acknowledged (PIP-493, K-20 to K-32).
import type { BrokerConsumer } from './broker-consumer.js';
import type { DispatchContext, DispatcherStats } from './dispatcher.js';
import { HashRing } from './hash-ring.js';
import { KeyReplay } from './key-replay.js';
import type { KeySharedSettings } from './key-shared-settings.js';
import type { KeySelector } from './slots.js';
import { MultiDispatcher } from './multi-dispatcher.js';
import { RetryingHashes } from './retrying-hashes.js';
import { SplitRanges } from './split-ranges.js';
import { StickyRanges } from './sticky-ranges.js';

/** The consumer that holds a hash's unacknowledged entries, and their count. */
interface HashOwnership {
  readonly holder: BrokerConsumer;
  entries: number;
}

export class KeySharedDispatcher extends MultiDispatcher {
  readonly type = 'key-shared';
  readonly #selector: KeySelector<BrokerConsumer>;
  /** If false, a key that moves is not drained first (K-15). */
  readonly #ordered: boolean;
  /**
   * The single holder of each slot (K-08). A slot is draining while its holder differs from the selector's choice
   * (K-09), so ownership changes need no update here. Empty if out-of-order delivery is allowed.
   */
  readonly #ownerships = new Map<number, HashOwnership>();
  /** The number of draining slots. */
  #draining = 0;
  /** Empty if out-of-order delivery is allowed or `keySharedNegativeAckOrdering` is off. */
  readonly #retrying = new RetryingHashes();
  readonly #replay = new KeyReplay<BrokerConsumer>((slot) => this.#retrying.earliest(slot));

  /** @param settings Those of the first consumer. */
  constructor(context: DispatchContext, settings: KeySharedSettings | undefined) {
    super(context);
    if (settings?.stickyRanges === undefined)
      this.#selector = context.options.keySharedConsistentHashing ? new HashRing() : new SplitRanges();
    else this.#selector = new StickyRanges((owner) => owner.keyShared?.stickyRanges ?? []);
    this.#ordered = settings?.allowOutOfOrder !== true;
  }

  dispatch(): void {
    for (const consumer of this.consumers) this.#sendReplay(consumer);
    this.#sendNew();
  }

  override stats(): DispatcherStats {
    const { hashes, positions } = this.#retrying;
    return { ...super.stats(), drainingHashes: this.#draining, retryingHashes: hashes, retryingPositions: positions };
  }

  override negativeAcknowledgeOrdered(
    consumer: BrokerConsumer,
    nacked: Iterable<number>,
    returned: Iterable<number>,
  ): void {
    if (this.#ordered && this.context.options.keySharedNegativeAckOrdering)
      for (const position of nacked) if (consumer.pending.has(position)) this.#markRetrying(position);
    super.negativeAcknowledgeOrdered(consumer, nacked, returned);
  }

  override acknowledged(consumer: BrokerConsumer | undefined, position: number): void {
    super.acknowledged(consumer, position);
    const slot = this.#retrying.release(position);
    if (slot !== undefined) this.#blockedSlotChanged(slot);
  }

  override acknowledgedUpTo(from: number, to: number): void {
    super.acknowledgedUpTo(from, to);
    for (const slot of this.#retrying.releaseRange(from, to)) this.#blockedSlotChanged(slot);
  }

  protected get replaySize(): number {
    return this.#replay.size;
  }

  /** @throws TransportError NOT_ALLOWED, without changing state, if the selector rejects the consumer. */
  protected consumerAdded(consumer: BrokerConsumer): void {
    this.#selector.add(consumer);
    this.#ownersChanged();
  }

  protected consumerRemoved(consumer: BrokerConsumer): void {
    this.#selector.remove(consumer);
    for (const [slot, { holder }] of this.#ownerships) if (holder === consumer) this.#ownerships.delete(slot);
    this.#replay.forgetConsumer(consumer);
    this.#ownersChanged();
  }

  protected replay(position: number): void {
    const slot = this.#slotAt(position);
    this.#replay.add(position, slot, this.#eligibleConsumer(slot));
  }

  protected forgetReplay(position: number): void {
    this.#replay.delete(position);
  }

  protected forgetReplayRange(from: number, to: number): void {
    this.#replay.deleteRange(from, to);
  }

  protected clearReplay(): void {
    this.#replay.clear();
    this.#ownerships.clear();
    this.#draining = 0;
    this.#retrying.clear();
  }

  protected released(consumer: BrokerConsumer, position: number): void {
    const slot = this.#slotAt(position);
    const held = this.#ownerships.get(slot);
    if (held?.holder !== consumer) return;
    held.entries -= 1;
    if (held.entries > 0) return;
    this.#ownerships.delete(slot);
    const owner = this.#selector.select(slot);
    if (owner === consumer) return;
    this.#draining -= 1;
    this.#replay.assign(slot, owner);
    this.context.schedule();
  }

  #markRetrying(position: number): void {
    const slot = this.#slotAt(position);
    this.#retrying.add(position, slot);
    this.#replay.allowedChanged(slot);
  }

  /** Transactional acks also reach this method, but only on commit (K-28). */
  #blockedSlotChanged(slot: number): void {
    this.#replay.allowedChanged(slot);
    this.context.schedule();
  }

  /**
   * At the retry limit, send only entries that retrying hashes allow (K-31). This includes entries before the earliest
   * failure, to preserve order.
   */
  get #isFull(): boolean {
    return this.#retrying.positions >= this.context.options.keySharedMaxRetryingPositions;
  }

  /** Linear in the number of held or waiting slots, regardless of the number of entries. */
  #ownersChanged(): void {
    this.#draining = 0;
    for (const [slot, { holder }] of this.#ownerships) if (this.#selector.select(slot) !== holder) this.#draining += 1;
    this.#replay.reassign((slot) => this.#eligibleConsumer(slot));
  }

  #sendReplay(consumer: BrokerConsumer): void {
    while (consumer.canReceive()) {
      const position = this.#replay.next(consumer, this.#isFull);
      if (position === undefined) return;
      this.#sendInSlot(this.#slotAt(position), consumer, position);
    }
  }

  #sendNew(): void {
    if (this.#isFull) return;
    const { keySharedLookAheadPerConsumer: each, keySharedLookAheadPerSubscription: all } = this.context.options;
    const lookAhead = Math.min(each * this.consumers.length, all);
    let anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
    while (anyCanReceive && this.#replay.size < lookAhead) {
      const position = this.nextUnread();
      if (position === undefined) return;
      const slot = this.#slotAt(position);
      const recipient = this.#eligibleConsumer(slot);
      if (recipient?.canReceive() !== true || this.#retrying.withholds(slot, position)) {
        this.#replay.add(position, slot, recipient);
      } else {
        this.#sendInSlot(slot, recipient, position);
        if (!recipient.canReceive()) anyCanReceive = this.consumers.some((consumer) => consumer.canReceive());
      }
    }
  }

  #sendInSlot(slot: number, consumer: BrokerConsumer, position: number): void {
    if (!this.send(consumer, position) || !this.#ordered) return;
    const held = this.#ownerships.get(slot);
    if (held === undefined) this.#ownerships.set(slot, { holder: consumer, entries: 1 });
    else held.entries += 1;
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
