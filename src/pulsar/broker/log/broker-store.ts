// The no-op store of an in-memory broker, and detection of durable stores.
import type { BrokerStore, DurableBrokerStore } from '../../../ports/broker-store.js';

export type {
  AcknowledgementRecord,
  BrokerStore,
  DurableBrokerStore,
  EntryAddress,
  Stored,
} from '../../../ports/broker-store.js';

/** Completes all writes synchronously. */
export const memoryStore: BrokerStore = {
  append: () => undefined,
  acknowledge: () => undefined,
};

export function isDurable(store: BrokerStore): store is DurableBrokerStore {
  return 'open' in store;
}
