// Keeps topics from aborting a committed transaction before the client has repeated its outcome.
//
// A topic aborts every unfinished transaction that is older than its coordinator's oldest open one (the low water mark).
// A guard is an empty transaction that begins before the real ones and ends after them, which holds that mark back.
// It involves no topic, so it blocks no consumer.
import { containRejection } from '../../../core/base/errors.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock, Timer } from '../../../ports/clock.js';

/** Transactions that begin within this time share a guard. */
const SHARED_MS = 2_000;

export interface GuardCalls {
  open(tcId: number, timeoutMs: number): Promise<{ readonly id: TransactionId }>;
  abort(id: TransactionId, once: boolean): Promise<unknown>;
}

interface Guard {
  readonly opened: ReturnType<GuardCalls['open']>;
  readonly sharing: Timer;
  id: TransactionId | undefined;
  holders: number;
}

export class TransactionGuards {
  readonly #calls: GuardCalls;
  readonly #clock: Clock;
  /** The guards that accept more transactions, by coordinator and duration. */
  readonly #shared = new Map<string, Guard>();
  readonly #open = new Set<Guard>();

  constructor(calls: GuardCalls, clock: Clock) {
    this.#calls = calls;
    this.#clock = clock;
  }

  /**
   * Protects the transactions that begin on the coordinator after this resolves, for up to `durationMs`.
   * @returns an idempotent function that releases the guard.
   * @throws TransportError
   */
  async hold(tcId: number, durationMs: number): Promise<() => void> {
    const key = `${tcId} ${durationMs}`;
    const guard = this.#shared.get(key) ?? this.#create(key, this.#calls.open(tcId, durationMs + SHARED_MS));
    guard.holders += 1;
    try {
      guard.id = (await guard.opened).id;
    } catch (error) {
      guard.sharing.cancel();
      if (this.#shared.get(key) === guard) this.#shared.delete(key);
      this.#open.delete(guard);
      throw error;
    }
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      guard.holders -= 1;
      if (this.#shared.get(key) !== guard) this.#endIfUnused(guard);
    };
  }

  /** Tries once to end each guard. The coordinator ends the rest when they time out. */
  async close(): Promise<void> {
    const guards = [...this.#open];
    this.#open.clear();
    this.#shared.clear();
    for (const { sharing } of guards) sharing.cancel();
    await Promise.allSettled(guards.flatMap(({ id }) => (id === undefined ? [] : [this.#calls.abort(id, true)])));
  }

  #create(key: string, opened: Guard['opened']): Guard {
    const sharing = this.#clock.setTimer(SHARED_MS, () => {
      this.#shared.delete(key);
      this.#endIfUnused(guard);
    });
    const guard: Guard = { opened, sharing, id: undefined, holders: 0 };
    this.#shared.set(key, guard);
    this.#open.add(guard);
    return guard;
  }

  #endIfUnused(guard: Guard): void {
    if (guard.holders > 0 || guard.id === undefined || !this.#open.has(guard)) return;
    containRejection(this.#calls.abort(guard.id, false).finally(() => this.#open.delete(guard)));
  }
}
