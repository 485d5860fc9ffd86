// A notification has no acknowledgement, and its worker may have died or frozen. One query checks that the recently
// woken workflows were taken, so that the others need not wait for a scan.
import { seconds } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import { toWorkflowIndexKey } from './workflow-rows.js';

const CHECK_INTERVAL_MS = seconds(1);
/** A younger wake-up is left to the next check. */
const MIN_AGE_MS = 500;
const MAX_UNCONFIRMED = 20_000;

interface SentWakeUp {
  readonly key: string;
  /** The workflow was due by this time of the store. */
  readonly dueMs: number;
  readonly sentElapsedMs: number;
  readonly fallBack: (isLate: boolean) => Promise<void>;
}

export class UnconfirmedWakeUps {
  readonly #database: PostgresDatabase;
  readonly #selectWakeTimesSql: string;
  readonly #nextCheck: Alarm;
  /** Oldest first. */
  readonly #sent: SentWakeUp[] = [];
  #isClosed = false;

  constructor(database: PostgresDatabase, schema: string) {
    this.#database = database;
    // OFFSET 0 makes the server look up each key, whatever its statistics say.
    this.#selectWakeTimesSql = `SELECT k.key, w.wake_ms FROM unnest($1::text[]) k (key), LATERAL (
      SELECT wake_ms FROM ${quoteIdentifier(schema)}.workflow WHERE key = k.key OFFSET 0) w WHERE w.wake_ms IS NOT NULL`;
    this.#nextCheck = new Alarm(database.clock, () => void this.#check());
  }

  get hasRoom(): boolean {
    return this.#sent.length < MAX_UNCONFIRMED;
  }

  add(key: WorkflowKey, dueMs: number, fallBack: SentWakeUp['fallBack']): void {
    this.#sent.push({ key: toWorkflowIndexKey(key), dueMs, sentElapsedMs: this.#database.clock.elapsedMs(), fallBack });
    this.#nextCheck.ensureSet(CHECK_INTERVAL_MS);
  }

  close(): void {
    this.#isClosed = true;
    this.#nextCheck.close();
  }

  async #check(): Promise<void> {
    const beforeMs = this.#database.clock.elapsedMs() - MIN_AGE_MS;
    const wakeUps = this.#sent.splice(0, this.#sent.findLastIndex((each) => each.sentElapsedMs <= beforeMs) + 1);
    if (this.#sent.length > 0) this.#nextCheck.ensureSet(CHECK_INTERVAL_MS);
    const untaken = await this.#findUntaken(wakeUps).catch(() => wakeUps);
    if (!this.#isClosed) for (const { fallBack } of untaken) void fallBack(true);
  }

  /** A lease moves the wake time to its expiry. */
  async #findUntaken(wakeUps: readonly SentWakeUp[]): Promise<readonly SentWakeUp[]> {
    const keys = wakeUps.map(({ key }) => key);
    const { rows } = await this.#database.query('checking wake-ups', this.#selectWakeTimesSql, [keys]);
    const wakeMsByKey = new Map(rows.map((row) => [row['key'], Number(row['wake_ms'])]));
    return wakeUps.filter(({ key, dueMs }) => (wakeMsByKey.get(key) ?? Infinity) <= dueMs + MIN_AGE_MS);
  }
}
