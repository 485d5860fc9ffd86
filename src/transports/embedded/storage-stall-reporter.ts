// Reports failing writes of a durable broker, such as a full disk or a removed folder, as a stall.
import { isClosedError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Stored } from '../../ports/broker-store.js';
import type { Clock, Timer } from '../../ports/clock.js';
import { OperationStallTracker, type StallReporter } from '../../ports/operation-stall-tracker.js';

/** A service that is not ready may get no requests, so no write would ever show that the disk has recovered. */
const STALL_EXPIRY_MS = seconds(60);

export class StorageStallReporter {
  readonly #stallSlot: OperationStallTracker;
  readonly #clock: Clock;
  #watchedCommitPromise: Stored;
  #expiryTimer: Timer | undefined;
  #closed = false;

  constructor(reporter: StallReporter, clock: Clock, topic: string) {
    this.#stallSlot = new OperationStallTracker(reporter, { kind: 'storage', topic });
    this.#clock = clock;
  }

  /** @param commit shared by many messages; undefined for a broker in memory. */
  watchCommit(commit: Stored): void {
    if (commit === undefined || commit === this.#watchedCommitPromise) return;
    this.#watchedCommitPromise = commit;
    commit.then(
      () => this.#clearStall(),
      (error: unknown) => this.#onWriteFailed(toError(error)),
    );
  }

  close(): void {
    this.#closed = true;
    this.#clearStall();
  }

  #onWriteFailed(error: Error): void {
    if (this.#closed || isClosedError(error)) return;
    this.#stallSlot.set(error);
    this.#expiryTimer?.cancel();
    this.#expiryTimer = this.#clock.setTimer(STALL_EXPIRY_MS, () => this.#clearStall());
  }

  #clearStall(): void {
    this.#expiryTimer?.cancel();
    this.#stallSlot.clear();
  }
}
