// Converts between acknowledged log positions, pending entry parts, and stored records keyed by ledger and entry id.
import type { EntryId, MessagePosition } from '../log/entry.js';
import type { AckedEntry } from './pending-ack-store.js';
import type { EntryOrBatchSubset } from '../dispatch/pending-ack-positions.js';

interface BatchSizeLookup {
  /** Returns 0 if the entry is not a batch. */
  batchSizeAt(position: number): number;
}

interface EntryIdLookup extends BatchSizeLookup {
  idOf(position: number): EntryId;
}

interface PositionLookup {
  positionOf(ledgerId: number, entryId: number): number | undefined;
}

/**
 * Groups messages by entry, preserving order. An index into a non-batched entry means the whole entry, and a whole
 * entry supersedes its individual messages.
 */
export function groupByEntry(
  places: readonly MessagePosition[],
  batches: BatchSizeLookup,
): readonly EntryOrBatchSubset[] {
  const byPosition = new Map<number, Set<number> | 'whole'>();
  for (const { position, batchIndex } of places) {
    const part = byPosition.get(position);
    const isSingle = batchIndex >= 0 && batchIndex < batches.batchSizeAt(position);
    if (!isSingle) byPosition.set(position, 'whole');
    else if (part === undefined) byPosition.set(position, new Set([batchIndex]));
    else if (part !== 'whole') part.add(batchIndex);
  }
  return [...byPosition].map(([position, part]) => ({
    position,
    indexes: part === 'whole' ? undefined : [...part].sort((a, b) => a - b),
  }));
}

/** Treats the last message of a batch as the whole entry. */
export function normalizePosition(
  { position, batchIndex }: MessagePosition,
  batches: BatchSizeLookup,
): MessagePosition {
  const isInside = batchIndex >= 0 && batchIndex < batches.batchSizeAt(position) - 1;
  return { position, batchIndex: isInside ? batchIndex : -1 };
}

export function toAckedEntry({ position, indexes }: EntryOrBatchSubset, ids: EntryIdLookup): AckedEntry {
  return { ...ids.idOf(position), batch: indexes === undefined ? null : { size: ids.batchSizeAt(position), indexes } };
}

/** Converts a cumulative ack, listing all batch indexes up to its own. Expects a result of `normalizePosition`. */
export function toCumulativeAckedEntry({ position, batchIndex }: MessagePosition, ids: EntryIdLookup): AckedEntry {
  const indexes = batchIndex < 0 ? undefined : Array.from({ length: batchIndex + 1 }, (_, index) => index);
  return toAckedEntry({ position, indexes }, ids);
}

/** Returns undefined if the entry was trimmed. */
export function fromAckedEntry(
  { ledgerId, entryId, batch }: AckedEntry,
  positions: PositionLookup,
): EntryOrBatchSubset | undefined {
  const position = positions.positionOf(ledgerId, entryId);
  return position === undefined ? undefined : { position, indexes: batch?.indexes };
}

/** Returns undefined if the entry was trimmed. */
export function cumulativeAckPositionOf(
  { ledgerId, entryId, batch }: AckedEntry,
  positions: PositionLookup,
): MessagePosition | undefined {
  const position = positions.positionOf(ledgerId, entryId);
  return position === undefined ? undefined : { position, batchIndex: batch?.indexes.at(-1) ?? -1 };
}
