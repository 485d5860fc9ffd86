// Decides when an idle Key_Shared consumer grants extra permits, only to make the dispatcher read again.
//
// When a replay or a group of due delayed messages holds only keys of a full consumer, Pulsar 4.0.7 waits for the next
// publish (apache/pulsar#21554). Each grant makes it read one more group, of about the free permits. A backlog that is not
// due yet looks the same and may last for days. Permits cannot be revoked, so the grants become rarer as they add up.

/** The broker's default `dispatcherMaxReadBatchSize`. */
const MAX_ENTRIES_PER_READ = 100;
/** The interval between grants doubles with each this many unused permits above `MAX_ENTRIES_PER_READ`. */
const PERMITS_PER_DOUBLING = 40;
/** With the doubling, these last for at least 17 hours without a message. */
const MAX_EXTRA_PERMITS = 500;
const MAX_EXTRA_BYTES = 32 * 1024 * 1024;
/** After a change, grants follow each other quickly until they can have passed the backlog this many times. */
const QUICK_SCANS = 5;
const MAX_ENTRIES_TO_SCAN_QUICKLY = 10_000;
const DORMANT_CHECKS_PER_GRANT = 3;

/**
 * - `active`: the consumer holds messages, or the backlog has changed.
 * - `unchanged`: neither is the case.
 * - `dormant`: neither has been the case for so long that the checks are a minute apart.
 */
export type BacklogTrend = 'active' | 'unchanged' | 'dormant';

export class DispatchNudger {
  #largestEntryBytes = 1;
  #checksSinceGrant = 0;
  #dormantCheckCount = 0;
  #entriesLeftToScan = 0;

  /** Whether the grants since the last change may not have reached the end of the backlog. */
  get isScanning(): boolean {
    return this.#entriesLeftToScan > 0;
  }

  recordEntry(bytes: number): void {
    if (bytes > this.#largestEntryBytes) this.#largestEntryBytes = bytes;
  }

  /**
   * Call at each check that finds the consumer idle.
   * @param undelivered the entries of the backlog that this consumer does not hold.
   * @returns the permits to grant now, or 0.
   */
  permitsToGrant(undelivered: number, unusedPermits: number, prefetch: number, trend: BacklogTrend = 'active'): number {
    // A grant passes only the messages that are due, so one scan may come too early.
    if (trend === 'active') this.#entriesLeftToScan = Math.min(QUICK_SCANS * undelivered, MAX_ENTRIES_TO_SCAN_QUICKLY);
    this.#entriesLeftToScan -= Math.max(1, Math.min(unusedPermits, MAX_ENTRIES_PER_READ));
    if (trend === 'dormant') {
      this.#dormantCheckCount += 1;
      if (this.#dormantCheckCount % DORMANT_CHECKS_PER_GRANT !== 0) return 0;
    }
    const extra = unusedPermits - prefetch;
    const room = Math.min(MAX_EXTRA_PERMITS, Math.ceil(MAX_EXTRA_BYTES / this.#largestEntryBytes)) - extra;
    const checksPerGrant = 2 ** Math.floor((extra - MAX_ENTRIES_PER_READ) / PERMITS_PER_DOUBLING);
    if (room < 1) return 0;
    this.#checksSinceGrant += 1;
    if (this.#checksSinceGrant < checksPerGrant) return 0;
    this.#checksSinceGrant = 0;
    // Larger groups get past a long backlog sooner.
    const wanted = Math.min(2 * unusedPermits, undelivered, MAX_ENTRIES_PER_READ) - unusedPermits;
    return Math.max(1, Math.min(wanted, room));
  }
}
