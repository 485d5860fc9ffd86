// Looks for messages on a topic that may not exist. The addon cannot look a topic up, and subscribing would create it,
// but a pattern subscribes only to the topics that the namespace already has.
import { preventGarbageCollection, allowGarbageCollection } from './retained-objects.js';
import type { OfficialClient, OfficialMessage } from './official-client.js';

const MAX_COUNTED_MESSAGES = 100;
const RECEIVE_WINDOW_MS = 250;

/** `OfficialClient` is public and users may implement it, so it does not declare these members. */
interface PatternClient {
  subscribe(config: object): Promise<{
    batchReceive(): Promise<readonly OfficialMessage[]>;
    close(): Promise<unknown>;
  }>;
}

/**
 * Counts the messages that a Shared subscription delivers at once, and returns them to the broker. The client must stay
 * open until this ends: if the pattern matches no topic, closing leaves a pending receive unsettled for ever.
 * @param topic a full name of a persistent topic.
 */
export async function countReceivableMessages(
  client: OfficialClient,
  topic: string,
  subscription: string,
): Promise<number> {
  const [tenant, namespace, ...local] = topic.split('/').slice(2);
  const consumer = await (client as unknown as PatternClient).subscribe({
    // An invalid pattern aborts the process, and one with a domain logs a warning.
    topicsPattern: `${tenant}/${namespace}/${local.join('/').replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')}`,
    subscription,
    subscriptionType: 'Shared',
    subscriptionInitialPosition: 'Latest',
    receiverQueueSize: MAX_COUNTED_MESSAGES,
    batchReceivePolicy: { maxNumMessages: MAX_COUNTED_MESSAGES, maxNumBytes: 1 << 20, timeoutMs: RECEIVE_WINDOW_MS },
  });
  preventGarbageCollection(consumer);
  try {
    return (await consumer.batchReceive()).length;
  } finally {
    await consumer.close().finally(() => allowGarbageCollection(consumer));
  }
}
