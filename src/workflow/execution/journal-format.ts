// Tracks the format of one journal: which replay rules apply to it, and which marker it still needs.
//
// `journal-features.ts` has the numbers. The folder `released` has the earlier rules for patches, random values and
// retries.
import {
  FORMAT_BY_FEATURE,
  MIN_CURRENT_FORMAT_BY_RULE,
  MIN_INITIAL_FORMAT_BY_RULE,
  UNMARKED_FORMAT,
  type JournalFeature,
} from '../../core/formats/journal-features.js';
import {
  createFormatVersionEntry,
  formatOfEntry,
  type CommandEntry,
  type JournalEntry,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { containsNonJsonType, containsTemporalValue } from '../define/plain-value.js';

export type ReplayRule = keyof typeof MIN_INITIAL_FORMAT_BY_RULE | keyof typeof MIN_CURRENT_FORMAT_BY_RULE;

export class JournalFormat {
  /** The format in which the run started. */
  #initialFormat: number = FORMAT_BY_FEATURE.newRun;
  /** The format at the entry that is being applied. */
  #currentFormat: number = FORMAT_BY_FEATURE.newRun;
  #isJournalEmpty = true;
  #requiredFormat: number = UNMARKED_FORMAT;

  constructor(journal: readonly JournalEntry[] = []) {
    this.expect(journal);
  }

  /** Call when the replay begins. */
  expect([first]: readonly JournalEntry[]): void {
    this.#isJournalEmpty = first === undefined;
    this.#initialFormat = first === undefined ? FORMAT_BY_FEATURE.newRun : formatOfEntry(first);
    this.#currentFormat = this.#initialFormat;
  }

  has(rule: ReplayRule): boolean {
    return dependsOnInitialFormat(rule)
      ? this.#initialFormat >= MIN_INITIAL_FORMAT_BY_RULE[rule]
      : this.#currentFormat >= MIN_CURRENT_FORMAT_BY_RULE[rule];
  }

  /** Call when the run does something that the rules of an earlier format would replay differently. */
  require(feature: JournalFeature): void {
    this.#requiredFormat = Math.max(this.#requiredFormat, FORMAT_BY_FEATURE[feature]);
  }

  /** Call for stored data that the code receives. */
  requireFor(stored: unknown): void {
    if (containsTemporalValue(stored)) this.require('temporalValue');
  }

  /** Returns the marker for the required features, unless the journal has it. */
  requiredMarkers(atMs: number): readonly CommandEntry[] {
    return this.#currentFormat < this.#requiredFormat ? [createFormatVersionEntry(this.#requiredFormat, atMs)] : [];
  }

  applyFormatMarker(format: number): void {
    this.#currentFormat = Math.max(this.#currentFormat, format);
  }

  /** Returns the marker to write before a new entry, if any. A format 1 journal is upgraded when it needs a newer rule. */
  formatVersionEntriesToWriteBefore(entry: JournalEntry, isCancelled: boolean): readonly JournalEntry[] {
    // The marker must not wait for the entry's turn, which a paused or blocked run does not take.
    const hasTemporalValue = !this.#isJournalEmpty && containsTemporalValue(entry);
    const target = FORMAT_BY_FEATURE[hasTemporalValue ? 'temporalValue' : 'upgradeOfUnmarkedRun'];
    const upgrades = this.#currentFormat < target && (hasTemporalValue || isCancelled || needsFormatUpgrade(entry));
    if (!this.#isJournalEmpty && !upgrades) return [];
    this.#isJournalEmpty = false;
    this.applyFormatMarker(target);
    return [createFormatVersionEntry(this.#currentFormat, entry.atMs)];
  }
}

/** The value of `flow.run`. */
export function flowRunNumber({ run, retries = 0, runOffset = 0 }: WorkflowRecord, format: JournalFormat): number {
  return run - (format.has('runCountsRetries') ? runOffset : retries);
}

function dependsOnInitialFormat(rule: ReplayRule): rule is keyof typeof MIN_INITIAL_FORMAT_BY_RULE {
  return rule in MIN_INITIAL_FORMAT_BY_RULE;
}

/** Format 1 also lacks tagged values, error fields and late results. */
function needsFormatUpgrade(entry: JournalEntry): boolean {
  if (entry.kind === 'cancelled' || 'late' in entry) return true;
  if (entry.kind === 'failed') return entry.error.fields !== undefined || entry.error.cause !== undefined;
  return 'value' in entry && containsNonJsonType(entry.value);
}
