// Keeps caches and collections within a size limit.
import { LRUCache } from 'lru-cache';

type CachedValue = object | string | number | bigint | boolean;

/** A cache that evicts the least recently used entry beyond `maxEntries`. */
export function countedCache<Value extends CachedValue>(maxEntries: number): LRUCache<string, Value> {
  // The option `max` would allocate room for every entry at once, and most of these caches stay nearly empty.
  return new LRUCache({ maxSize: maxEntries, sizeCalculation: () => 1 });
}

/**
 * A cache that evicts the least recently used entries beyond `maxBytes`. Each `set` needs a `size` of at least 1, and
 * a value above the limit only removes the key's earlier one.
 */
export function sizedCache<Value extends CachedValue>(maxBytes: number): LRUCache<string, Value> {
  return new LRUCache({ maxSize: Math.ceil(maxBytes) });
}

interface InsertionOrderedCollection<Key> {
  readonly size: number;
  keys(): Iterable<Key>;
  delete(key: Key): unknown;
}

/**
 * Removes the earliest inserted entries until at most `limit` remain. It suits a collection that is small or seldom
 * full, and whose order matters. Each eviction steps over the entries that were deleted before it, so a cache needs
 * `countedCache`.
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
