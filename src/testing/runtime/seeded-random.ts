// A replacement for `Math.random` that gives distinct values, and the same ones in every run of a test.
import { SeededRandomValues } from '../../workflow/values/seeded-values.js';

export function seededRandom(seed: string): () => number {
  const values = new SeededRandomValues(seed);
  return () => values.next(0) / 2 ** 32;
}
