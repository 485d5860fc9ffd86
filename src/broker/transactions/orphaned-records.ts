// Handles transaction records orphaned by a crash during the deletion of a topic or subscription.
import { removeRecordsOf } from './buffer-records.js';
import type { PendingAckStoreProvider } from './pending-ack-store.js';
import { allDone } from './transaction-ending.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import { parseSegmentKey, parseSubscriptionKey, segmentKey, subscriptionKey } from './txn-paths.js';

/** An existing topic in the broker's store. */
export interface ExistingTopic {
  /** The full name, including any partition suffix. */
  readonly name: string;
  readonly subscriptions: readonly { readonly name: string }[];
}

export interface LeftoverParts {
  readonly records: TxnMetadataStore;
  readonly provider: Pick<PendingAckStoreProvider, 'open'>;
  /** Keys of the topics and subscriptions that have records. A key is deleted when its records are removed. */
  readonly left: Set<string>;
}

/** If this rejects, the next broker removes the remaining records. @param kept All existing topics. */
export async function removeLeftovers(
  { records, provider, left }: LeftoverParts,
  kept: readonly ExistingTopic[],
): Promise<void> {
  const there = new Set<string>();
  for (const { name, subscriptions } of kept) {
    there.add(segmentKey(name));
    for (const subscription of subscriptions) there.add(subscriptionKey(name, subscription.name));
  }
  const gone = [...left].filter((key) => !there.has(key));
  await allDone(
    gone.map(async (key) => {
      const owner = parseSubscriptionKey(key);
      if (owner === undefined) await removeRecordsOf(parseSegmentKey(key), records);
      else await removeAcksOf(owner, provider);
      left.delete(key);
    }),
  );
}

async function removeAcksOf(
  owner: { readonly topic: string; readonly subscription: string },
  provider: LeftoverParts['provider'],
): Promise<void> {
  const store = await provider.open(owner);
  try {
    await store.removeAll();
  } finally {
    await store.close();
  }
}
