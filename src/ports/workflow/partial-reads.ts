// The rules for reading a part of an inbox, of a stream or of the expired signals, shared by all stores.
import type { ReadLimits, StoredStreamBatch, WorkflowSnapshot } from './workflow-store.js';

export type ReadStart = NonNullable<ReadLimits['since']>;
export type ReadPositions = NonNullable<WorkflowSnapshot['positions']>;

/** @param seqs ascending */
export function toSeqRanges(seqs: readonly number[]): ReadPositions['inboxRanges'] {
  const ranges: [number, number][] = [];
  for (const seq of seqs) {
    const last = ranges.at(-1);
    if (last?.[1] === seq - 1) last[1] = seq;
    else ranges.push([seq, seq]);
  }
  return ranges;
}

/** Applies `StreamRange.maxBytes`. @param readJson called only for the batches of the page */
export function readStreamPage(
  seqs: readonly number[],
  readJson: (seq: number) => string,
  maxBytes: number = Infinity,
): readonly StoredStreamBatch[] {
  const page: StoredStreamBatch[] = [];
  let bytes = 0;
  for (const seq of seqs) {
    const json = readJson(seq);
    const batch = { ...(JSON.parse(json) as StoredStreamBatch), seq };
    bytes += Buffer.byteLength(json);
    if (bytes >= maxBytes && page.length > 0) return [...page, { ...batch, fillsPage: true }];
    page.push(batch);
  }
  return page;
}

/** Applies the `maxBytes` of `listExpiredSignals`. */
export function takeUpToBytes<Item>(
  items: readonly Item[],
  bytesOf: (item: Item) => number,
  maxBytes: number = Infinity,
): readonly Item[] {
  let bytes = 0;
  for (const [index, item] of items.entries()) {
    bytes += bytesOf(item);
    if (bytes >= maxBytes) return items.slice(0, index + 1);
  }
  return items;
}
