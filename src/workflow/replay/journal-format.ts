// Tracks which replay rules apply to a journal. A journal has format 1 up to its first format marker.
//
// A new run starts in format 4. It gets a format 5 marker only when it does something that release 1.1 would replay
// differently, a format 6 marker only when release 1.2 would, and a format 7 marker only when release 1.3 would. The
// folder `released` contains the patch, random value and retry rules of formats 1 to 3.
import {
  INITIAL_JOURNAL_FORMAT,
  createFormatVersionEntry,
  readFormatVersion,
  type CommandEntry,
  type JournalEntry,
} from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { containsNonJsonType } from '../define/plain-value.js';

/** Rules that hold for a whole run, with the first format in which a run must have started. */
const MIN_INITIAL_FORMAT_BY_RULE = {
  /** Idempotency keys and message ids contain the run's seed. */
  seededIds: 2,
  /** Unanswered remote steps and remote children are sent again. */
  repeatsRequests: 2,
  recordsPatchOnce: 2,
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
  /** A command that waits for something else than the recorded one does not match it. */
  comparesAwaits: 3,
  /**
   * The journal records the output of schemas, and the turn of each command and patch. Random values depend on turns,
   * and a retry keeps turns. The folder `released` holds the earlier rules.
   */
  recordsDecisions: 4,
  /** Remote steps and the handles of children name their run. */
  addressesRuns: 4,
  /** `graceMs` applies, and code that runs long after its deadline is reported. */
  boundsDeadlines: 4,
  /** A nested scope rejects as cancelled when an enclosing scope times out. */
  ownsDeadlineErrors: 4,
  /** A flow call in an ended scope rejects. Before, it never settled. */
  rejectsInEndedScope: 4,
  /** A cancellation stops a remote step as it stops a local one, and a late result is compensated. */
  stopsRemoteSteps: 4,
} as const;

/** Rules that hold from a marker of this format on. A format 1 journal is upgraded when it needs one of them. */
const MIN_CURRENT_FORMAT_BY_RULE = {
  /** A cancellation stops retries and `continueAsNew`, and a method that has not seen it cannot complete. */
  cancellationPersists: 2,
  copiesResultOnReturn: 2,
  /** Pending work counts as finished only at the end of a turn, once every branch has issued its next command. */
  closesAtEndOfTurn: 2,
  /** The loser of a race opens again when the code awaits it. */
  reopensRaceLosers: 5,
} as const;

const UPGRADE_TARGET_FORMAT = 2;

export type ReplayRule = keyof typeof MIN_INITIAL_FORMAT_BY_RULE | keyof typeof MIN_CURRENT_FORMAT_BY_RULE;

export class JournalFormat {
  /** The format in which the run started. */
  #initialFormat: number = INITIAL_JOURNAL_FORMAT;
  /** The format at the entry that is being applied. */
  #currentFormat: number = INITIAL_JOURNAL_FORMAT;
  #isJournalEmpty = true;
  #requiredFormat = 1;

  constructor(journal: readonly JournalEntry[] = []) {
    this.expect(journal);
  }

  /** Call when the replay begins. */
  expect([first]: readonly JournalEntry[]): void {
    this.#isJournalEmpty = first === undefined;
    this.#initialFormat = first === undefined ? INITIAL_JOURNAL_FORMAT : (readFormatVersion(first) ?? 1);
    this.#currentFormat = this.#initialFormat;
  }

  has(rule: ReplayRule): boolean {
    return dependsOnInitialFormat(rule)
      ? this.#initialFormat >= MIN_INITIAL_FORMAT_BY_RULE[rule]
      : this.#currentFormat >= MIN_CURRENT_FORMAT_BY_RULE[rule];
  }

  /** Call when the run does something that a worker which reads only an older format would replay differently. */
  require(format: number): void {
    this.#requiredFormat = Math.max(this.#requiredFormat, format);
  }

  /** Returns the marker that keeps those workers away, unless the journal has it. */
  requiredMarkers(atMs: number): readonly CommandEntry[] {
    return this.#currentFormat < this.#requiredFormat ? [createFormatVersionEntry(this.#requiredFormat, atMs)] : [];
  }

  applyFormatMarker(format: number): void {
    this.#currentFormat = Math.max(this.#currentFormat, format);
  }

  /**
   * Returns the marker to write before a new entry, if any. An older journal is upgraded only when it needs a newer
   * rule, so that older workers can run it for as long as possible.
   */
  formatVersionEntriesToWriteBefore(entry: JournalEntry, isCancelled: boolean): readonly JournalEntry[] {
    const upgrades = this.#currentFormat < UPGRADE_TARGET_FORMAT && (isCancelled || needsFormatUpgrade(entry));
    if (!this.#isJournalEmpty && !upgrades) return [];
    this.#isJournalEmpty = false;
    this.applyFormatMarker(UPGRADE_TARGET_FORMAT);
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
