// Entries awaiting redelivery, stored in parallel arrays at about 100 bytes each. An entry is pending (in the heap) or
// in flight (part of a redelivery request).
import { EntryIndex, NO_SLOT, copyInto } from '../core/client/entry-index.js';
import type { MessageId } from '../core/message/message-id.js';
import {
  WHOLE_ENTRY,
  hasIndex,
  indexSetOf,
  withIndex,
  withoutIndex,
  withoutIndexesUpTo,
  type BatchIndexSet,
} from './batch-scope.js';
import { DueHeap } from './due-heap.js';

/** Marks an entry that is not in flight. */
const NO_REQUEST = 0;

export class NackedEntries {
  readonly #index = new EntryIndex();
  readonly #heap = new DueHeap();
  /** The columns: scope, topic, batch size, and the number of the request an entry in flight belongs to. */
  readonly #batchIndexSets: BatchIndexSet[] = [];
  readonly #topics: string[] = [];
  #batchSizes = new Float64Array(0);
  #requestIdBySlot = new Float64Array(0);
  /** Interns topic names. */
  readonly #internedTopics = new Map<string, string>();

  constructor() {
    this.#ensureCapacity();
  }

  /** Pending and in flight. */
  get size(): number {
    return this.#index.size;
  }

  /** When the first pending entry is due; undefined when none is pending. */
  get nextDueMs(): number | undefined {
    return this.#heap.firstDueMs;
  }

  /** Allocated capacity, in entries. */
  get capacity(): number {
    return this.#index.capacity;
  }

