// Notices when this process is close to the limit of its heap or its container. It looks after garbage collections, so
// it needs no timer, and an idle process does nothing.
import { PerformanceObserver } from 'node:perf_hooks';
import { setMemoryCheck } from '../core/base/loaded-bytes.js';
import { readContainerUse, readHeapUse, type MemoryUse } from './process-usage.js';

/** V8 collects halfway between the live size and the limit, so garbage alone does not fill this much. */
const LOW_AT_HEAP_RATIO = 0.8;
/** Values of 90 KB leave 30% of each page empty. The pages of a healthy worker reach about 90% of the limit. */
const LOW_AT_HEAP_PAGES_RATIO = 0.95;
const LOW_AT_CONTAINER_RATIO = 0.85;

export interface LowMemory extends MemoryUse {
  readonly limit: 'heap' | 'container';
}

interface MemoryListener {
  onLowMemory(low: LowMemory): void;
}

/** Weak, because tests abandon runtimes without closing them. */
const listeners = new Set<WeakRef<MemoryListener>>();
let observer: PerformanceObserver | undefined;

/** @returns the function that stops watching */
export function watchMemory(listener: MemoryListener): () => void {
  const reference = new WeakRef(listener);
  if (listeners.size === 0) {
    observer ??= new PerformanceObserver(checkMemory);
    observer.observe({ entryTypes: ['gc'] });
  }
  setMemoryCheck(checkMemory);
  listeners.add(reference);
  return () => remove(reference);
}

function checkMemory(): void {
  const low = findLowMemory();
  if (low === undefined) return;
  for (const reference of listeners) {
    const listener = reference.deref();
    if (listener === undefined) remove(reference);
    else listener.onLowMemory(low);
  }
}

function remove(reference: WeakRef<MemoryListener>): void {
  const wasListening = listeners.delete(reference);
  if (wasListening && listeners.size === 0) observer?.disconnect();
}

function findLowMemory(): LowMemory | undefined {
  try {
    const { usedBytes, pageBytes, limitBytes } = readHeapUse();
    if (usedBytes >= limitBytes * LOW_AT_HEAP_RATIO) return { limit: 'heap', usedBytes, limitBytes };
    if (pageBytes >= limitBytes * LOW_AT_HEAP_PAGES_RATIO) return { limit: 'heap', usedBytes: pageBytes, limitBytes };
    const all = readContainerUse();
    return all.usedBytes >= all.limitBytes * LOW_AT_CONTAINER_RATIO ? { limit: 'container', ...all } : undefined;
  } catch {
    // Reading the resident size fails without /proc or a free file descriptor.
    return undefined;
  }
}
