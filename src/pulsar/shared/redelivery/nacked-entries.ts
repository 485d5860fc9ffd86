// Entries awaiting redelivery, stored in parallel arrays at about 100 bytes each. An entry is pending (in the heap) or
// in flight (part of a redelivery request).
import { EntryIndex, NO_SLOT, copyInto } from '../../../core/client/entry-index.js';
import type { MessageId } from '../../../core/message/message-id.js';
import {
  WHOLE_ENTRY,
  hasIndex,
  indexSetOf,
  withIndex,
  withoutIndex,
  withoutIndexesUpTo,
  type BatchIndexSet,
} from './batch-index-set.js';
import { DueTimeMinHeap } from './due-time-min-heap.js';

/** Marks an entry that is not in flight. */
const NO_REQUEST_ID = 0;

export class NackedEntries {
  readonly #slotIndex = new EntryIndex();
  readonly #dueTimeHeap = new DueTimeMinHeap();
  /** The columns: scope, topic, batch size, and the number of the request an entry in flight belongs to. */
  readonly #batchIndexesBySlot: BatchIndexSet[] = [];
  readonly #topicBySlot: string[] = [];
  #batchSizeBySlot = new Float64Array(0);
  #requestIdBySlot = new Float64Array(0);
  /** Interns topic names. */
  readonly #internedTopics = new Map<string, string>();

  constructor() {
    this.#ensureCapacity();
  }

  /** Pending and in flight. */
  get size(): number {
    return this.#slotIndex.size;
  }

  /** When the first pending entry is due; undefined when none is pending. */
  get nextDueMs(): number | undefined {
    return this.#dueTimeHeap.earliestDueMs;
  }

  /** Allocated capacity, in entries. */
  get capacity(): number {
    return this.#slotIndex.capacity;
  }

