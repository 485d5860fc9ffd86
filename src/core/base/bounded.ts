// Keeps a Map or Set within a size limit.

interface InsertionOrderedCollection<Key> {
  readonly size: number;
  keys(): Iterable<Key>;
  delete(key: Key): unknown;
}

/**
 * Removes the earliest inserted entries until at most `limit` remain.
 * @param evict runs in place of `delete` for an entry that needs cleanup, and must remove that entry
 */
export function evictOldest<Key>(
  collection: InsertionOrderedCollection<Key>,
  limit: number,
  evict?: (key: Key) => void,
): void {
  if (collection.size <= limit) return;
  for (const key of collection.keys()) {
    if (evict === undefined) collection.delete(key);
    else evict(key);
    if (collection.size <= limit) return;
  }
}
