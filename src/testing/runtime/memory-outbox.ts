// An outbox without a database: for tests of services that add messages in transactions.
import { assertValidOptions, option } from '../../core/base/option-table.js';
import { CLOCK_METHODS, type Clock } from '../../ports/clock.js';
import type { EffectStore } from '../../ports/effect-store.js';
import { SyncOutbox } from '../../handlers/effects/outbox.js';
import { MemoryOutboxStore, type MemoryOutboxTransaction } from '../../stores/memory/memory-outbox-store.js';
import { MemoryEffectStore } from '../../stores/memory/memory-effect-store.js';
import { TestKitClock } from '../../stores/memory/test-kit-clock.js';
import { systemClock } from '../../system/system-clock.js';
import { isKeptByCaller } from '../../system/transaction-run.js';

export class MemoryOutbox extends SyncOutbox<MemoryOutboxTransaction> {
  declare readonly store: MemoryOutboxStore;
  readonly #clock: Clock;

  constructor(store: MemoryOutboxStore, clock: Clock) {
    super(store, clock);
    this.#clock = clock;
  }

  /** Begins a transaction to pass to `add`. End it with `commit()` or `rollback()`. */
  begin(): MemoryOutboxTransaction {
    return this.store.begin();
  }

  /** The transactional inbox for `effects({ store })`. Its records commit with this outbox's transactions. */
  effects(): EffectStore<MemoryOutboxTransaction> {
    return new MemoryEffectStore({ begin: () => this.begin(), isKeptByCaller }, this.#clock);
  }
}

/**
 * Creates an in-memory outbox.
 * @param options `clock` should be the runtime's clock. By default, the outbox and its `effects()` use the clock of
 *   the test kit that runs them, and otherwise the system clock.
 */
export function memoryOutbox(options: { readonly clock?: Clock | undefined } = {}): MemoryOutbox {
  assertValidOptions('memoryOutbox', { clock: option.methods(CLOCK_METHODS, 'e.g. a FakeClock') }, options);
  const { clock = new TestKitClock(systemClock) } = options;
  return new MemoryOutbox(new MemoryOutboxStore(clock), clock);
}