  /** Whether the message is pending or in flight. Without a batch index, matches any message of the entry. */
  has(id: MessageId): boolean {
    const slot = this.#slotIndex.find(id);
    if (slot === NO_SLOT) return false;
    return id.batchIndex < 0 || hasIndex(this.#batchIndexesOf(slot), id.batchIndex);
  }

  hasRequestInFlight(id: MessageId): boolean {
    const slot = this.#slotIndex.find(id);
    return slot !== NO_SLOT && !this.#dueTimeHeap.has(slot);
  }

  /** Holds `id` until `dueMs`. A pending entry keeps the earlier time (N-23); one in flight leaves its request. */
  schedule(id: MessageId, dueMs: number): void {
    const slot = this.#slotIndex.find(id);
    if (slot === NO_SLOT) {
      this.#insert(id, dueMs);
      return;
    }
    this.#batchIndexesBySlot[slot] = withIndex(this.#batchIndexesOf(slot), id.batchIndex);
    if (this.#dueTimeHeap.has(slot)) this.#dueTimeHeap.moveEarlier(slot, dueMs);
    else this.#scheduleSlot(slot, dueMs);
  }

  /** Adds `id` to the scope of an entry that is already held. */
  addBatchIndex(id: MessageId): void {
    const slot = this.#slotIndex.find(id);
    this.#batchIndexesBySlot[slot] = withIndex(this.#batchIndexesOf(slot), id.batchIndex);
  }

  /** Cancels what an acknowledgement of `id` covers: its own index, or the whole entry without one (N-27). */
  acknowledge(id: MessageId): void {
    const slot = this.#slotIndex.find(id);
    if (slot === NO_SLOT) return;
    this.#setBatchIndexes(
      slot,
      id.batchIndex < 0 ? undefined : withoutIndex(this.#batchIndexesOf(slot), id.batchIndex),
    );
  }

  /** Cancels all messages up to `id` on its partition (N-28). O(size). */
  acknowledgeCumulative(id: MessageId): void {
    for (const slot of this.#slotIndex.slots()) {
      const { ledgerId, entryId, partition } = this.#slotIndex.positionAt(slot);
      if (partition !== id.partition || !this.#isOfTopic(slot, id.topic)) continue;
      const order = ledgerId - id.ledgerId || entryId - id.entryId;
      if (order < 0) this.#drop(slot);
      else if (order === 0) this.#acknowledgeUpTo(slot, id.batchIndex);
    }
  }

  /** Cancels all entries of a topic. O(size). */
  removeTopic(topic: string): void {
    for (const slot of this.#slotIndex.slots()) if (this.#isOfTopic(slot, topic)) this.#drop(slot);
  }

  /** Assigns up to `limit` due entries to `request`, earliest first. Returns their slots. */
  takeDue(nowMs: number, limit: number, request: number): number[] {
    const taken: number[] = [];
    while (taken.length < limit) {
      const slot = this.#dueTimeHeap.earliestSlot;
      if (slot === undefined || (this.#dueTimeHeap.earliestDueMs as number) > nowMs) break;
      this.#dueTimeHeap.remove(slot);
      this.#requestIdBySlot[slot] = request;
      taken.push(slot);
    }
    return taken;
  }

  /** Drops the entries that still belong to a successful request. */
  removeAfterRequestSucceeded(slots: readonly number[], request: number): void {
    for (const slot of slots) if (this.#requestIdBySlot[slot] === request) this.#drop(slot);
  }

  /** The request failed: entries that are still part of it are pending again. */
  reschedule(slots: readonly number[], request: number, dueMs: number): void {
    for (const slot of slots) if (this.#requestIdBySlot[slot] === request) this.#scheduleSlot(slot, dueMs);
  }

  /** All pending entries, in no particular order. */
  pending(): { readonly id: MessageId; readonly dueMs: number }[] {
    const slots = this.#slotIndex.slots().filter((slot) => this.#dueTimeHeap.has(slot));
    return slots.map((slot) => ({ id: this.idOf(slot), dueMs: this.#dueTimeHeap.dueMs(slot) }));
  }

  /** The id of the one message held of an entry, or of the whole entry. */
  idOf(slot: number): MessageId {
    const scope = this.#batchIndexesOf(slot);
    return {
      ...this.#slotIndex.positionAt(slot),
      batchIndex: typeof scope === 'number' ? scope : WHOLE_ENTRY,
      batchSize: this.#batchSizeBySlot[slot] as number,
      topic: this.#topicBySlot[slot] as string,
    };
  }

  #insert(id: MessageId, dueMs: number): void {
    const slot = this.#slotIndex.add(id);
    this.#ensureCapacity();
    this.#batchIndexesBySlot[slot] = indexSetOf(id.batchIndex);
    this.#topicBySlot[slot] = this.#internTopic(id.topic);
    this.#batchSizeBySlot[slot] = id.batchSize;
    this.#dueTimeHeap.add(slot, dueMs);
  }

  #scheduleSlot(slot: number, dueMs: number): void {
    this.#requestIdBySlot[slot] = NO_REQUEST_ID;
    this.#dueTimeHeap.add(slot, dueMs);
  }

  #acknowledgeUpTo(slot: number, batchIndex: number): void {
    this.#setBatchIndexes(
      slot,
      batchIndex < 0 ? undefined : withoutIndexesUpTo(this.#batchIndexesOf(slot), batchIndex),
    );
  }

  #setBatchIndexes(slot: number, scope: BatchIndexSet | undefined): void {
    if (scope === undefined) this.#drop(slot);
    else this.#batchIndexesBySlot[slot] = scope;
  }

  #drop(slot: number): void {
    if (this.#dueTimeHeap.has(slot)) this.#dueTimeHeap.remove(slot);
    this.#requestIdBySlot[slot] = NO_REQUEST_ID;
    this.#batchIndexesBySlot[slot] = WHOLE_ENTRY;
    this.#slotIndex.remove(slot);
  }

  #batchIndexesOf(slot: number): BatchIndexSet {
    return this.#batchIndexesBySlot[slot] as BatchIndexSet;
  }

  /** An unknown topic matches any topic. */
  #isOfTopic(slot: number, topic: string): boolean {
    const entryTopic = this.#topicBySlot[slot];
    return entryTopic === topic || entryTopic === '' || topic === '';
  }

  #internTopic(topic: string): string {
    const shared = this.#internedTopics.get(topic);
    if (shared !== undefined) return shared;
    this.#internedTopics.set(topic, topic);
    return topic;
  }

  #ensureCapacity(): void {
    const { capacity } = this.#slotIndex;
    if (capacity === this.#requestIdBySlot.length) return;
    this.#batchSizeBySlot = copyInto(this.#batchSizeBySlot, new Float64Array(capacity));
    this.#requestIdBySlot = copyInto(this.#requestIdBySlot, new Float64Array(capacity));
    this.#dueTimeHeap.reserve(capacity);
  }
}
