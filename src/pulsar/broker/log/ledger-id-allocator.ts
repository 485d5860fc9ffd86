// Allocates ledger ids that stay unique across broker restarts.

/** 2026-01-01T00:00:00Z, from which ledgers are numbered. */
const LEDGER_ID_EPOCH_MS = Date.UTC(2026, 0, 1);
/** Exceeds the sustained rate of any process. Tests have the highest rate, a few hundred ledgers per second. */
const LEDGER_IDS_PER_SECOND = 1_000;

/**
 * Ids must not repeat after a restart, or external state such as an AttemptStore would match the wrong messages. They
 * derive from the clock, so tests stay deterministic.
 */
export class LedgerIdAllocator {
  #lastLedgerId: number;

  constructor(nowMs: number) {
    this.#lastLedgerId = Math.max(0, Math.floor(((nowMs - LEDGER_ID_EPOCH_MS) / 1_000) * LEDGER_IDS_PER_SECOND));
  }

  /** Skips the ids up to `last`, which an earlier broker used, regardless of the clock. */
  skipIdsUpTo(last: number): void {
    this.#lastLedgerId = Math.max(this.#lastLedgerId, last);
  }

  next(): number {
    this.#lastLedgerId += 1;
    return this.#lastLedgerId;
  }
}
