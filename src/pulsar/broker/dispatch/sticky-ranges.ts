// The selector for sticky Key_Shared (G-09). Consumers choose their slots, and messages in unassigned slots wait.
import { TransportError, describeValue } from '../../../core/base/errors.js';
import {
  HASH_RANGE_SIZE,
  firstRangeEndingAtOrAfter,
  hashRangeSlotOf,
  type KeySelector,
  type HashSlotRange,
} from './key-selector.js';

interface OwnedRange<Owner> extends HashSlotRange {
  readonly owner: Owner;
}

export class StickyRanges<Owner extends { readonly name: string }> implements KeySelector<Owner> {
  readonly #rangesOf: (owner: Owner) => readonly HashSlotRange[];
  /** Ascending, without overlap. */
  #ranges: readonly OwnedRange<Owner>[] = [];

  constructor(rangesOf: (owner: Owner) => readonly HashSlotRange[]) {
    this.#rangesOf = rangesOf;
  }

  slotOf(keyHash: number): number {
    return hashRangeSlotOf(keyHash);
  }

  add(owner: Owner): void {
    const ranges = this.#rangesOf(owner);
    for (const range of ranges) {
      const first = this.#ranges[firstRangeEndingAtOrAfter(this.#ranges, range.start)];
      if (first === undefined || first.start > range.end) continue;
      const text = `${formatSlotRange(range)} of consumer "${owner.name}" overlaps with ${formatSlotRange(first)} of "${first.owner.name}"`;
      throw new TransportError('NOT_ALLOWED', `Range conflict with consumer: ${text}`, { retriable: false });
    }
    const all = [...this.#ranges, ...ranges.map((range) => ({ ...range, owner }))];
    this.#ranges = all.toSorted((a, b) => a.start - b.start);
  }

  remove(owner: Owner): void {
    this.#ranges = this.#ranges.filter((range) => range.owner !== owner);
  }

  select(slot: number): Owner | undefined {
    const range = this.#ranges[firstRangeEndingAtOrAfter(this.#ranges, slot)];
    return range !== undefined && range.start <= slot ? range.owner : undefined;
  }
}

/** Validates a consumer's sticky ranges. */
export function stickyRangeProblems(ranges: unknown): string[] {
  if (!Array.isArray(ranges) || ranges.length === 0) {
    return [`"stickyRanges" must be a non-empty array of { start, end }, got ${describeValue(ranges)}`];
  }
  const problems = ranges
    .filter((range) => !isSlotRange(range))
    .map(
      (range) =>
        `"stickyRanges" must lie within 0 to ${HASH_RANGE_SIZE - 1} with start <= end, got ${describeRange(range)}`,
    );
  if (problems.length > 0) return problems;
  const sorted = (ranges as HashSlotRange[]).toSorted((a, b) => a.start - b.start);
  return sorted
    .slice(1)
    .filter((range, i) => range.start <= (sorted[i]?.end ?? -1))
    .map((range) => `"stickyRanges" must not overlap, got ${formatSlotRange(range)}, which overlaps another range`);
}

function isSlotRange(range: unknown): range is HashSlotRange {
  if (typeof range !== 'object' || range === null) return false;
  const { start, end } = range as Record<keyof HashSlotRange, unknown>;
  const isSlot = (slot: unknown): slot is number =>
    Number.isSafeInteger(slot) && Number(slot) >= 0 && Number(slot) < HASH_RANGE_SIZE;
  return isSlot(start) && isSlot(end) && start <= end;
}

function describeRange(range: unknown): string {
  if (typeof range !== 'object' || range === null) return describeValue(range);
  const { start, end } = range as Record<keyof HashSlotRange, unknown>;
  return `{ start: ${describeValue(start)}, end: ${describeValue(end)} }`;
}

function formatSlotRange({ start, end }: HashSlotRange): string {
  return `[${start}, ${end}]`;
}
