// Where the records of transactions lie in a metadata store, and under which keys they are found again: the layout of
// PIP-473 as merged (T-31). Names in paths and keys are URL-encoded, for they contain `://`, `/` and `:` (T-32).
//
//   /txn/id/<transaction>                               header        by deadline while OPEN, then by final state
//   /txn/op/<transaction>-<number>                      operation     by transaction, and by segment or subscription
//   /txn/segment-events/<segment>-<number>              event         by time
//   /txn/subscription-events/<segment>:<sub>-<number>   event         by time
//   /txn/segment-state/watermark/<segment>              place up to which the outcome of every entry is in effect
//   /txn/segment-state/aborted/<segment>:<transaction>  aborted there    by the place of its last entry
//   /txn/tc-seq/<coordinator>                           the last number that a coordinator gave
import { PulseworkError, describeValue } from '../../../core/base/errors.js';
import { checkMetadataName } from '../../../core/formats/metadata-rules.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';

/** How a transaction ended. */
export type FinalState = 'COMMITTED' | 'ABORTED';

/** Names of the secondary indexes (T-33). */
export const TXN_SECONDARY_INDEX_NAMES = {
  /** Key `segmentKey`: WRITE operations. */
  writesBySegment: 'idx:writes-by-segment',
  /** Key `subscriptionKey`: ACK operations. */
  acksBySubscription: 'idx:acks-by-segment-subscription',
  /** Key: the transaction. All operations. */
  opsByTransaction: 'idx:ops-by-txn',
  /** Key `sortableNumberKey` of created + timeout: OPEN headers. */
  openByDeadline: 'idx:txn-by-deadline',
  /** Key `finalStateKey`: headers that are not OPEN. */
  ended: 'idx:txn-by-final-state',
  /** Key `abortedRecordIndexKey`: for the transaction buffer. */
  abortedByPosition: 'idx:txn-aborted-by-position',
  /** Key `sortableNumberKey` of the time of publishing. Not in the merged layout, which keeps events for ever. */
  eventsByTime: 'idx:txn-event-by-time',
} as const;

const SORTABLE_NUMBER_WIDTH = 20;
const MAX_UINT64 = 2n ** 64n - 1n;

/** The inverse of `transactionKey`. @throws PulseworkError STORE_FORMAT_UNKNOWN for a malformed key. */
export function parseTransactionKey(key: string): TransactionId {
  const match = /^(0|[1-9]\d*)_(0|[1-9]\d*)$/.exec(key);
  const mostBits = BigInt(match?.[1] ?? -1);
  const leastBits = BigInt(match?.[2] ?? -1);
  if (match === null || mostBits > MAX_UINT64 || leastBits > MAX_UINT64) {
    throw new PulseworkError(
      'STORE_FORMAT_UNKNOWN',
      `a transaction key must have the form <most>_<least>, got ${describeValue(key)}`,
    );
  }
  return { mostBits, leastBits };
}

export function headerPath(transaction: string): string {
  return `/txn/id/${transaction}`;
}

/** Operations are stored at `<prefix>-<number>`. */
export function operationPathPrefix(transaction: string): string {
  return `/txn/op/${transaction}`;
}

/** The path prefix of events for the segment's owner. */
export function segmentEventsPrefix(segment: string): string {
  return `/txn/segment-events/${segmentKey(segment)}`;
}

/** The path prefix of events for the subscription's owner. */
export function subscriptionEventsPrefix(segment: string, subscription: string): string {
  return `/txn/subscription-events/${subscriptionKey(segment, subscription)}`;
}

/** The children of this path are named by segment key. */
export const WATERMARKS_PATH = '/txn/segment-state/watermark';

export function watermarkPath(segment: string): string {
  return `${WATERMARKS_PATH}/${segmentKey(segment)}`;
}

/** The names of this path's children start with a segment key and `:`. */
export const ABORTED_RECORDS_PATH = '/txn/segment-state/aborted';

export function abortedRecordPath(segment: string, transaction: string): string {
  return `${ABORTED_RECORDS_PATH}/${segmentKey(segment)}:${transaction}`;
}

export function transactionIdCounterPath(coordinator: number): string {
  return `/txn/tc-seq/${coordinator}`;
}

/** Extracts the transaction key from the path of a header or an operation (T-32). */
export function transactionOfPath(path: string): string {
  const name = path.slice(path.lastIndexOf('/') + 1);
  const dash = name.lastIndexOf('-');
  return dash < 0 ? name : name.slice(0, dash);
}

export function segmentKey(segment: string): string {
  return urlEncodeName('a segment', segment);
}

/** Returns `<segment>:<subscription>`. Both parts are encoded, so neither contains `:`. */
export function subscriptionKey(segment: string, subscription: string): string {
  return `${segmentKey(segment)}:${urlEncodeName('a subscription', subscription)}`;
}

/** The inverse of `segmentKey`. */
export function parseSegmentKey(key: string): string {
  return decodeURIComponent(key.replaceAll('+', '%20'));
}

/** The inverse of `subscriptionKey`. Returns undefined for a segment key. */
export function parseSubscriptionKey(
  key: string,
): { readonly topic: string; readonly subscription: string } | undefined {
  const [topic, subscription] = key.split(':');
  if (topic === undefined || subscription === undefined) return undefined;
  return { topic: parseSegmentKey(topic), subscription: parseSegmentKey(subscription) };
}

/** Pads the integer part of a non-negative number to 20 digits, so that string order matches numeric order. */
export function sortableNumberKey(value: number): string {
  return String(Math.floor(value)).padStart(SORTABLE_NUMBER_WIDTH, '0');
}

/** `<STATE>:<milliseconds>`. */
export function finalStateKey(state: FinalState, finalizedAtMs: number): string {
  return `${state}:${sortableNumberKey(finalizedAtMs)}`;
}

/** Returns `<segment>:<ledger>:<entry>`, which sorts a segment's entries by position. */
export function abortedRecordIndexKey(segment: string, ledgerId: number, entryId: number): string {
  return `${segmentKey(segment)}:${sortableNumberKey(ledgerId)}:${sortableNumberKey(entryId)}`;
}

/** Returns the range of `abortedRecordIndexKey` values for one segment. */
export function abortedRecordKeyRange(segment: string): { readonly from: string; readonly to: string } {
  const key = segmentKey(segment);
  // `;` follows `:` in ASCII.
  return { from: `${key}:`, to: `${key};` };
}

/** Encodes like Java's URLEncoder, so that paths match Pulsar's. @throws ConfigurationError for an invalid name. */
function urlEncodeName(what: string, name: string): string {
  checkMetadataName(what, name);
  return encodeURIComponent(name)
    .replaceAll('%20', '+')
    .replace(/[!'()~]/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
}
