// Typed access to transaction headers, operations, events and coordinator counters in a metadata store. The class is
// stateless, so any number of instances and processes can share a store.
//
// Transactions are identified by `transactionKey`. Segment and subscription names are encoded here. Store errors
// propagate, and an unknown record format throws STORE_FORMAT_UNKNOWN. After STORE_FAILED a write may have succeeded,
// so read before retrying. Appending an operation or event is not idempotent.
import type { EntryId } from '../log/entry.js';
import { NO_ENTRY } from '../../../core/formats/metadata-rules.js';
import type { IndexKey, MetadataEntry, MetadataStore, SequenceWatch } from '../../../ports/metadata-store.js';
import { isVersionConflict } from './transaction-errors.js';
import * as paths from './txn-paths.js';
import type { FinalState } from './txn-paths.js';
import {
  decodeRecord,
  encodeRecord,
  type AbortedTransactionRecord,
  type AckOp,
  type TxnEvent,
  type TxnHeader,
  type TxnOp,
  type TxnWriteRecord,
} from './txn-records.js';

const { TXN_SECONDARY_INDEX_NAMES } = paths;

/** A header with the version to use for a conditional update. */
export interface StoredHeader {
  readonly transaction: string;
  readonly header: TxnHeader;
  readonly version: number;
}

/** An operation and its path. A transaction's operations sort in append order. */
export interface StoredOp<T extends TxnOp = TxnOp> {
  readonly path: string;
  readonly transaction: string;
  readonly op: T;
}

export interface EndedTransactionsQuery {
  readonly state: FinalState;
  /** Ended at or before this, epoch milliseconds. */
  readonly untilMs: number;
  /** The maximum number of results, oldest first. */
  readonly limit: number;
  /** The last result of the previous page. */
  readonly after?: StoredHeader | undefined;
}

export class TxnMetadataStore {
  readonly #store: MetadataStore;
  readonly #segmentStateStore: MetadataStore;

  /**
   * Both stores must be open. The caller is responsible for closing them.
   * @param segmentStateStore Holds the watermarks and abort records, which only the owner of a segment uses.
   */
  constructor(store: MetadataStore, segmentStateStore: MetadataStore = store) {
    this.#store = store;
    this.#segmentStateStore = segmentStateStore;
  }

  /** Returns undefined if the header does not exist. For a pending ack, that means ABORTED (T-38). */
  async readHeader(transaction: string): Promise<StoredHeader | undefined> {
    const entry = await this.#store.get(paths.headerPath(transaction));
    return entry && decodeStoredHeader(entry);
  }

  /** @returns The header's version. @throws PulseworkError STORE_VERSION_CONFLICT if the header already exists. */
  createHeader(transaction: string, header: TxnHeader): Promise<number> {
    return this.#putHeader(transaction, header, NO_ENTRY);
  }

  /**
   * Decides the outcome. A single write sets the state and time and moves the header between indexes, so that it is
   * always in exactly one (T-30, T-33, T-34).
   * @returns The new version.
   * @throws PulseworkError STORE_VERSION_CONFLICT if a concurrent call decided first. Read the header again.
   */
  finalizeHeader(open: StoredHeader, state: FinalState, finalizedAtMs: number): Promise<number> {
    return this.#putHeader(open.transaction, { ...open.header, state, finalizedAtMs }, open.version);
  }

  /** Returns false if the header was deleted or changed since it was read. */
  async deleteHeader({ transaction, version }: StoredHeader): Promise<boolean> {
    try {
      return await this.#store.delete(paths.headerPath(transaction), { expectedVersion: version });
    } catch (error) {
      if (isVersionConflict(error)) return false;
      throw error;
    }
  }

