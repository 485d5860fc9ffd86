// Measures the work of a function without a clock: the bytes that it allocates, and the items that it may search.
import { getHeapStatistics } from 'node:v8';

/** These can read a whole array without allocating. */
const SEARCHES = ['includes', 'indexOf', 'some', 'every', 'find', 'findIndex', 'reduce', 'unshift'] as const;

export interface Work {
  readonly allocatedBytes: number;
  readonly searchedItems: number;
}

export async function countWork(run: () => unknown): Promise<Work> {
  let searchedItems = 0;
  const originals = SEARCHES.map((name) => [name, Array.prototype[name]] as const);
  for (const [name, original] of originals) {
    Reflect.set(Array.prototype, name, function (this: unknown[], ...args: unknown[]): unknown {
      searchedItems += this.length;
      return Reflect.apply(original, this, args);
    });
  }
  const before = allocatedBytes();
  try {
    await run();
    return { allocatedBytes: allocatedBytes() - before, searchedItems };
  } finally {
    for (const [name, original] of originals) Reflect.set(Array.prototype, name, original);
  }
}

function allocatedBytes(): number {
  return getHeapStatistics().total_allocated_bytes;
}
