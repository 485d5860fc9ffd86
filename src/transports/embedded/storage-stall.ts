// Reports failing writes of a durable broker, such as a full disk or a removed folder, as a stall.
import { isClosedError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Stored } from '../../ports/broker-store.js';
import type { Clock, Timer } from '../../ports/clock.js';
import { StallSlot, type StallReporter } from '../../ports/stall-slot.js';

/** A service that is not ready may get no requests, so no write would ever show that the disk has recovered. */
const STALL_EXPIRY_MS = seconds(60);

export class StorageStall {
  readonly #slot: StallSlot;
  readonly #clock: Clock;
  #watchedCommit: Stored;
  #expiryTimer: Timer | undefined;
  #closed = false;

  constructor(reporter: StallReporter, clock: Clock, topic: string) {
    this.#slot = new StallSlot(reporter, { kind: 'storage', topic });
    this.#clock = clock;
  }

  /** @param commit shared by many messages; undefined for a broker in memory. */
  watch(commit: Stored): void {
    if (commit === undefined || commit === this.#watchedCommit) return;
    this.#watchedCommit = commit;
    commit.then(
      () => this.#clear(),
      (error: unknown) => this.#onWriteFailed(toError(error)),
    );
  }

  close(): void {
    this.#closed = true;
    this.#clear();
  }

  #onWriteFailed(error: Error): void {
    if (this.#closed || isClosedError(error)) return;
    this.#slot.set(error);
    this.#expiryTimer?.cancel();
    this.#expiryTimer = this.#clock.setTimer(STALL_EXPIRY_MS, () => this.#clear());
  }

  #clear(): void {
    this.#expiryTimer?.cancel();
    this.#slot.clear();
  }
}
