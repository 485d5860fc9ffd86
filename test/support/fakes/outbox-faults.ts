// An in-memory outbox whose store calls CrashWorld can fail, as it does broker calls.
import type { OutboxLead, OutboxStore } from '../../../src/ports/outbox-store.js';
import { SyncOutbox } from '../../../src/handlers/effects/outbox.js';
import type { MemoryOutboxTransaction, MemoryOutboxStore } from '../../../src/stores/memory/memory-outbox-store.js';
import type { Clock } from '../../../src/index.js';

type Cut = <S extends object>(store: S, methods: readonly (keyof S)[]) => S;

/** How long a relay stays leader if it never receives the response to its `lead` call. */
const LEAD_TIMEOUT_MS = 15_000;

/** The outbox of one process on a store that outlives it. */
export function outboxWithFaults(
  store: MemoryOutboxStore,
  clock: Clock,
  cut: Cut,
): SyncOutbox<MemoryOutboxTransaction> {
  const lead = async (): Promise<OutboxLead | undefined> => {
    const given = await store.lead();
    if (given === undefined) return undefined;
    return cut(given, ['claimed', 'claim', 'delete', 'refuse', 'summary', 'end']);
  };
  const calls = cut({ lead, open: () => store.open() }, ['lead', 'open']);
  const faulty: OutboxStore<MemoryOutboxTransaction> = {
    name: store.name,
    open: () => calls.open(),
    append: (tx, records) => store.append(tx, records),
    lead: () => {
      const leading = calls.lead();
      // If the store granted leadership but the response was lost, the leadership expires.
      const expiry = clock.setTimer(LEAD_TIMEOUT_MS, () => store.leaderDies());
      leading.then(
        () => expiry.cancel(),
        () => undefined,
      );
      return leading;
    },
    refused: (limit) => store.refused(limit),
    release: (id) => store.release(id),
    skip: (id) => store.skip(id),
  };
  return new SyncOutbox(faulty, clock);
}
