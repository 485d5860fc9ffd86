// Trades more frequent garbage collection for less resident memory.
import { setFlagsFromString } from 'node:v8';

const V8_HEAP_GROWING_PERCENT = 50;

/**
 * By default V8 lets the heap reach up to four times its live size between full collections.
 * This setting affects the whole process, so only commands may call it. It does not cap the heap.
 */
export function limitHeapGrowth(percent: number = V8_HEAP_GROWING_PERCENT): void {
  setFlagsFromString(`--heap-growing-percent=${percent}`);
}
