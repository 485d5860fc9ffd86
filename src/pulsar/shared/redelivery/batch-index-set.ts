// Tracks which messages of an entry await redelivery. The broker redelivers whole entries (N-22); the scope determines
// which acknowledgements cancel the request (N-27).

/** WHOLE_ENTRY, one batch index, or sorted indexes. A single number avoids allocating an array. */
export type BatchIndexSet = number | readonly number[];

/** Also the batch index of a message that is not in a batch. */
export const WHOLE_ENTRY = -1;

export function indexSetOf(batchIndex: number): BatchIndexSet {
  return batchIndex < 0 ? WHOLE_ENTRY : batchIndex;
}

/** Adds an index to a scope. WHOLE_ENTRY already includes every index. */
export function withIndex(scope: BatchIndexSet, batchIndex: number): BatchIndexSet {
  if (batchIndex < 0) return WHOLE_ENTRY;
  if (hasIndex(scope, batchIndex)) return scope;
  const indexes = typeof scope === 'number' ? [scope] : scope;
  const at = indexes.findIndex((index) => index > batchIndex);
  return indexes.toSpliced(at < 0 ? indexes.length : at, 0, batchIndex);
}

/** Removes an index. Returns undefined if none remains. WHOLE_ENTRY is unchanged. */
export function withoutIndex(scope: BatchIndexSet, batchIndex: number): BatchIndexSet | undefined {
  return filterIndexes(scope, (index) => index !== batchIndex);
}

/** Removes all indexes up to `batchIndex`. Returns undefined if none remains. */
export function withoutIndexesUpTo(scope: BatchIndexSet, batchIndex: number): BatchIndexSet | undefined {
  return filterIndexes(scope, (index) => index > batchIndex);
}

export function hasIndex(scope: BatchIndexSet, batchIndex: number): boolean {
  if (typeof scope === 'number') return scope === WHOLE_ENTRY || scope === batchIndex;
  return scope.includes(batchIndex);
}

function filterIndexes(scope: BatchIndexSet, keep: (index: number) => boolean): BatchIndexSet | undefined {
  if (scope === WHOLE_ENTRY) return scope;
  if (typeof scope === 'number') return keep(scope) ? scope : undefined;
  const indexes = scope.filter(keep);
  return indexes.length > 1 ? indexes : indexes[0];
}
