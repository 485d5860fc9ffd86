// The Key_Shared replay queue, grouped by hash slot in position order. Each consumer indexes the first entry of each
// slot it may receive, so blocked consumers and slots cost nothing and a slot moves in one step. Replay precedes new
// reads, which preserves key order (K-12). A retrying slot is eligible only up to its earliest failed entry (K-25).
import { MinHeap } from '../base/min-heap.js';
import { PositionSet } from '../base/position-set.js';
import { positionsInRange } from '../base/positions-in-range.js';

interface WaitingSlot<Consumer> {
  /** May contain deleted positions, but never at the top of the heap. */
  readonly positions: MinHeap;
  /** The consumer that may receive these entries, if any. */
  consumer: Consumer | undefined;
}

/** The first position of each slot that a consumer may receive. */
interface SlotHeads {
  readonly freeSlots: PositionSet;
  readonly retryingSlots: PositionSet;
}

export class KeySharedReplayQueue<Consumer> {
  readonly #lastAllowedPosition: (slot: number) => number | undefined;
  /** The slot of each waiting position. */
  readonly #slotByPosition = new Map<number, number>();
  readonly #waitingBySlot = new Map<number, WaitingSlot<Consumer>>();
  readonly #headsByConsumer = new Map<Consumer, SlotHeads>();

  /** @param lastAllowed Returns the last dispatchable position of a retrying slot, or undefined for other slots. */
  constructor(lastAllowed: (slot: number) => number | undefined) {
    this.#lastAllowedPosition = lastAllowed;
  }

  get size(): number {
    return this.#slotByPosition.size;
  }

  /** @param consumer The consumer that may currently receive this slot's entries, if any. */
  add(position: number, slot: number, consumer: Consumer | undefined): void {
    this.#slotByPosition.set(position, slot);
    const waiting = this.#waitingBySlot.get(slot) ?? this.#newSlot(slot);
    this.#removeHead(waiting);
    waiting.positions.push(position, position);
    waiting.consumer = consumer;
    this.#addHead(slot, waiting);
  }

  /** Removes and returns the first position available to `consumer`. @param retryingOnly Skips non-retrying slots. */
  next(consumer: Consumer, retryingOnly = false): number | undefined {
    const heads = this.#headsByConsumer.get(consumer);
    if (heads === undefined) return undefined;
    const ofFree = retryingOnly ? undefined : heads.freeSlots.first;
    const ofRetrying = heads.retryingSlots.first;
    const position = (ofRetrying ?? Infinity) < (ofFree ?? Infinity) ? ofRetrying : ofFree;
    if (position !== undefined) this.delete(position);
    return position;
  }

  delete(position: number): void {
    const slot = this.#slotByPosition.get(position);
    const waiting = slot === undefined ? undefined : this.#waitingBySlot.get(slot);
    if (slot === undefined || waiting === undefined) return;
    const isFirst = waiting.positions.firstKey === position;
    if (isFirst) this.#removeHead(waiting);
    this.#slotByPosition.delete(position);
    if (isFirst) this.#addHead(slot, waiting);
  }

  /** Deletes the inclusive range. */
  deleteRange(from: number, to: number): void {
    for (const position of positionsInRange(this.#slotByPosition, from, to)) this.delete(position);
  }

  /** Reassigns a slot's waiting entries to another consumer, or to none. */
  assign(slot: number, consumer: Consumer | undefined): void {
    const waiting = this.#waitingBySlot.get(slot);
    if (waiting === undefined || waiting.consumer === consumer) return;
    this.#removeHead(waiting);
    waiting.consumer = consumer;
    this.#addHead(slot, waiting);
  }

  /** Call when the result of `lastAllowed` changes for this slot. */
  onLastAllowedChanged(slot: number): void {
    const waiting = this.#waitingBySlot.get(slot);
    if (waiting === undefined) return;
    this.#removeHead(waiting);
    this.#addHead(slot, waiting);
  }

  /** Reassigns all waiting slots after the consumers change. */
  reassign(consumerOf: (slot: number) => Consumer | undefined): void {
    for (const slot of this.#waitingBySlot.keys()) this.assign(slot, consumerOf(slot));
  }

  /** Removes a consumer. The caller must then reassign the slots. */
  forgetConsumer(consumer: Consumer): void {
    this.#headsByConsumer.delete(consumer);
  }

  clear(): void {
    this.#slotByPosition.clear();
    this.#waitingBySlot.clear();
    this.#headsByConsumer.clear();
  }

  #newSlot(slot: number): WaitingSlot<Consumer> {
    const created = { positions: new MinHeap(), consumer: undefined };
    this.#waitingBySlot.set(slot, created);
    return created;
  }

  #removeHead({ positions: { firstKey }, consumer }: WaitingSlot<Consumer>): void {
    const heads = consumer === undefined ? undefined : this.#headsByConsumer.get(consumer);
    if (heads === undefined || firstKey === undefined) return;
    heads.freeSlots.delete(firstKey);
    heads.retryingSlots.delete(firstKey);
  }

  #addHead(slot: number, { positions, consumer }: WaitingSlot<Consumer>): void {
    for (let first = positions.firstKey; first !== undefined; first = positions.firstKey) {
      if (this.#slotByPosition.get(first) === slot) {
        if (consumer !== undefined) this.#offerToConsumer(first, slot, consumer);
        return;
      }
      positions.removeFirst();
    }
    this.#waitingBySlot.delete(slot);
  }

  #offerToConsumer(first: number, slot: number, consumer: Consumer): void {
    const last = this.#lastAllowedPosition(slot);
    if (last === undefined) this.#headsOf(consumer).freeSlots.add(first);
    else if (first <= last) this.#headsOf(consumer).retryingSlots.add(first);
  }

  #headsOf(consumer: Consumer): SlotHeads {
    const known = this.#headsByConsumer.get(consumer);
    if (known !== undefined) return known;
    const created = { freeSlots: new PositionSet(), retryingSlots: new PositionSet() };
    this.#headsByConsumer.set(consumer, created);
    return created;
  }
}
