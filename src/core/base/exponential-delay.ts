// The one formula for a delay that grows with each failure.

/**
 * Returns `firstMs` multiplied `steps` times by `factor`, and at most `maxMs`. Workflow replay depends on these values.
 * @param steps 0 or less for the first delay
 */
export function exponentialDelayMs(steps: number, firstMs: number, maxMs: number, factor = 2): number {
  // A large power overflows to Infinity, which `maxMs` caps, but which would turn 0 into NaN.
  return firstMs === 0 ? 0 : Math.min(firstMs * factor ** Math.max(0, steps), maxMs);
}
