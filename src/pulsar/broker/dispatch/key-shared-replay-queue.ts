// The Key_Shared replay queue, grouped by hash slot in position order. Each consumer indexes the first entry of each
// slot it may receive, so blocked consumers and slots cost nothing and a slot moves in one step. Replay precedes new
// reads, which preserves key order (K-12). A retrying slot is eligible only up to its earliest failed entry (K-25).
import { MinHeap } from '../base/min-heap.js';
import { PositionSet } from '../base/position-set.js';
import { positionsInRange } from '../base/positions-in-range.js';

interface HashSlotReplayQueue<Consumer> {
  /** May contain deleted positions, but never at the top of the heap. */
  readonly positions: MinHeap;
  /** The consumer that may receive these entries, if any. */
  consumer: Consumer | undefined;
}

/** The first position of each slot that a consumer may receive. */
interface SlotHeadPositions {
  readonly ofUnblockedSlots: PositionSet;
  readonly ofRetryingSlots: PositionSet;
}

export class KeySharedReplayQueue<Consumer> {
  readonly #getLastAllowedPosition: (slot: number) => number | undefined;
  /** The slot of each waiting position. */
  readonly #slotByPosition = new Map<number, number>();
  readonly #queueBySlot = new Map<number, HashSlotReplayQueue<Consumer>>();
  readonly #headPositionsByConsumer = new Map<Consumer, SlotHeadPositions>();

  /** @param lastAllowed Returns the last dispatchable position of a retrying slot, or undefined for other slots. */
  constructor(lastAllowed: (slot: number) => number | undefined) {
    this.#getLastAllowedPosition = lastAllowed;
  }

  get size(): number {
    return this.#slotByPosition.size;
  }

  /** @param consumer The consumer that may currently receive this slot's entries, if any. */
  add(position: number, slot: number, consumer: Consumer | undefined): void {
    this.#slotByPosition.set(position, slot);
    const waiting = this.#queueBySlot.get(slot) ?? this.#createSlotQueue(slot);
    this.#removeHeadPosition(waiting);
    waiting.positions.push(position, position);
    waiting.consumer = consumer;
    this.#addHeadPosition(slot, waiting);
  }

  /** Removes and returns the first position available to `consumer`. @param retryingOnly Skips non-retrying slots. */
  takeNextPosition(consumer: Consumer, retryingOnly = false): number | undefined {
    const heads = this.#headPositionsByConsumer.get(consumer);
    if (heads === undefined) return undefined;
    const ofFree = retryingOnly ? undefined : heads.ofUnblockedSlots.first;
    const ofRetrying = heads.ofRetryingSlots.first;
    const position = (ofRetrying ?? Infinity) < (ofFree ?? Infinity) ? ofRetrying : ofFree;
    if (position !== undefined) this.delete(position);
    return position;
  }

  delete(position: number): void {
    const slot = this.#slotByPosition.get(position);
    const waiting = slot === undefined ? undefined : this.#queueBySlot.get(slot);
    if (slot === undefined || waiting === undefined) return;
    const isFirst = waiting.positions.firstKey === position;
    if (isFirst) this.#removeHeadPosition(waiting);
    this.#slotByPosition.delete(position);
    if (isFirst) this.#addHeadPosition(slot, waiting);
  }

  /** Deletes the inclusive range. */
  deleteRange(from: number, to: number): void {
    for (const position of positionsInRange(this.#slotByPosition, from, to)) this.delete(position);
  }

  /** Reassigns a slot's waiting entries to another consumer, or to none. */
  assignSlot(slot: number, consumer: Consumer | undefined): void {
    const waiting = this.#queueBySlot.get(slot);
    if (waiting === undefined || waiting.consumer === consumer) return;
    this.#removeHeadPosition(waiting);
    waiting.consumer = consumer;
    this.#addHeadPosition(slot, waiting);
  }

  /** Call when the result of `lastAllowed` changes for this slot. */
  onLastAllowedPositionChanged(slot: number): void {
    const waiting = this.#queueBySlot.get(slot);
    if (waiting === undefined) return;
    this.#removeHeadPosition(waiting);
    this.#addHeadPosition(slot, waiting);
  }

  /** Reassigns all waiting slots after the consumers change. */
  reassignAllSlots(consumerOf: (slot: number) => Consumer | undefined): void {
    for (const slot of this.#queueBySlot.keys()) this.assignSlot(slot, consumerOf(slot));
  }

  /** Removes a consumer. The caller must then reassign the slots. */
  forgetConsumer(consumer: Consumer): void {
    this.#headPositionsByConsumer.delete(consumer);
  }

  clear(): void {
    this.#slotByPosition.clear();
    this.#queueBySlot.clear();
    this.#headPositionsByConsumer.clear();
  }

  #createSlotQueue(slot: number): HashSlotReplayQueue<Consumer> {
    const created = { positions: new MinHeap(), consumer: undefined };
    this.#queueBySlot.set(slot, created);
    return created;
  }

  #removeHeadPosition({ positions: { firstKey }, consumer }: HashSlotReplayQueue<Consumer>): void {
    const heads = consumer === undefined ? undefined : this.#headPositionsByConsumer.get(consumer);
    if (heads === undefined || firstKey === undefined) return;
    heads.ofUnblockedSlots.delete(firstKey);
    heads.ofRetryingSlots.delete(firstKey);
  }

  #addHeadPosition(slot: number, { positions, consumer }: HashSlotReplayQueue<Consumer>): void {
    for (let first = positions.firstKey; first !== undefined; first = positions.firstKey) {
      if (this.#slotByPosition.get(first) === slot) {
        if (consumer !== undefined) this.#addHeadPositionIfAllowed(first, slot, consumer);
        return;
      }
      positions.removeFirst();
    }
    this.#queueBySlot.delete(slot);
  }

  #addHeadPositionIfAllowed(first: number, slot: number, consumer: Consumer): void {
    const last = this.#getLastAllowedPosition(slot);
    if (last === undefined) this.#getOrCreateHeadPositions(consumer).ofUnblockedSlots.add(first);
    else if (first <= last) this.#getOrCreateHeadPositions(consumer).ofRetryingSlots.add(first);
  }

  #getOrCreateHeadPositions(consumer: Consumer): SlotHeadPositions {
    const known = this.#headPositionsByConsumer.get(consumer);
    if (known !== undefined) return known;
    const created: SlotHeadPositions = { ofUnblockedSlots: new PositionSet(), ofRetryingSlots: new PositionSet() };
    this.#headPositionsByConsumer.set(consumer, created);
    return created;
  }
}
