// Durable storage for attempt counts. Without it, `attempt` is only a lower bound after a crash, and a message that
// crashes the worker is redelivered forever.
//
// The runtime calls `begin` before each run, `end` after it, and `delete` once the message is acknowledged or
// dead-lettered. After a crash, the next process to open the store marks the open records as suspects:
// - A concurrent run does not count as an attempt, because another message may have caused the crash. After a crash in
//   attempt 3, two attempts are used.
// - An isolated run counts as an attempt and increments `deaths`. A suspect with `deaths` above 0 and no attempts left
//   is dead-lettered with cause `process-died`, without another run.
//
// A suspect runs in isolation, and is cleared once a run finishes with any outcome. A clean shutdown closes the store
// and leaves no open records. A batch handler may first rerun its suspects together, which it records as attempt 2.
import type { AttemptEnd, AttemptStart } from '../core/formats/attempt-records.js';

/** The recorded history of a message's earlier runs. @advanced */
export interface AttemptRecord {
  /** Attempts used: `recorded` in `attempt = max(carried, counted, recorded, seen) + 1`. */
  readonly attempts: number;
  /** Earliest time of the next run, in epoch milliseconds. Undefined if it may run now. */
  readonly notBeforeMs: number | undefined;
  /** A process crashed while handling the message, so it must run in isolation. */
  readonly suspect: boolean;
  /** Crashes during isolated runs since the last finished run. Included in `attempts`. */
  readonly deaths: number;
}

/** Record counts at the time the store was opened. @advanced */
export interface AttemptStoreSummary {
  readonly records: number;
  readonly suspects: number;
}

/**
 * Stores attempt counts across crashes. Methods may be called concurrently; calls for one key take effect in call
 * order. A rejected call changes nothing and may be retried. If `begin` rejects, the handler must not run.
 */
export interface AttemptStore {
  /** For logs and errors, e.g. `file /var/lib/billing/attempts.log`. */
  readonly name: string;
  /** Records evicted since opening because the store was full. Their attempt counts are now lower bounds. */
  readonly forgotten: number;
  /**
   * Loads the records and marks runs interrupted by a crash as suspects. Each runtime that shares the store calls this,
   * but only the first call does the work.
   * @throws PulseworkError STORE_LOCKED if another live process holds the store; STORE_FORMAT_UNKNOWN if this version
   *   cannot read the data; STORE_NOT_WRITABLE, STORE_FULL, STORE_FAILED.
   */
  open(): Promise<AttemptStoreSummary>;
  /**
   * Returns the record, if any. Return a promise only if the lookup needs I/O. A message that is running in this or
   * another live process must not be reported as a suspect.
   * @throws PulseworkError as `begin`.
   */
  find(key: string): AttemptRecord | undefined | Promise<AttemptRecord | undefined>;
  /**
   * Records the start of a run. Resolves once the record would survive a process crash; it need not survive a machine
   * crash.
   * @throws PulseworkError ILLEGAL_STATE before `open`, ALREADY_CLOSED after `close`, STORE_FULL, STORE_NOT_WRITABLE,
   *   STORE_FAILED.
   */
  begin(key: string, start: AttemptStart): Promise<void>;
  /** Records the end of a run that leaves the message unacknowledged. @throws as `begin`. */
  end(key: string, end: AttemptEnd): Promise<void>;
  /** Deletes the record of an acknowledged or dead-lettered message. Ignores unknown keys. @throws as `begin`. */
  delete(key: string): Promise<void>;
  /**
   * Call once per `open`; extra calls are allowed. The last call flushes pending writes, closes open records without
   * counting an attempt, and releases the store.
   */
  close(): Promise<void>;
}
