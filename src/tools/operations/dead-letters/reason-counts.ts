// Counts the distinct reasons of selected letters, so that an operator sees them before a change.
import { normalizeReason } from './fingerprint.js';
import type { DeadLetterResult } from './types.js';

type ReasonCountList = NonNullable<DeadLetterResult['reasons']>;

const MAX_NORMALIZED_REASONS = 1_000;
/** Beyond this, the reasons of one kind differ by an id, and one example stands for all. */
const MAX_TEXTS_PER_NORMALIZED_REASON = 3;
const MAX_LISTED_REASONS = 20;

export class ReasonCounts {
  /** By normalised reason. */
  readonly #byNormalizedReason: Map<string, { count: number; readonly variants: Map<string, number> }> = new Map();

  add(reason: string): void {
    const name = normalizeReason(reason);
    const kind = this.#byNormalizedReason.get(name) ?? { count: 0, variants: new Map<string, number>() };
    if (kind.count === 0 && this.#byNormalizedReason.size >= MAX_NORMALIZED_REASONS) return;
    this.#byNormalizedReason.set(name, kind);
    kind.count += 1;
    if (kind.variants.size <= MAX_TEXTS_PER_NORMALIZED_REASON) {
      kind.variants.set(reason, (kind.variants.get(reason) ?? 0) + 1);
    }
  }

  result(): ReasonCountList {
    const reasons = [...this.#byNormalizedReason.values()].flatMap(({ count, variants }): ReasonCountList => {
      const all = [...variants].map(([reason, own]) => ({ reason, count: own, isExample: false }));
      return all.length <= MAX_TEXTS_PER_NORMALIZED_REASON
        ? all
        : all.slice(0, 1).map(({ reason }) => ({ reason, count, isExample: true }));
    });
    return reasons.sort((a, b) => b.count - a.count).slice(0, MAX_LISTED_REASONS);
  }
}
