// Reads the metadata of one stored entry through a temporary reader. A reader also receives entries that are not due yet.
import type { ConsumerListener } from '../network/connection.js';
import { decodeEntry } from '../protocol/frames.js';
import type { MessageIdData, MessageMetadata } from '../protocol/message-metadata.js';
import type { ClusterRequestContext } from './scalable-brokers.js';
import { withTemporaryReader, type TemporaryReaderSpec } from './temporary-reader.js';

type PeekedEntry = MessageMetadata & { readonly ledgerId: number };

/**
 * Returns the metadata of the first entry at or after `start`, or undefined if none arrives.
 * @throws TransportError
 */
export function peekEntryMetadata(
  context: ClusterRequestContext,
  { topic, subscription }: Pick<TemporaryReaderSpec, 'topic' | 'subscription'>,
  start: MessageIdData,
): Promise<PeekedEntry | undefined> {
  const { clock, requestTimeoutMs } = context.options;
  const { promise, resolve } = Promise.withResolvers<PeekedEntry | undefined>();
  const giveUp = (): void => resolve(undefined);
  const listener: Partial<ConsumerListener> = {
    endReached: giveUp,
    detached: giveUp,
    migrated: giveUp,
    message: ({ messageId: { ledgerId } }, section) => {
      const entry = decodeEntry(section);
      resolve('metadata' in entry ? { ...entry.metadata, ledgerId } : undefined);
    },
  };
  return withTemporaryReader(context, { topic, subscription, start, listener }, (connection, consumerId) => {
    connection.send('FLOW', { consumerId, messagePermits: 1 });
    const timer = clock.setTimer(requestTimeoutMs, giveUp);
    return promise.finally(() => timer.cancel());
  });
}
