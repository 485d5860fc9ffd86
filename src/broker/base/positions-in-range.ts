// Finds tracked positions in a range by scanning the range or the tracked set, whichever is smaller. This bounds the
// cost of a cumulative acknowledgement by the number of entries it covers.

/** Returns the keys of `kept` in the inclusive range. */
export function positionsInRange(kept: ReadonlyMap<number, unknown>, from: number, to: number): number[] {
  if (kept.size < to - from) return [...kept.keys()].filter((position) => position >= from && position <= to);
  const positions: number[] = [];
  for (let position = from; position <= to; position++) if (kept.has(position)) positions.push(position);
  return positions;
}