  /** Lists open transactions whose deadline is `nowMs` or earlier, earliest first. */
  async openPastDeadline(nowMs: number, limit: number): Promise<readonly StoredHeader[]> {
    const range = { index: TXN_SECONDARY_INDEX_NAMES.openByDeadline, to: paths.sortableNumberKey(nowMs + 1), limit };
    return (await this.#store.scanIndex(range)).map(decodeStoredHeader);
  }

  /** Lists open transactions, earliest deadline first. @param limit The maximum number of results. @default all */
  async open(limit?: number): Promise<readonly StoredHeader[]> {
    return (await this.#store.scanIndex({ index: TXN_SECONDARY_INDEX_NAMES.openByDeadline, limit })).map(
      decodeStoredHeader,
    );
  }

  /** Lists transactions that ended in `state`. */
  async ended({ state, untilMs, limit, after }: EndedTransactionsQuery): Promise<readonly StoredHeader[]> {
    const found = await this.#store.scanIndex({
      index: TXN_SECONDARY_INDEX_NAMES.ended,
      from: paths.finalStateKey(state, 0),
      to: paths.finalStateKey(state, untilMs + 1),
      after: after && {
        key: paths.finalStateKey(state, after.header.finalizedAtMs ?? 0),
        path: paths.headerPath(after.transaction),
      },
      limit,
    });
    return found.map(decodeStoredHeader);
  }

  /**
   * Records an operation on a participant. The caller must check that the transaction is open both before and after,
   * because a concurrent commit or abort can miss the new operation.
   * @returns The path of the record.
   */
  async appendOp(transaction: string, op: TxnOp): Promise<string> {
    const indexes = [
      { index: TXN_SECONDARY_INDEX_NAMES.opsByTransaction, key: transaction },
      participantIndexKeyOf(op),
    ];
    return (await this.#store.append(paths.operationPathPrefix(transaction), encodeRecord(op), { indexes })).path;
  }

  async opsOf(transaction: string): Promise<readonly StoredOp[]> {
    const found = await this.#store.scanIndex({ index: TXN_SECONDARY_INDEX_NAMES.opsByTransaction, key: transaction });
    return found.map((entry) => decodeStoredOp(entry));
  }

  async hasOps(transaction: string): Promise<boolean> {
    const range = { index: TXN_SECONDARY_INDEX_NAMES.opsByTransaction, key: transaction, limit: 1 };
    return (await this.#store.scanIndex(range)).length > 0;
  }

  /** Lists the segment's write operations across all transactions. */
  async writesTo(segment: string): Promise<readonly StoredOp<TxnWriteRecord>[]> {
    const range = { index: TXN_SECONDARY_INDEX_NAMES.writesBySegment, key: paths.segmentKey(segment) };
    return (await this.#store.scanIndex(range)).map((entry) => decodeStoredOp<TxnWriteRecord>(entry));
  }

  /** Lists the subscription's ack operations across all transactions. */
  async acksOf(segment: string, subscription: string): Promise<readonly StoredOp<AckOp>[]> {
    const range = {
      index: TXN_SECONDARY_INDEX_NAMES.acksBySubscription,
      key: paths.subscriptionKey(segment, subscription),
    };
    return (await this.#store.scanIndex(range)).map((entry) => decodeStoredOp<AckOp>(entry));
  }

  /** Lists the `segmentKey` of each segment that has write operations or recorded outcomes. */
  async writtenSegments(): Promise<readonly string[]> {
    const aborted = await this.#segmentStateStore.children(paths.ABORTED_RECORDS_PATH);
    return [
      ...(await this.#listIndexKeys(TXN_SECONDARY_INDEX_NAMES.writesBySegment)),
      ...(await this.#segmentStateStore.children(paths.WATERMARKS_PATH)),
      ...new Set(aborted.map((name) => name.slice(0, name.indexOf(':')))),
    ];
  }

  /** Lists the `subscriptionKey` of each subscription that has ack operations. */
  acknowledgingSubscriptions(): Promise<readonly string[]> {
    return this.#listIndexKeys(TXN_SECONDARY_INDEX_NAMES.acksBySubscription);
  }

  /** Returns the next transaction in key order that has operations, if any. */
  nextWithOps(after?: string): Promise<string | undefined> {
    return this.#findNextIndexKey(TXN_SECONDARY_INDEX_NAMES.opsByTransaction, after);
  }

  /** A participant's last step after applying the outcome (T-40). Returns false if the record did not exist. */
  deleteOp(path: string): Promise<boolean> {
    return this.#store.delete(path);
  }

  /** @param nowMs The publish time, used by `eventsUntil`. */
  async publishSegmentEvent(segment: string, event: TxnEvent, nowMs: number): Promise<void> {
    await this.#appendEvent(paths.segmentEventsPrefix(segment), event, nowMs);
  }

  async publishSubscriptionEvent(segment: string, subscription: string, event: TxnEvent, nowMs: number): Promise<void> {
    await this.#appendEvent(paths.subscriptionEventsPrefix(segment, subscription), event, nowMs);
  }

  /**
   * Calls `onEvent` after events on the segment. Calls may be repeated, coalesced or spurious, and only mean that the
   * headers of open transactions should be read again (T-38). Earlier events are not reported, so start watching before
   * the first scan.
   */
  watchSegment(segment: string, onEvent: () => void): Promise<SequenceWatch> {
    return this.#store.watch(paths.segmentEventsPrefix(segment), onEvent);
  }

  /** Like `watchSegment`, for a subscription on the segment. */
  watchSubscription(segment: string, subscription: string, onEvent: () => void): Promise<SequenceWatch> {
    return this.#store.watch(paths.subscriptionEventsPrefix(segment, subscription), onEvent);
  }

  /** Lists the paths of obsolete events, published at or before `untilMs`, oldest first. */
  async eventsUntil(untilMs: number, limit: number): Promise<readonly string[]> {
    const range = { index: TXN_SECONDARY_INDEX_NAMES.eventsByTime, to: paths.sortableNumberKey(untilMs + 1), limit };
    return (await this.#store.scanIndex(range)).map(({ path }) => path);
  }

  /** Returns false if the event did not exist. */
  deleteEvent(path: string): Promise<boolean> {
    return this.#store.delete(path);
  }

  /** Returns the entry up to which all outcomes are applied (T-46), or undefined if no watermark is stored. */
  async readWatermark(segment: string): Promise<EntryId | undefined> {
    const entry = await this.#segmentStateStore.get(paths.watermarkPath(segment));
    return entry && (decodeRecord(entry.path, entry.value) as EntryId);
  }

  async writeWatermark(segment: string, { ledgerId, entryId }: EntryId): Promise<void> {
    await this.#segmentStateStore.put(paths.watermarkPath(segment), encodeRecord({ ledgerId, entryId }));
  }

  async deleteWatermark(segment: string): Promise<void> {
    await this.#segmentStateStore.delete(paths.watermarkPath(segment));
  }

  /** Writes an abort record. It lasts as long as the transaction's entries, which may outlive the header. */
  async writeAborted(segment: string, { transaction, ledgerId, entryId }: AbortedTransactionRecord): Promise<void> {
    const indexes = [
      {
        index: TXN_SECONDARY_INDEX_NAMES.abortedByPosition,
        key: paths.abortedRecordIndexKey(segment, ledgerId, entryId),
      },
    ];
    const record = { transaction, ledgerId, entryId };
    await this.#segmentStateStore.put(paths.abortedRecordPath(segment, transaction), encodeRecord(record), { indexes });
  }

  /** Lists the segment's abort records in entry order. */
  async abortedOn(segment: string): Promise<readonly AbortedTransactionRecord[]> {
    const range = { index: TXN_SECONDARY_INDEX_NAMES.abortedByPosition, ...paths.abortedRecordKeyRange(segment) };
    return (await this.#segmentStateStore.scanIndex(range)).map(
      ({ path, value }) => decodeRecord(path, value) as AbortedTransactionRecord,
    );
  }

  async deleteAborted(segment: string, transaction: string): Promise<void> {
    await this.#segmentStateStore.delete(paths.abortedRecordPath(segment, transaction));
  }

  /** Returns the last transaction number that the coordinator allocated, or -1n if there is none. */
  async readCounter(coordinator: number): Promise<{ readonly last: bigint; readonly version: number }> {
    const path = paths.transactionIdCounterPath(coordinator);
    const entry = await this.#store.get(path);
    if (entry === undefined) return { last: -1n, version: NO_ENTRY };
    return {
      last: BigInt((decodeRecord(path, entry.value) as { readonly last: string }).last),
      version: entry.version,
    };
  }

  /** @throws PulseworkError STORE_VERSION_CONFLICT after a concurrent allocation. Read the counter again. */
  async writeCounter(coordinator: number, last: bigint, expectedVersion: number): Promise<void> {
    await this.#store.put(paths.transactionIdCounterPath(coordinator), encodeRecord({ last: String(last) }), {
      expectedVersion,
    });
  }

  /** Lists the distinct keys of an index. */
  async #listIndexKeys(index: string): Promise<readonly string[]> {
    const keys: string[] = [];
    for (
      let key = await this.#findNextIndexKey(index);
      key !== undefined;
      key = await this.#findNextIndexKey(index, key)
    ) {
      keys.push(key);
    }
    return keys;
  }

  async #findNextIndexKey(index: string, after?: string): Promise<string | undefined> {
    // This path sorts after the paths of all records.
    const behind = after === undefined ? undefined : { key: after, path: '/~' };
    return (await this.#store.scanIndex({ index, after: behind, limit: 1 }))[0]?.key;
  }

  #putHeader(transaction: string, header: TxnHeader, expectedVersion: number): Promise<number> {
    const options = { expectedVersion, indexes: [indexKeyOfHeader(header)] };
    return this.#store.put(paths.headerPath(transaction), encodeRecord(header), options);
  }

  async #appendEvent(prefix: string, event: TxnEvent, nowMs: number): Promise<void> {
    const indexes = [{ index: TXN_SECONDARY_INDEX_NAMES.eventsByTime, key: paths.sortableNumberKey(nowMs) }];
    await this.#store.append(prefix, encodeRecord(event), { indexes });
  }
}

function indexKeyOfHeader({ state, createdAtMs, timeoutMs, finalizedAtMs }: TxnHeader): IndexKey {
  return state === 'OPEN'
    ? { index: TXN_SECONDARY_INDEX_NAMES.openByDeadline, key: paths.sortableNumberKey(createdAtMs + timeoutMs) }
    : { index: TXN_SECONDARY_INDEX_NAMES.ended, key: paths.finalStateKey(state, finalizedAtMs ?? 0) };
}

function participantIndexKeyOf(op: TxnOp): IndexKey {
  return op.kind === 'WRITE'
    ? { index: TXN_SECONDARY_INDEX_NAMES.writesBySegment, key: paths.segmentKey(op.segment) }
    : { index: TXN_SECONDARY_INDEX_NAMES.acksBySubscription, key: paths.subscriptionKey(op.segment, op.subscription) };
}

function decodeStoredHeader({ path, value, version }: MetadataEntry): StoredHeader {
  return { transaction: paths.transactionOfPath(path), header: decodeRecord(path, value) as TxnHeader, version };
}

function decodeStoredOp<T extends TxnOp>({ path, value }: MetadataEntry): StoredOp<T> {
  return { path, transaction: paths.transactionOfPath(path), op: decodeRecord(path, value) as T };
}
