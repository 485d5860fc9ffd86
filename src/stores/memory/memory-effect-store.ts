// An in-memory EffectStore for tests. The caller supplies transactions. Records never expire.
import { deferred, endsWithin } from '../../core/base/waits.js';
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';
import type { Clock } from '../../ports/clock.js';
import { rolledBackByHandlerError } from '../../ports/effect-errors.js';
import type { EffectAnswer, EffectStore, EffectTimes } from '../../ports/effect-store.js';
import { createRecordMatcher, type OutcomeRewrite, type RecordMatch } from '../../ports/idempotency-store.js';

interface MemoryTransaction {
  onCommit(effect: () => void): void;
  onLateUse?(listener: () => void): void;
  commit(): void;
  rollback(): void;
}

export class MemoryEffectStore<Tx extends MemoryTransaction> implements EffectStore<Tx> {
  readonly name = 'memory';
  readonly #createTransaction: () => Tx;
  readonly #recordedOutcomes = new Map<string, RecordedOutcome>();
  readonly #clock: Clock;
  /** For each key with an open transaction, a promise that resolves when it ends. */
  readonly #transactionEndByKey = new Map<string, Promise<void>>();

  constructor(createTransaction: () => Tx, clock: Clock) {
    this.#createTransaction = createTransaction;
    this.#clock = clock;
  }

  async open(): Promise<void> {}

  async begin(key: string, { waitMs }: EffectTimes): Promise<EffectAnswer<Tx>> {
    const untilMs = this.#clock.now() + waitMs;
    for (let open = this.#transactionEndByKey.get(key); open !== undefined; open = this.#transactionEndByKey.get(key)) {
      if (!(await endsWithin(this.#clock, open, untilMs - this.#clock.now()))) {
        return { kind: 'busy', remainingMs: waitMs };
      }
    }
    const outcome = this.#recordedOutcomes.get(key);
    return outcome === undefined ? this.#startTransaction(key) : { kind: 'recorded', outcome };
  }

  async findRecorded(keys: readonly string[]): Promise<readonly string[]> {
    return keys.filter((key) => this.#recordedOutcomes.has(key));
  }

  async rewriteOutcomes(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void> {
    const matchesOf = createRecordMatcher(match);
    for (const [key, outcome] of this.#recordedOutcomes) {
      if (matchesOf(key).length > 0) this.#recordedOutcomes.set(key, rewrite(outcome, key) ?? outcome);
    }
  }

  #startTransaction(key: string): EffectAnswer<Tx> {
    const { promise, resolve: ended } = deferred();
    this.#transactionEndByKey.set(key, promise);
    const tx = this.#createTransaction();
    let isOpen = true;
    let isCommitted = false;
    let isAborted = false;
    let lateUseListener: (() => void) | undefined;
    tx.onCommit(() => (isCommitted = true));
    // As on PostgreSQL, the statements of a handler that has timed out do not count as late.
    tx.onLateUse?.(() => {
      if (!isOpen && !isAborted) lateUseListener?.();
    });
    const end = (): void => {
      // Another transaction may hold the key by now.
      if (isOpen) this.#transactionEndByKey.delete(key);
      isOpen = false;
      ended();
    };
    const rollBack = (): void => {
      tx.rollback();
      end();
    };
    return {
      kind: 'begun',
      transaction: {
        tx,
        onLateUse: (listener) => {
          lateUseListener = listener;
        },
        commit: async (recorded) => {
          tx.commit();
          if (!isCommitted) throw rolledBackByHandlerError(this.name);
          this.#recordedOutcomes.set(key, recorded);
          end();
        },
        rollback: async () => rollBack(),
        abort: () => {
          isAborted = true;
          rollBack();
        },
      },
    };
  }
}
