// Finds the most common of some failure reasons. Reasons that differ only in their numbers and ids count as one.

/** Keeps the cost of a very long error low. */
const COMPARED_LENGTH = 200;

export interface CountedReason {
  /** One example. */
  readonly reason: string;
  readonly count: number;
}

/** The first reason wins a tie. Ignores the empty reasons, whose text has expired. */
export function mostCommonReason(reasons: readonly CountedReason[]): CountedReason | undefined {
  const byKind = new Map<string, CountedReason>();
  for (const { reason, count } of reasons.filter((each) => each.reason !== '')) {
    const kind = reason.slice(0, COMPARED_LENGTH).replaceAll(/[\w-]+/g, (word) => (/\d/.test(word) ? '#' : word));
    const known = byKind.get(kind) ?? { reason, count: 0 };
    byKind.set(kind, { reason: known.reason, count: known.count + count });
  }
  return [...byKind.values()].sort((a, b) => b.count - a.count)[0];
}