  /** Whether the message is pending or in flight. Without a batch index, matches any message of the entry. */
  has(id: MessageId): boolean {
    const slot = this.#index.find(id);
    if (slot === NO_SLOT) return false;
    return id.batchIndex < 0 || hasIndex(this.#batchIndexesOf(slot), id.batchIndex);
  }

  isInFlight(id: MessageId): boolean {
    const slot = this.#index.find(id);
    return slot !== NO_SLOT && !this.#heap.has(slot);
  }

  /** Holds `id` until `dueMs`. A pending entry keeps the earlier time (N-23); one in flight leaves its request. */
  schedule(id: MessageId, dueMs: number): void {
    const slot = this.#index.find(id);
    if (slot === NO_SLOT) {
      this.#insert(id, dueMs);
      return;
    }
    this.#batchIndexSets[slot] = withIndex(this.#batchIndexesOf(slot), id.batchIndex);
    if (this.#heap.has(slot)) this.#heap.moveEarlier(slot, dueMs);
    else this.#makePending(slot, dueMs);
  }

  /** Adds `id` to the scope of an entry that is already held. */
  addBatchIndex(id: MessageId): void {
    const slot = this.#index.find(id);
    this.#batchIndexSets[slot] = withIndex(this.#batchIndexesOf(slot), id.batchIndex);
  }

  /** Cancels what an acknowledgement of `id` covers: its own index, or the whole entry without one (N-27). */
  acknowledge(id: MessageId): void {
    const slot = this.#index.find(id);
    if (slot === NO_SLOT) return;
    this.#setBatchIndexes(
      slot,
      id.batchIndex < 0 ? undefined : withoutIndex(this.#batchIndexesOf(slot), id.batchIndex),
    );
  }

  /** Cancels all messages up to `id` on its partition (N-28). O(size). */
  acknowledgeCumulative(id: MessageId): void {
    for (const slot of this.#index.slots()) {
      const { ledgerId, entryId, partition } = this.#index.position(slot);
      if (partition !== id.partition || !this.#isOfTopic(slot, id.topic)) continue;
      const order = ledgerId - id.ledgerId || entryId - id.entryId;
      if (order < 0) this.#drop(slot);
      else if (order === 0) this.#acknowledgeUpTo(slot, id.batchIndex);
    }
  }

  /** Cancels all entries of a topic. O(size). */
  removeTopic(topic: string): void {
    for (const slot of this.#index.slots()) if (this.#isOfTopic(slot, topic)) this.#drop(slot);
  }

  /** Assigns up to `limit` due entries to `request`, earliest first. Returns their slots. */
  takeDue(nowMs: number, limit: number, request: number): number[] {
    const taken: number[] = [];
    while (taken.length < limit) {
      const slot = this.#heap.first;
      if (slot === undefined || (this.#heap.firstDueMs as number) > nowMs) break;
      this.#heap.remove(slot);
      this.#requestIdBySlot[slot] = request;
      taken.push(slot);
    }
    return taken;
  }

  /** Drops the entries that still belong to a successful request. */
  release(slots: readonly number[], request: number): void {
    for (const slot of slots) if (this.#requestIdBySlot[slot] === request) this.#drop(slot);
  }

  /** The request failed: entries that are still part of it are pending again. */
  reschedule(slots: readonly number[], request: number, dueMs: number): void {
    for (const slot of slots) if (this.#requestIdBySlot[slot] === request) this.#makePending(slot, dueMs);
  }

  /** All pending entries, in no particular order. */
  pending(): { readonly id: MessageId; readonly dueMs: number }[] {
    const slots = this.#index.slots().filter((slot) => this.#heap.has(slot));
    return slots.map((slot) => ({ id: this.idOf(slot), dueMs: this.#heap.dueMs(slot) }));
  }

  /** The id of the one message held of an entry, or of the whole entry. */
  idOf(slot: number): MessageId {
    const scope = this.#batchIndexesOf(slot);
    return {
      ...this.#index.position(slot),
      batchIndex: typeof scope === 'number' ? scope : WHOLE_ENTRY,
      batchSize: this.#batchSizes[slot] as number,
      topic: this.#topics[slot] as string,
    };
  }

  #insert(id: MessageId, dueMs: number): void {
    const slot = this.#index.add(id);
    this.#ensureCapacity();
    this.#batchIndexSets[slot] = indexSetOf(id.batchIndex);
    this.#topics[slot] = this.#internTopic(id.topic);
    this.#batchSizes[slot] = id.batchSize;
    this.#heap.add(slot, dueMs);
  }

  #makePending(slot: number, dueMs: number): void {
    this.#requestIdBySlot[slot] = NO_REQUEST;
    this.#heap.add(slot, dueMs);
  }

  #acknowledgeUpTo(slot: number, batchIndex: number): void {
    this.#setBatchIndexes(
      slot,
      batchIndex < 0 ? undefined : withoutIndexesUpTo(this.#batchIndexesOf(slot), batchIndex),
    );
  }

  #setBatchIndexes(slot: number, scope: BatchIndexSet | undefined): void {
    if (scope === undefined) this.#drop(slot);
    else this.#batchIndexSets[slot] = scope;
  }

  #drop(slot: number): void {
    if (this.#heap.has(slot)) this.#heap.remove(slot);
    this.#requestIdBySlot[slot] = NO_REQUEST;
    this.#batchIndexSets[slot] = WHOLE_ENTRY;
    this.#index.remove(slot);
  }

  #batchIndexesOf(slot: number): BatchIndexSet {
    return this.#batchIndexSets[slot] as BatchIndexSet;
  }

  /** An unknown topic matches any topic. */
  #isOfTopic(slot: number, topic: string): boolean {
    const entryTopic = this.#topics[slot];
    return entryTopic === topic || entryTopic === '' || topic === '';
  }

  #internTopic(topic: string): string {
    const shared = this.#internedTopics.get(topic);
    if (shared !== undefined) return shared;
    this.#internedTopics.set(topic, topic);
    return topic;
  }

  #ensureCapacity(): void {
    const { capacity } = this.#index;
    if (capacity === this.#requestIdBySlot.length) return;
    this.#batchSizes = copyInto(this.#batchSizes, new Float64Array(capacity));
    this.#requestIdBySlot = copyInto(this.#requestIdBySlot, new Float64Array(capacity));
    this.#heap.reserve(capacity);
  }
}
