// Binary search.

/** Binary search for the first index at which `holds` is true. Returns `length` if there is none. */
export function bisectFirstIndex(length: number, holds: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
