// Collects the writes for one group commit of the broker store.
import { deferred, type Deferred } from '../../../core/base/waits.js';
import type { StoredEntry } from '../../../ports/broker-store.js';
import type { BrokerStatements, LedgerRow } from './broker-statements.js';
import { EntryWriter } from './entry-bytes.js';
import type { AckBitmap, AckResult, CursorState } from './cursor-state.js';
import type { TopicState } from './broker-state.js';

/** Limits per commit, so that a burst of publishes does not block the event loop. */
const MAX_ENTRIES = 1_000;
const MAX_BYTES = 4 * 1024 * 1024;
/** Size at which a new row is started. */
const MAX_BLOCK_BYTES = 256 * 1024;

interface Block {
  readonly topic: TopicState;
  readonly ledger: LedgerRow;
  readonly firstEntryId: number;
  readonly writer: EntryWriter;
  nextEntryId: number;
}

/** Entries that share a commit. If it fails, they are discarded and their publishes are rejected. */
export class CommitGroup {
  readonly #commit: Deferred = deferred();
  readonly receipt: Promise<void> = this.#commit.promise;
  readonly #blocks: Block[] = [];
  /** The latest block of each ledger. */
  readonly #openBlocks = new Map<LedgerRow, Block>();
  readonly #sequences = new Map<TopicState, Map<string, number>>();
  #entryCount = 0;
  #totalBytes = 0;

  constructor() {
    // Avoid an unhandled rejection: some receipts are never awaited.
    this.receipt.catch(() => undefined);
  }

  get isFull(): boolean {
    return this.#entryCount >= MAX_ENTRIES || this.#totalBytes >= MAX_BYTES;
  }

  append(topic: TopicState, ledger: LedgerRow, entryId: number, entry: StoredEntry): void {
    let block = this.#openBlocks.get(ledger);
    if (block === undefined || block.nextEntryId !== entryId || block.writer.length >= MAX_BLOCK_BYTES) {
      block = { topic, ledger, firstEntryId: entryId, nextEntryId: entryId, writer: new EntryWriter() };
      this.#openBlocks.set(ledger, block);
      this.#blocks.push(block);
    }
    const before = block.writer.length;
    block.writer.add(entry);
    block.nextEntryId += 1;
    this.#entryCount += 1;
    this.#totalBytes += block.writer.length - before;
  }

  recordSequenceId(topic: TopicState, producerName: string, sequenceId: number): void {
    const own = this.#sequences.get(topic) ?? new Map<string, number>();
    this.#sequences.set(topic, own.set(producerName, sequenceId));
  }

  write(sql: BrokerStatements): void {
    for (const { topic, ledger, firstEntryId, writer } of this.#blocks)
      if (!topic.isDropped) sql.putBlock(ledger.number, firstEntryId, writer.bytes);
    for (const [topic, own] of this.#sequences)
      if (!topic.isDropped) for (const [producer, sequenceId] of own) sql.putSequence(topic.id, producer, sequenceId);
  }

  onCommitted(): void {
    this.#commit.resolve();
  }

  onCommitFailed(error: unknown): void {
    this.#commit.reject(error);
  }
}

/** Changes that are not on disk yet. If a commit fails, the next one writes them. */
export class PendingChanges {
  /** Idempotent changes, in arrival order. */
  readonly changes: ((sql: BrokerStatements) => void)[] = [];
  readonly cursors = new Set<CursorState>();
  readonly pages = new Set<AckBitmap>();
  readonly parts = new Set<AckBitmap>();
  /** Whether rows are deleted, so that the file may shrink. */
  freesPages = false;

  get isEmpty(): boolean {
    return this.changes.length + this.cursors.size + this.pages.size + this.parts.size === 0;
  }

  add(acked: AckResult): void {
    if (acked.kind === 'cursor') this.cursors.add(acked.row);
    else this[acked.kind === 'page' ? 'pages' : 'parts'].add(acked.row);
  }

  has(acked: AckResult): boolean {
    if (acked.kind === 'cursor') return this.cursors.has(acked.row);
    return this[acked.kind === 'page' ? 'pages' : 'parts'].has(acked.row);
  }

  write(sql: BrokerStatements): void {
    for (const change of this.changes) change(sql);
    for (const cursor of this.cursors) if (!cursor.isDropped) sql.moveCursor(cursor);
    for (const page of this.pages) if (!page.isDropped) sql.putAckPage(page);
    for (const part of this.parts) {
      if (part.isDropped) sql.deleteBatchAcks(part);
      else sql.putBatchAcks(part);
    }
    if (this.freesPages) sql.shrink();
  }

  /** Appends later changes, preserving their order. */
  appendAll(later: PendingChanges): void {
    this.changes.push(...later.changes);
    for (const cursor of later.cursors) this.cursors.add(cursor);
    for (const page of later.pages) this.pages.add(page);
    for (const part of later.parts) this.parts.add(part);
    this.freesPages ||= later.freesPages;
  }
}
