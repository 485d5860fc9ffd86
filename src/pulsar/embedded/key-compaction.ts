// Stands in for topic compaction. A subscription leaves the latest message of each key unacknowledged, so the broker keeps
// it, and acknowledges the others, so the broker can release them.
import { catchIfPromise } from '../../core/base/errors.js';
import { compareMessageIds, type MessageId } from '../../core/message/message-id.js';
import { keyAsString } from '../../core/message/message-key.js';
import { COMPACTION_SUBSCRIPTION, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import type { Subscription } from '../../ports/transport.js';

const PREFETCH = 1_000;

/** Resolves once the topic's messages are retained. Runs until the subscription is closed. */
export async function startKeyCompaction(
  topic: string,
  subscribe: (spec: SubscriptionSpec) => Promise<Subscription>,
): Promise<void> {
  const subscription = await subscribe({
    topics: [topic],
    subscription: COMPACTION_SUBSCRIPTION,
    consumerName: COMPACTION_SUBSCRIPTION,
    type: 'failover',
    initialPosition: 'earliest',
    prefetch: PREFETCH,
    acceptsAnySchema: true,
  });
  catchIfPromise(acknowledgeSuperseded(subscription));
}

/** A key's last tombstone stays, because the broker may keep the older values for longer than it. */
async function acknowledgeSuperseded(subscription: Subscription): Promise<void> {
  const { signal } = new AbortController();
  const latestByPartitionAndKey = new Map<string, MessageId>();
  for (;;) {
    const message = await subscription.receive(signal);
    if (message === undefined) return;
    const { id } = message;
    const key = keyAsString(message.key);
    if (key === undefined) {
      catchIfPromise(subscription.acknowledge([id]));
      continue;
    }
    const name = `${id.partition} ${key}`;
    const known = latestByPartitionAndKey.get(name);
    // A reconnect delivers the retained messages again.
    const order = known === undefined ? 1 : compareMessageIds(id, known);
    if (order > 0) latestByPartitionAndKey.set(name, id);
    if (known !== undefined && order !== 0) catchIfPromise(subscription.acknowledge([order > 0 ? known : id]));
  }
}
