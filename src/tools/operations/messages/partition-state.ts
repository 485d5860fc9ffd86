// Reads the cursors of a partition from Pulsar's admin API or the embedded or development broker, without subscribing.
import { comparePositions } from '../../../core/client/entry-order.js';
import { parseMessageId, type MessageId } from '../../../core/message/message-id.js';
import { partitionOf } from '../../../core/message/topic-name.js';
import type { Transport } from '../../../ports/transport.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';

export interface PartitionState {
  /** Pulsar forgets earlier deletions when it loads the topic again. */
  readonly hasDeletedEntries: boolean;
  /** The retained entries. A producer batch counts as one. */
  readonly entryCount: number;
  /** Whether the whole entry is acknowledged. Undefined if the subscription does not exist. */
  isAcknowledged(subscription: string, id: MessageId): boolean | undefined;
  /** The entry up to which everything is acknowledged, if the broker says. */
  acknowledgedUpTo?(subscription: string): MessageId | undefined;
}

/** A subset of `EmbeddedBroker`, which operations must not load. */
interface LocalBroker extends Pick<PartitionState, 'isAcknowledged'> {
  stats(topic: string): { readonly messagesIn: number; readonly entries: number };
}

interface CursorStats {
  readonly markDeletePosition: string;
  /** Such as `[(3:1..3:4],(3:6..3:9]]`. */
  readonly individuallyDeletedMessages: string;
}

interface InternalStats {
  readonly entriesAddedCounter: number;
  readonly numberOfEntries: number;
  readonly cursors: Readonly<Record<string, CursorStats>>;
}

/** @returns the state, or the reason why the broker cannot be asked. */
export async function readPartitionState(transport: Transport, partition: string): Promise<PartitionState | string> {
  const { broker, client } = transport as Partial<WireTransport & { broker: LocalBroker }>;
  if (broker !== undefined) {
    const { messagesIn, entries } = broker.stats(partition);
    return {
      hasDeletedEntries: messagesIn > entries,
      entryCount: entries,
      isAcknowledged: (name, id) => broker.isAcknowledged(name, id),
    };
  }
  if (!partition.startsWith('persistent://')) return 'the topic is scalable';
  const stats = (await client?.inspector.internalStatsOf(partition)) as InternalStats | undefined;
  if (stats === undefined) return 'PULSAR_ADMIN_URL ("adminUrl") is not set';
  const cursors = new Map(
    Object.entries(stats.cursors).map(([name, cursor]) => [
      decodeURIComponent(name.replaceAll('+', ' ')),
      { isAcknowledged: parseCursor(cursor), position: cursor.markDeletePosition },
    ]),
  );
  return {
    hasDeletedEntries: stats.entriesAddedCounter > stats.numberOfEntries,
    entryCount: stats.numberOfEntries,
    isAcknowledged: (name, id) => cursors.get(name)?.isAcknowledged(id),
    acknowledgedUpTo(name) {
      const position = cursors.get(name)?.position;
      if (position === undefined || position.includes('-')) return undefined;
      return parseMessageId(`${position}:${partitionOf(partition)}`, partition);
    },
  };
}

/** The bounds alternate between the end of an acknowledged range and the end of a gap. */
function parseCursor({ markDeletePosition, individuallyDeletedMessages }: CursorStats): (id: MessageId) => boolean {
  const bounds = [markDeletePosition, ...(individuallyDeletedMessages.match(/-?\d+:-?\d+/g) ?? [])].map((position) =>
    parseMessageId(`${position}:-1`),
  );
  return (id) => bounds.findIndex((bound) => comparePositions(id, bound) <= 0) % 2 === 0;
}
