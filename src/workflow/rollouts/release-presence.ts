// Tells a worker what the other live workers of a workflow type have in their code, and tells them what it has. The
// workflow version cannot say this for an input field, a limit or a trigger's schema.
//
// With that list, a worker leaves a run to the workers with its input field (`handover.ts`), applies the strictest limit
// (`limits/live-limits.ts`), and defers a trigger message that another release may accept
// (`intake/trigger-schemas.ts`).
import { minutes, seconds } from '../../core/base/options.js';
import { shareReads } from '../../core/base/async/share-reads.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import { SHARED_LIST_RETRY_MS, type SharedList } from '../storage/internal/shared-list.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import {
  nextQuestionMs,
  reviseEntries,
  type PresenceEntry,
  type PresenceReader,
  type ReleaseTrait,
} from './presence-entries.js';

/** How long a busy worker relies on what it has read. */
const MAX_VIEW_AGE_MS = seconds(5);
const MIN_ANSWER_TIME_MS = seconds(10);
/** Workers that scan less often cannot answer, or take over a run, in a useful time. */
const MAX_SCAN_INTERVAL_MS = minutes(2);

export interface PresenceDependencies {
  readonly clock: Clock;
  readonly owner: string;
  readonly scanIntervalMs: number;
  readonly records: WorkflowRecords;
}

export type LiveTrait = ReleaseTrait & {
  readonly isOwn: boolean;
  /** A question has gone unanswered, so its workers have stopped or are restarting. */
  readonly isSilent: boolean;
};

export class ReleasePresence {
  readonly #stored: SharedList<PresenceEntry>;
  readonly #deps: PresenceDependencies;
  readonly #ownTraits: Set<string> = new Set();
  readonly #nextRead: Alarm;
  readonly #read: () => Promise<void> = shareReads(() => this.#readAndRevise());
  #traits: readonly LiveTrait[] = [];
  #readMs = -Infinity;
  #isStarting = true;
  #isEnabled: boolean;

  /** @param traits what is known of this worker's code before it runs */
  constructor(workflow: string, traits: readonly ReleaseTrait[], deps: PresenceDependencies) {
    this.#stored = deps.records.quiet.sharedList('releases', workflow);
    this.#deps = deps;
    this.#isEnabled = deps.scanIntervalMs <= MAX_SCAN_INTERVAL_MS;
    this.#nextRead = new Alarm(deps.clock, () => this.#readInBackground());
    for (const trait of traits) this.#ownTraits.add(JSON.stringify(trait));
  }

  /** The traits of all live workers as of the latest read, oldest first. */
  get traits(): readonly LiveTrait[] {
    return this.#traits;
  }

  /** Updates `traits`. @throws store errors */
  async refresh(): Promise<void> {
    if (this.#isEnabled) await this.#read();
  }

  /** Returns a promise if `traits` is more than a few seconds old. @throws store errors */
  refreshIfOld(): Promise<void> | undefined {
    return this.#isEnabled && this.#deps.clock.now() - this.#readMs >= MAX_VIEW_AGE_MS ? this.#read() : undefined;
  }

  /** Call with each scan. An idle worker reads only while there is something to answer or to question. */
  onScan(): void {
    if (this.#isStarting || this.#ownTraits.size + this.#traits.length > 0) this.#readInBackground();
  }

  close(): void {
    this.#isEnabled = false;
    this.#nextRead.close();
  }

  /** The scan reports an outage of the store. */
  #readInBackground(): void {
    this.refresh().catch(() => undefined);
  }

  async #readAndRevise(): Promise<void> {
    const { clock, scanIntervalMs } = this.#deps;

    const nowMs = clock.now();
    const answersWithinMs = Math.max(MIN_ANSWER_TIME_MS, 2 * scanIntervalMs);
    const reader: PresenceReader = { ownTraits: this.#ownTraits, answersWithinMs, nowMs, isStarting: this.#isStarting };
    const stored = await this.#stored.read();
    const revised = reviseEntries(stored, reader) === stored ? stored : await this.#write(reader);
    this.#show(revised ?? stored, nowMs);
    if (revised !== undefined) this.#onRevised(revised);
  }

  /** Returns undefined if nothing was written. The next scan repeats a write that has failed. */
  async #write(reader: PresenceReader): Promise<readonly PresenceEntry[] | undefined> {
    try {
      const revised = await this.#stored.update(this.#deps.owner, (entries) => reviseEntries(entries, reader));
      if (revised === undefined) this.#nextRead.set(SHARED_LIST_RETRY_MS);
      return revised;
    } catch {
      return undefined;
    }
  }

  #show(entries: readonly PresenceEntry[], readMs: number): void {
    this.#readMs = readMs;
    this.#traits = entries.map(({ trait, unanswered }) => ({
      ...(JSON.parse(trait) as ReleaseTrait),
      isOwn: this.#ownTraits.has(trait),
      isSilent: unanswered > 1,
    }));
  }

  /** Follows up an open question on time, whatever this worker's scan interval. */
  #onRevised(entries: readonly PresenceEntry[]): void {
    this.#isStarting = false;
    const open = entries.filter(({ unanswered }) => unanswered > 0);
    this.#nextRead.set(Math.min(...open.map(nextQuestionMs)) - this.#deps.clock.now());
  }
}
