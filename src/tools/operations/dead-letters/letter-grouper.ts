// Counts dead letters by topic, handler, cause and fingerprint.
import { truncateErrorText } from '../../../core/outcome/failure-report.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetterGroup, DeadLetterGroups } from './types.js';

const MAX_GROUPS = 10_000;

export class LetterGrouper {
  readonly #groups: Map<string, { -readonly [K in keyof DeadLetterGroup]: DeadLetterGroup[K] }> = new Map();
  readonly #masksFingerprints: boolean;
  #ungroupedCount = 0;

  constructor({ masksFingerprints = false } = {}) {
    this.#masksFingerprints = masksFingerprints;
  }

  /** Returns the letter's group, which later calls update, or undefined if there are too many groups. */
  add(letter: StoredLetter): DeadLetterGroup | undefined {
    const { handler, cause, failedAtMs } = letter;
    const fingerprint = this.#masksFingerprints ? letter.redactedFingerprint : letter.fingerprint;
    const { topic } = letter.queue;
    const key = `${topic}\n${handler}\n${cause}\n${fingerprint}`;
    const group = this.#groups.get(key);
    if (group !== undefined) {
      group.count += 1;
      group.firstFailedAtMs = Math.min(group.firstFailedAtMs, failedAtMs);
      group.lastFailedAtMs = Math.max(group.lastFailedAtMs, failedAtMs);
    } else if (this.#groups.size < MAX_GROUPS) {
      const reason = letter.reason && truncateErrorText(letter.reason);
      const exampleId = letter.id;
      const times = { firstFailedAtMs: failedAtMs, lastFailedAtMs: failedAtMs };
      this.#groups.set(key, { topic, handler, cause, fingerprint, count: 1, ...times, reason, exampleId });
    } else this.#ungroupedCount += 1;
    return group ?? this.#groups.get(key);
  }

  result(): DeadLetterGroups {
    return { groups: [...this.#groups.values()].sort((a, b) => b.count - a.count), ungrouped: this.#ungroupedCount };
  }
}
