// Decides when a transaction that adds outbox rows must notify the leader.
//
// PostgreSQL commits one notifying transaction at a time in the whole server, including its wait for the standby. So a
// busy leader polls, and writers notify only while it sleeps. No committed row may be left for the relay's slow poll,
// which advisory locks ensure. The leader holds them exclusively for its session, so they end with its leadership. A
// writer shares them until its transaction ends. Both sides only try a lock, so neither ever waits for the other.
//
// The sleep lock: the leader sleeps only while it holds this lock. A writer that cannot share it notifies. A writer
// that shares it stays silent, and keeps the leader from falling asleep. PostgreSQL makes a commit visible before it
// releases the locks, so the first claim after the leader took the lock sees the rows of every silent writer.
//
// The offer locks: with these, the leader offers to poll. A writer that can share one has no such offer, and notifies
// without touching the sleep lock. This is the case under a leader before 1.6, which never polls. A writer keeps the
// lock that it has tested, so busy writers would never leave a single offer lock free for a new leader. The server's
// clock therefore selects one of a ring. The leader takes the free ones, and the others when their writers have ended.
//
// A silent transaction can stay open for hours. The leader then withdraws its offer, so that new writers notify, and
// polls less often for that transaction alone.
import { hash } from 'node:crypto';
import { Alarm, type Timers } from '../../../core/base/async/timers.js';
import type { PostgresQuerier } from '../database/postgres-client.js';
import { PERMISSION_DENIED, sqlState } from '../database/postgres-errors.js';

/** The ring turns once in 8 s. A new leader finds a free lock unless writers queue for longer than that. */
const OFFER_LOCK_COUNT = 16;
const OFFER_LOCKS_PER_SECOND = 2;
export const OFFER_LOCKS: readonly number[] = Array.from({ length: OFFER_LOCK_COUNT }, (_, lock) => lock);
export const SLEEP_LOCK: number = OFFER_LOCK_COUNT;

/** Outlasts the gaps between group commits. One early sleep would make all writers queue to notify. */
const QUIET_CLAIMS_BEFORE_SLEEP = 8;
/** The pause between polls grows by 1 ms with each quiet claim, up to this limit. */
const MAX_POLL_PAUSE_MS = 100;

/** The key of a lock. Releases that run together must agree on it. @param lock an SQL expression for its number */
export function outboxLockKeySql(schema: string, lock: string): string {
  const base = hash('sha256', `pulsework polls the outbox of ${schema}`, 'buffer').readBigInt64BE();
  return `('${base}'::bigint # ${lock})`;
}

/** The writer's side, as an SQL condition. Unlike OR, CASE guarantees the order of the two tests. */
export function mustNotifySql(schema: string): string {
  const share = (lock: string): string => `pg_try_advisory_xact_lock_shared(${outboxLockKeySql(schema, lock)})`;
  const offer = `mod((extract(epoch FROM clock_timestamp()) * ${OFFER_LOCKS_PER_SECOND})::bigint, ${OFFER_LOCK_COUNT})`;
  return `CASE WHEN ${share(offer)} THEN true ELSE NOT ${share(String(SLEEP_LOCK))} END`;
}

/**
 * Whether every role may call the functions that these locks add to those of the leader's lock. PUBLIC decides,
 * because a writer's transaction can have another role than the outbox's pool. A writer's statement cannot check this
 * itself, because PostgreSQL also demands the right for a branch that does not run.
 */
export async function mayUseSleepLocks(connection: PostgresQuerier): Promise<boolean> {
  try {
    const { rows } = await connection.query(`SELECT 1
      WHERE has_function_privilege('public', 'pg_try_advisory_xact_lock_shared(bigint)', 'EXECUTE')
        AND has_function_privilege('public', 'pg_advisory_unlock(bigint)', 'EXECUTE')`);
    return rows.length > 0;
  } catch (error) {
    if (sqlState(error) === PERMISSION_DENIED) return false;
    throw error;
  }
}

/** The statements that the leader runs on its connection. */
export interface OutboxSleepSession {
  /** @returns the locks that it took */
  tryLock(locks: readonly number[]): Promise<readonly number[]>;
  unlock(locks: readonly number[]): Promise<void>;
  /** Returns 0 if no row is waiting. */
  readLastWaitingId(): Promise<number>;
}

/** The leader's side. Surround each claim with `beforeClaim` and `afterClaim`. */
export class OutboxSleep {
  readonly #session: OutboxSleepSession;
  readonly #nextPoll: Alarm;
  /** PostgreSQL counts a session's locks, so a lock that is held must not be taken again. */
  readonly #heldLocks: Set<number> = new Set();
  #quietClaimCount = QUIET_CLAIMS_BEFORE_SLEEP;
  #notificationCount = 0;
  #lastWaitingId = 0;

  /** @param timers real ones, because a poll replaces a notification, which a test's fake clock does not hold back */
  constructor(session: OutboxSleepSession, timers: Timers, poll: () => void) {
    this.#session = session;
    this.#nextPoll = new Alarm(timers, () => {
      // A wrapper around the leader may skip the claim, which would set the next poll.
      this.#nextPoll.set(MAX_POLL_PAUSE_MS);
      poll();
    });
  }

  countNotification(): void {
    this.#notificationCount += 1;
  }

  /** @param skipsTopics whether the claim leaves out topics, whose writers it then cannot see */
  async beforeClaim(skipsTopics: boolean): Promise<void> {
    // A transaction notifies once. A claim that skips the busy topic commits nothing, and is too quick to collect two.
    const hasSeveralWriters = this.#notificationCount > (skipsTopics ? 0 : 1);
    this.#notificationCount = 0;
    if (hasSeveralWriters || (skipsTopics && this.#isBusy && (await this.#hasBacklogGrown()))) {
      this.#quietClaimCount = 0;
    }

    if (this.#isBusy) {
      await this.#unlock([SLEEP_LOCK]);
      await this.#tryLock(OFFER_LOCKS);
    } else if (!this.isAsleep) {
      await this.#tryLock([SLEEP_LOCK]);
      if (this.#heldLocks.has(SLEEP_LOCK)) await this.#tryLock(OFFER_LOCKS);
      else await this.#unlock(OFFER_LOCKS);
    }
  }

  afterClaim(rowCount: number): void {
    // A single row does not count, so that a writer that waits for each message gets its notifications back.
    this.#quietClaimCount = this.#isBusy && rowCount > 1 ? 0 : this.#quietClaimCount + 1;
    if (this.isAsleep) this.#nextPoll.cancel();
    else this.#nextPoll.set(Math.min(this.#quietClaimCount + 1, MAX_POLL_PAUSE_MS));
  }

  close(): void {
    this.#nextPoll.close();
  }

  get #isBusy(): boolean {
    return this.#quietClaimCount < QUIET_CLAIMS_BEFORE_SLEEP;
  }

  get isAsleep(): boolean {
    return this.#heldLocks.has(SLEEP_LOCK);
  }

  async #hasBacklogGrown(): Promise<boolean> {
    const before = this.#lastWaitingId;
    this.#lastWaitingId = await this.#session.readLastWaitingId();
    return this.#lastWaitingId > before;
  }

  async #tryLock(locks: readonly number[]): Promise<void> {
    const missing = locks.filter((lock) => !this.#heldLocks.has(lock));
    if (missing.length > 0) for (const lock of await this.#session.tryLock(missing)) this.#heldLocks.add(lock);
  }

  async #unlock(locks: readonly number[]): Promise<void> {
    const held = locks.filter((lock) => this.#heldLocks.delete(lock));
    if (held.length > 0) await this.#session.unlock(held);
  }
}
