// Keeps topics from aborting a committed transaction before the client has repeated its outcome.
//
// A topic aborts every unfinished transaction that is older than its coordinator's oldest open one (the low water mark).
// A guard is an empty transaction that begins before the real ones and ends after them, which holds that mark back.
// It involves no topic, so it blocks no consumer.
import { catchIfPromise } from '../../../core/base/errors.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock, Timer } from '../../../ports/clock.js';

/** Transactions that begin within this time share a guard. */
const GUARD_REUSE_WINDOW_MS = 2_000;

export interface GuardCoordinatorClient {
  beginTransaction(tcId: number, timeoutMs: number): Promise<{ readonly id: TransactionId }>;
  abort(id: TransactionId, once: boolean): Promise<unknown>;
}

interface LowWaterMarkGuard {
  readonly beginPromise: ReturnType<GuardCoordinatorClient['beginTransaction']>;
  readonly reuseWindowTimer: Timer;
  transactionId: TransactionId | undefined;
  referenceCount: number;
}

export class LowWaterMarkGuards {
  readonly #coordinatorClient: GuardCoordinatorClient;
  readonly #clock: Clock;
  /** The guards that accept more transactions, by coordinator and duration. */
  readonly #reusableGuards = new Map<string, LowWaterMarkGuard>();
  readonly #openGuards = new Set<LowWaterMarkGuard>();

  constructor(coordinatorClient: GuardCoordinatorClient, clock: Clock) {
    this.#coordinatorClient = coordinatorClient;
    this.#clock = clock;
  }

  /**
   * Protects the transactions that begin on the coordinator after this resolves, for up to `durationMs`.
   * @returns an idempotent function that releases the guard.
   * @throws TransportError
   */
  async acquire(tcId: number, durationMs: number): Promise<() => void> {
    const key = `${tcId} ${durationMs}`;
    const guard =
      this.#reusableGuards.get(key) ??
      this.#createGuard(key, this.#coordinatorClient.beginTransaction(tcId, durationMs + GUARD_REUSE_WINDOW_MS));
    guard.referenceCount += 1;
    try {
      guard.transactionId = (await guard.beginPromise).id;
    } catch (error) {
      guard.reuseWindowTimer.cancel();
      if (this.#reusableGuards.get(key) === guard) this.#reusableGuards.delete(key);
      this.#openGuards.delete(guard);
      throw error;
    }
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      guard.referenceCount -= 1;
      if (this.#reusableGuards.get(key) !== guard) this.#abortIfUnused(guard);
    };
  }

  /** Tries once to end each guard. The coordinator ends the rest when they time out. */
  async close(): Promise<void> {
    const guards = [...this.#openGuards];
    this.#openGuards.clear();
    this.#reusableGuards.clear();
    for (const { reuseWindowTimer } of guards) reuseWindowTimer.cancel();
    await Promise.allSettled(
      guards.flatMap(({ transactionId }) =>
        transactionId === undefined ? [] : [this.#coordinatorClient.abort(transactionId, true)],
      ),
    );
  }

  #createGuard(key: string, opened: LowWaterMarkGuard['beginPromise']): LowWaterMarkGuard {
    const sharing = this.#clock.setTimer(GUARD_REUSE_WINDOW_MS, () => {
      this.#reusableGuards.delete(key);
      this.#abortIfUnused(guard);
    });
    const guard: LowWaterMarkGuard = {
      beginPromise: opened,
      reuseWindowTimer: sharing,
      transactionId: undefined,
      referenceCount: 0,
    };
    this.#reusableGuards.set(key, guard);
    this.#openGuards.add(guard);
    return guard;
  }

  #abortIfUnused(guard: LowWaterMarkGuard): void {
    if (guard.referenceCount > 0 || guard.transactionId === undefined || !this.#openGuards.has(guard)) return;
    catchIfPromise(
      this.#coordinatorClient.abort(guard.transactionId, false).finally(() => this.#openGuards.delete(guard)),
    );
  }
}
