// Rebuilds an entry from its stored form.
import type { StoredEntry } from '../../../ports/broker-store.js';
import type { BytePool } from '../base/byte-pool.js';
import { ChunkEntry, Entry, TransactionEntry } from './entry.js';
import { StoredMessage } from './stored-message.js';

/** @param pool If set, the messages are copied into it, so that they no longer retain the blocks that they share. */
export function copyEntry(stored: StoredEntry, pool?: BytePool): Entry {
  const { batchSize, chunk, transaction, producerName, sequenceId, publishTimeMs, bytes } = stored;
  const messages = pool ? stored.messages.map((message) => new StoredMessage(message, pool)) : stored.messages;
  const [only] = messages;
  if (only === undefined) throw new RangeError('a stored entry must contain at least one message');
  const content = batchSize > 0 ? messages : only;
  const metadata = { publishTimeMs, bytes };
  const origin = { producerName, sequenceId };
  if (transaction !== undefined) return new TransactionEntry(content, metadata, { ...origin, transaction }, chunk);
  return chunk === undefined ? new Entry(content, metadata, origin) : new ChunkEntry(only, metadata, origin, chunk);
}
