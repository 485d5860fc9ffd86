// Tracks which replay rules apply to a journal. A journal has format 1 up to its first format marker.
import {
  JOURNAL_FORMAT,
  formatMarker,
  formatOfMarker,
  type JournalEntry,
} from '../../core/records/workflow-journal.js';
import { hasTaggedValue } from '../define/plain-value.js';

/** Rules that hold for a whole run, with the first format in which a run must have started. */
const RUN_RULES = {
  /** Idempotency keys and message ids contain the run's seed. */
  seededIds: 2,
  /** Unanswered remote steps and remote children are sent again. */
  repeatsRequests: 2,
  recordsPatchOnce: 2,
  /** A cancellation that the previous run left in the inbox takes effect before the method starts. */
  inheritsCancellation: 2,
  losingWaitsSkipSignals: 2,
  /** A bug in a branch that nothing awaited blocks the workflow when the method returns. */
  bugBlocksOnReturn: 2,
  /** A bug in any branch, including the loser of a race, blocks the workflow in the same turn. */
  bugBlocksAtOnce: 3,
  /** After the method throws, nothing new starts and no step is retried. */
  failureStopsWork: 3,
  /** Each branch receives the cancellation, and pending work receives it while the run is closing. */
  cancelsEveryBranch: 3,
  /** An update fails if the method throws or continues as new before the handler has finished. */
  exitFailsUpdates: 3,
  runCountsRetries: 3,
  limitsAttributes: 3,
} as const;

/** Rules that hold from a marker of this format on. A format 1 journal is upgraded when it needs one of them. */
const ENTRY_RULES = {
  /** A cancellation stops retries and `continueAsNew`, and a method that has not seen it cannot complete. */
  cancellationPersists: 2,
  copiesResultOnReturn: 2,
  /** Pending work counts as finished only at the end of a turn, once every branch has issued its next command. */
  closesAtEndOfTurn: 2,
} as const;

const UPGRADED_FORMAT = 2;

export type ReplayRule = keyof typeof RUN_RULES | keyof typeof ENTRY_RULES;

export class JournalFormat {
  /** The format in which the run started. */
  readonly #initialFormat: number;
  /** The format at the entry that is being applied. */
  #currentFormat: number;
  #isEmpty: boolean;

  constructor([first]: readonly JournalEntry[]) {
    this.#isEmpty = first === undefined;
    this.#initialFormat = first === undefined ? JOURNAL_FORMAT : (formatOfMarker(first) ?? 1);
    this.#currentFormat = this.#initialFormat;
  }

  has(rule: ReplayRule): boolean {
    return isRunRule(rule) ? this.#initialFormat >= RUN_RULES[rule] : this.#currentFormat >= ENTRY_RULES[rule];
  }

  applyMarker(format: number): void {
    this.#currentFormat = Math.max(this.#currentFormat, format);
  }

  /**
   * Returns the marker to write before a new entry, if any. An older journal is upgraded only when it needs a newer
   * rule, so that older workers can run it for as long as possible.
   */
  markersBefore(entry: JournalEntry, isCancelled: boolean): readonly JournalEntry[] {
    const upgrades = this.#currentFormat < UPGRADED_FORMAT && (isCancelled || needsUpgrade(entry));
    if (!this.#isEmpty && !upgrades) return [];
    this.#isEmpty = false;
    this.applyMarker(UPGRADED_FORMAT);
    return [formatMarker(this.#currentFormat, entry.atMs)];
  }
}

function isRunRule(rule: ReplayRule): rule is keyof typeof RUN_RULES {
  return rule in RUN_RULES;
}

/** Format 1 also lacks tagged values, error fields and late results. */
function needsUpgrade(entry: JournalEntry): boolean {
  if (entry.kind === 'cancelled' || 'late' in entry) return true;
  if (entry.kind === 'failed') return entry.error.fields !== undefined || entry.error.cause !== undefined;
  return 'value' in entry && hasTaggedValue(entry.value);
}
