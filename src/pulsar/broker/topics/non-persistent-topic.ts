// Non-persistent topics deliver immediately to consumers with permits, or drop the message. They have no storage,
// redelivery counts, delays, deduplication or distinct positions.
import type { ConsumerSink } from '../dispatch/broker-consumer.js';
import type { BrokerStore } from '../../../ports/broker-store.js';

/** The id of every non-persistent message, as on Pulsar. */
export const NON_PERSISTENT_ENTRY_ID = { ledgerId: 0, entryId: 0 } as const;

/** Non-persistent topics do not retain, deduplicate or delay messages. */
export const NON_PERSISTENT_OPTION_OVERRIDES = {
  maxLedgerEntries: 1,
  deduplication: false,
  activeConsumerFailoverDelayMs: 0,
} as const;

/** @param name The full topic name. */
export function isNonPersistentName(name: string): boolean {
  return name.startsWith('non-persistent://');
}

/** Stores nothing, but reports each entry to the store's optional `passed` hook. */
export function toNonPersistentStore(store: BrokerStore): BrokerStore {
  return {
    append: ({ topic }, entry) => {
      store.passed?.(topic, entry);
      return undefined;
    },
    acknowledge: () => undefined,
  };
}

/** Wraps a sink so that deliveries carry the fixed id of non-persistent messages. */
export function withNonPersistentEntryIds(sink: ConsumerSink): ConsumerSink {
  return {
    deliver: (delivered) => sink.deliver({ ...delivered, ...NON_PERSISTENT_ENTRY_ID }),
    activeChanged: (active) => sink.activeChanged(active),
    disconnected: () => sink.disconnected(),
  };
}
