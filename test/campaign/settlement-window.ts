// Varies the settlement window between campaign runs, without changing the rest of a seed's program.

/** An odd length, so that the window does not follow other choices that cycle with the seed. */
const WINDOWS: readonly (number | undefined)[] = [undefined, 0, undefined, 1, undefined, 4, undefined];

/** The `maxPendingSettlements` of a run. Most runs use the default. */
export function settlementWindowOf(seed: number): number | undefined {
  return WINDOWS[seed % WINDOWS.length];
}
