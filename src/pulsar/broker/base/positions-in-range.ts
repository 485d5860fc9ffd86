// Finds tracked positions in a range by scanning the range or the tracked set, whichever is smaller. This bounds the
// cost of a cumulative acknowledgement by the number of entries it covers.

/** Returns the keys of `tracked` in the inclusive range. */
export function positionsInRange(tracked: ReadonlyMap<number, unknown>, from: number, to: number): number[] {
  if (tracked.size < to - from) return [...tracked.keys()].filter((position) => position >= from && position <= to);
  const positions: number[] = [];
  for (let position = from; position <= to; position++) if (tracked.has(position)) positions.push(position);
  return positions;
}
