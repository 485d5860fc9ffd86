// Attempt records and their state transitions, including after a crash. Pure logic shared by every AttemptStore.

/**
 * - `open`: the handler is running, possibly alongside others.
 * - `alone`: the handler is running in isolation.
 * - `closed`: the last run finished.
 * - `suspect`: the process crashed during the run.
 */
export type AttemptState = 'open' | 'alone' | 'closed' | 'suspect';

export interface StoredAttempt {
  readonly state: AttemptState;
  /** Attempts used, excluding the current run. */
  readonly attempts: number;
  /** Crashes during isolated runs since the last finished run. Included in `attempts`. */
  readonly deaths: number;
  /** Earliest time of the next run, in epoch milliseconds. */
  readonly notBeforeMs: number | undefined;
}

/** @advanced */
export interface AttemptStart {
  /** The attempt number, starting at 1. All earlier attempts count as used. */
  readonly attempt: number;
  /** Whether the run is isolated: no other handler runs in this process until it ends. */
  readonly alone: boolean;
}

/** @advanced */
export interface AttemptEnd {
  /** Attempts used, including this run if it failed. */
  readonly attempts: number;
  /** Earliest time of the next run, in epoch milliseconds, for a process that takes over. @default none */
  readonly notBeforeMs?: number | undefined;
}

/** A record before and after an update. Undefined means no record. */
export interface AttemptChange {
  readonly key: string;
  readonly before: StoredAttempt | undefined;
  readonly after: StoredAttempt | undefined;
}

/**
 * Returns the record key for a message on a subscription.
 * @param topic full name of the original topic, without a partition.
 * @param originId the original message id, which stays the same across attempts and retry letters.
 */
export function attemptKey(topic: string, subscription: string, originId: string): string {
  return `${topic}\t${subscription}\t${originId}`;
}

/** Never lowers the count, because a duplicate delivery may have recorded a higher one. */
function recordAfterAttemptEnd(
  before: StoredAttempt | undefined,
  { attempts, notBeforeMs }: AttemptEnd,
): StoredAttempt {
  return { state: 'closed', attempts: Math.max(before?.attempts ?? 0, attempts), deaths: 0, notBeforeMs };
}

function recordAfterAttemptStart(before: StoredAttempt | undefined, { attempt, alone }: AttemptStart): StoredAttempt {
  return {
    state: alone ? 'alone' : 'open',
    attempts: Math.max(before?.attempts ?? 0, attempt - 1),
    deaths: before?.deaths ?? 0,
    notBeforeMs: undefined,
  };
}

/** A crash makes every running message a suspect, but counts as an attempt only for an isolated run. */
export function recordAfterCrash(stored: StoredAttempt): StoredAttempt {
  if (stored.state !== 'open' && stored.state !== 'alone') return stored;
  const crashes = stored.state === 'alone' ? 1 : 0;
  return {
    state: 'suspect',
    attempts: stored.attempts + crashes,
    deaths: stored.deaths + crashes,
    notBeforeMs: undefined,
  };
}

export function isRunning({ state }: StoredAttempt): boolean {
  return state === 'open' || state === 'alone';
}

/** Records by key. Above `maxRecords`, the least recently updated are evicted unless they are running. */
export class AttemptRecords {
  readonly #attemptByKey: Map<string, StoredAttempt>;
  readonly #maxRecords: number;
  #evictedCount = 0;

  constructor(maxRecords: number, stored: Iterable<readonly [string, StoredAttempt]> = []) {
    this.#maxRecords = maxRecords;
    this.#attemptByKey = new Map(stored);
  }

  get size(): number {
    return this.#attemptByKey.size;
  }

  /** Number of evicted records. */
  get evictedCount(): number {
    return this.#evictedCount;
  }

  entries(): IterableIterator<[string, StoredAttempt]> {
    return this.#attemptByKey.entries();
  }

  get(key: string): StoredAttempt | undefined {
    return this.#attemptByKey.get(key);
  }

  begin(key: string, start: AttemptStart): AttemptChange {
    return this.#put(key, recordAfterAttemptStart(this.#attemptByKey.get(key), start));
  }

  end(key: string, end: AttemptEnd): AttemptChange {
    return this.#put(key, recordAfterAttemptEnd(this.#attemptByKey.get(key), end));
  }

  /** Returns undefined if there was no record, so there is nothing to persist. */
  delete(key: string): AttemptChange | undefined {
    const before = this.#attemptByKey.get(key);
    if (before === undefined) return undefined;
    this.#attemptByKey.delete(key);
    return { key, before, after: undefined };
  }

  /** Marks running messages as suspects after a crash. Returns the total number of suspects. */
  markRunningAsCrashSuspects(): number {
    let suspects = 0;
    for (const [key, stored] of this.#attemptByKey) {
      const after = recordAfterCrash(stored);
      this.#attemptByKey.set(key, after);
      if (after.state === 'suspect') suspects += 1;
    }
    return suspects;
  }

  /** On a clean shutdown, closes running records without counting an attempt. */
  closeRunningAttempts(): AttemptChange[] {
    const running = [...this.#attemptByKey].filter(([, stored]) => isRunning(stored));
    return running.map(([key, { attempts }]) => this.end(key, { attempts }));
  }

  /** Evicts records above the limit, oldest first. */
  evictExcess(): AttemptChange[] {
    const changes: AttemptChange[] = [];
    if (this.#attemptByKey.size <= this.#maxRecords) return changes;
    for (const [key, stored] of this.#attemptByKey) {
      if (this.#attemptByKey.size <= this.#maxRecords) break;
      if (isRunning(stored)) continue;
      this.#attemptByKey.delete(key);
      this.#evictedCount += 1;
      changes.push({ key, before: stored, after: undefined });
    }
    return changes;
  }

  /** Reverts a change that could not be persisted, unless the record has changed again. */
  undo({ key, before, after }: AttemptChange): void {
    if (this.#attemptByKey.get(key) !== after) return;
    if (before === undefined) this.#attemptByKey.delete(key);
    else this.#attemptByKey.set(key, before);
  }

  /** Moves the record to the end of the eviction order. */
  #put(key: string, after: StoredAttempt): AttemptChange {
    const before = this.#attemptByKey.get(key);
    if (before !== undefined) this.#attemptByKey.delete(key);
    this.#attemptByKey.set(key, after);
    return { key, before, after };
  }
}
