// Transaction records and their versioned JSON encoding. Unknown versions are rejected.
import type { EntryId } from '../log/entry.js';
import { PulseworkError, describeValue } from '../../../core/base/errors.js';
import type { FinalState } from './txn-paths.js';

/** A transaction leaves OPEN once, and its state never changes again (T-30). */
export type TransactionState = 'OPEN' | FinalState;

/** The authoritative record of a transaction's state (T-34). */
export interface TxnHeader {
  readonly state: TransactionState;
  /** Counted from `createdAtMs`. */
  readonly timeoutMs: number;
  /** Epoch milliseconds. */
  readonly createdAtMs: number;
  /** Epoch milliseconds; null while OPEN. */
  readonly finalizedAtMs: number | null;
  /** The client that may end the transaction, or null for any client (T-47). */
  readonly owner: string | null;
}

/** Records that the transaction writes to a segment. */
export interface TxnWriteRecord {
  readonly kind: 'WRITE';
  readonly segment: string;
  /** 0 where the operation is written before the entry. */
  readonly ledgerId: number;
  readonly entryId: number;
}

/** Records an individual or cumulative ack in the transaction. */
export interface AckOp {
  readonly kind: 'ACK';
  readonly segment: string;
  readonly subscription: string;
  readonly ledgerId: number;
  readonly entryId: number;
  /** True for a cumulative acknowledgement, else null: there is no false (T-34, T-39). */
  readonly cumulative: true | null;
  /** Which messages of a producer batch; null: the whole entry. Java's records have none (T-42). */
  readonly batch: BatchIndexAcks | null;
}

export interface BatchIndexAcks {
  /** How many messages the entry holds. */
  readonly size: number;
  /** The acknowledged batch indexes. A cumulative ack also lists all earlier indexes of the entry. */
  readonly indexes: readonly number[];
}

/** A transaction's operation on one participant (T-34). */
export type TxnOp = TxnWriteRecord | AckOp;

/** Notifies participants. The header remains authoritative (T-38). */
export interface TxnEvent {
  /** The key of the transaction. */
  readonly transaction: string;
  readonly decision: FinalState;
}

/** Marks a transaction's messages on a segment as aborted. The ids identify its last entry (T-45). */
export interface AbortedTransactionRecord extends EntryId {
  readonly transaction: string;
}

const FORMAT_VERSION = 1;

/** A record of another kind that is kept next to those of transactions. */
export interface GenericTransactionRecord {
  readonly kind: string;
  readonly transaction: string;
}

export function encodeRecord(
  record:
    | TxnHeader
    | TxnOp
    | TxnEvent
    | EntryId
    | AbortedTransactionRecord
    | GenericTransactionRecord
    | { readonly last: string }
    | { readonly topic: string; readonly versions: readonly unknown[] },
): Uint8Array {
  return new TextEncoder().encode(JSON.stringify({ formatVersion: FORMAT_VERSION, ...record }));
}

/** The inverse of `encodeRecord`. The caller knows the record's type. @throws PulseworkError STORE_FORMAT_UNKNOWN */
export function decodeRecord(path: string, value: Uint8Array): object {
  const { formatVersion, ...fields } = parseJson(path, value);
  if (formatVersion === FORMAT_VERSION) return fields;
  const found = formatVersion === undefined ? 'no format version' : `format version ${describeValue(formatVersion)}`;
  throw unknownFormatError(
    path,
    `it has ${found}, but only version ${FORMAT_VERSION} is supported; use the Pulsework release that wrote it`,
  );
}

function parseJson(path: string, value: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    const record: unknown = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(value));
    if (typeof record === 'object' && record !== null) return record as Readonly<Record<string, unknown>>;
  } catch (cause) {
    throw unknownFormatError(path, 'invalid JSON', cause);
  }
  throw unknownFormatError(path, 'not a JSON object');
}

function unknownFormatError(path: string, why: string, cause?: unknown): PulseworkError {
  return new PulseworkError('STORE_FORMAT_UNKNOWN', `transaction record ${JSON.stringify(path)}: ${why}`, { cause });
}
