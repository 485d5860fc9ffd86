// The Key_Shared replay queue, grouped by hash slot in position order. Each consumer indexes the first entry of each
// slot it may receive, so blocked consumers and slots cost nothing and a slot moves in one step. Replay precedes new
// reads, which preserves key order (K-12). A retrying slot is eligible only up to its earliest failed entry (K-25).
import { MinHeap } from '../base/min-heap.js';
import { PositionSet } from '../base/position-set.js';
import { passedPositions } from '../base/passed-positions.js';

interface WaitingSlot<Taker> {
  /** May contain deleted positions, but never at the top of the heap. */
  readonly positions: MinHeap;
  /** The consumer that may receive these entries, if any. */
  taker: Taker | undefined;
}

/** The first position of each slot that a consumer may receive. */
interface Heads {
  readonly ofFreeSlots: PositionSet;
  readonly ofRetryingSlots: PositionSet;
}

export class KeyReplay<Taker> {
  readonly #lastAllowed: (slot: number) => number | undefined;
  /** The slot of each waiting position. */
  readonly #slotOf = new Map<number, number>();
  readonly #waiting = new Map<number, WaitingSlot<Taker>>();
  readonly #heads = new Map<Taker, Heads>();

  /** @param lastAllowed Returns the last dispatchable position of a retrying slot, or undefined for other slots. */
  constructor(lastAllowed: (slot: number) => number | undefined) {
    this.#lastAllowed = lastAllowed;
  }

  get size(): number {
    return this.#slotOf.size;
  }

  /** @param taker The consumer that may currently receive this slot's entries, if any. */
  add(position: number, slot: number, taker: Taker | undefined): void {
    this.#slotOf.set(position, slot);
    const waiting = this.#waiting.get(slot) ?? this.#newSlot(slot);
    this.#takeHead(waiting);
    waiting.positions.push(position, position);
    waiting.taker = taker;
    this.#putHead(slot, waiting);
  }

  /** Removes and returns the first position available to `taker`. @param retryingOnly Skips non-retrying slots. */
  next(taker: Taker, retryingOnly = false): number | undefined {
    const heads = this.#heads.get(taker);
    if (heads === undefined) return undefined;
    const ofFree = retryingOnly ? undefined : heads.ofFreeSlots.first;
    const ofRetrying = heads.ofRetryingSlots.first;
    const position = (ofRetrying ?? Infinity) < (ofFree ?? Infinity) ? ofRetrying : ofFree;
    if (position !== undefined) this.delete(position);
    return position;
  }

  delete(position: number): void {
    const slot = this.#slotOf.get(position);
    const waiting = slot === undefined ? undefined : this.#waiting.get(slot);
    if (slot === undefined || waiting === undefined) return;
    const isFirst = waiting.positions.firstKey === position;
    if (isFirst) this.#takeHead(waiting);
    this.#slotOf.delete(position);
    if (isFirst) this.#putHead(slot, waiting);
  }

  /** Deletes the inclusive range. */
  deleteRange(from: number, to: number): void {
    for (const position of passedPositions(this.#slotOf, from, to)) this.delete(position);
  }

  /** Reassigns a slot's waiting entries to another consumer, or to none. */
  assign(slot: number, taker: Taker | undefined): void {
    const waiting = this.#waiting.get(slot);
    if (waiting === undefined || waiting.taker === taker) return;
    this.#takeHead(waiting);
    waiting.taker = taker;
    this.#putHead(slot, waiting);
  }

  /** Call when the result of `lastAllowed` changes for this slot. */
  allowedChanged(slot: number): void {
    const waiting = this.#waiting.get(slot);
    if (waiting === undefined) return;
    this.#takeHead(waiting);
    this.#putHead(slot, waiting);
  }

  /** Reassigns all waiting slots after the consumers change. */
  reassign(takerOf: (slot: number) => Taker | undefined): void {
    for (const slot of this.#waiting.keys()) this.assign(slot, takerOf(slot));
  }

  /** Removes a consumer. The caller must then reassign the slots. */
  forgetTaker(taker: Taker): void {
    this.#heads.delete(taker);
  }

  clear(): void {
    this.#slotOf.clear();
    this.#waiting.clear();
    this.#heads.clear();
  }

  #newSlot(slot: number): WaitingSlot<Taker> {
    const made = { positions: new MinHeap(), taker: undefined };
    this.#waiting.set(slot, made);
    return made;
  }

  #takeHead({ positions: { firstKey }, taker }: WaitingSlot<Taker>): void {
    const heads = taker === undefined ? undefined : this.#heads.get(taker);
    if (heads === undefined || firstKey === undefined) return;
    heads.ofFreeSlots.delete(firstKey);
    heads.ofRetryingSlots.delete(firstKey);
  }

  #putHead(slot: number, { positions, taker }: WaitingSlot<Taker>): void {
    for (let first = positions.firstKey; first !== undefined; first = positions.firstKey) {
      if (this.#slotOf.get(first) === slot) {
        if (taker !== undefined) this.#offer(first, slot, taker);
        return;
      }
      positions.removeFirst();
    }
    this.#waiting.delete(slot);
  }

  #offer(first: number, slot: number, taker: Taker): void {
    const last = this.#lastAllowed(slot);
    if (last === undefined) this.#headsOf(taker).ofFreeSlots.add(first);
    else if (first <= last) this.#headsOf(taker).ofRetryingSlots.add(first);
  }

  #headsOf(taker: Taker): Heads {
    const known = this.#heads.get(taker);
    if (known !== undefined) return known;
    const made = { ofFreeSlots: new PositionSet(), ofRetryingSlots: new PositionSet() };
    this.#heads.set(taker, made);
    return made;
  }
}
