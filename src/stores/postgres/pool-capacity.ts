// Tracks the connections that stores hold permanently. If those fill the pool, every other caller would wait forever.
import { PulseworkError } from '../../core/base/errors.js';
import type { PostgresClient, PostgresPool } from './postgres-client.js';

/** A pool from another driver may lack these members, and is then not checked. */
interface SizedPool extends PostgresPool {
  readonly options?: { readonly max?: number };
  readonly waitingCount?: number;
}

const heldByPool: WeakMap<PostgresPool, Set<PostgresClient>> = new WeakMap();

export class PoolCapacity {
  /** Shared by all stores on the pool. Remove a client before releasing it. */
  readonly held: Set<PostgresClient>;
  readonly #pool: SizedPool;
  readonly #store: string;

  constructor(pool: PostgresPool, store: string) {
    this.#pool = pool;
    this.#store = store;
    this.held = heldByPool.get(pool) ?? new Set();
    heldByPool.set(pool, this.held);
  }

  /** @throws PulseworkError STORE_UNREACHABLE if no connection can become free. */
  check(): void {
    const max = this.#pool.options?.max ?? Infinity;
    if (this.held.size < max) return;
    throw new PulseworkError(
      'STORE_UNREACHABLE',
      `store "${this.#store}": the connection pool is too small; the outbox relay and the attempt store each hold one connection permanently, which leaves none for other queries; raise the "max" pool option above ${max}`,
    );
  }

  /** Like `check`, but only if a caller is waiting. A pool may exist only for the held connections. */
  checkWaiting(): void {
    if ((this.#pool.waitingCount ?? 0) > 0) this.check();
  }
}
