// Describes the cursors of a partition in the form of Pulsar's `internalStats`, for clients of the development broker.
import type { Cursor } from './log/cursor.js';
import type { TopicLog } from './log/topic-log.js';

export interface InternalStats {
  readonly entriesAddedCounter: number;
  readonly numberOfEntries: number;
  readonly cursors: Readonly<Record<string, CursorStats>>;
}

interface CursorStats {
  readonly markDeletePosition: string;
  readonly individuallyDeletedMessages: string;
}

interface Partition {
  readonly log: TopicLog;
  readonly subscriptions: ReadonlyMap<string, { readonly cursor: Cursor }>;
}

export function internalStats({ log, subscriptions }: Partition): InternalStats {
  const cursors = [...subscriptions].map(([name, { cursor }]) => [encodeURIComponent(name), cursorStats(cursor, log)]);
  return {
    entriesAddedCounter: log.first + log.entryCount,
    numberOfEntries: log.entryCount,
    cursors: Object.fromEntries(cursors) as InternalStats['cursors'],
  };
}

function cursorStats(cursor: Cursor, log: TopicLog): CursorStats {
  const idBefore = (position: number): string => {
    const { ledgerId, entryId } = log.entryIdBefore(position);
    return `${ledgerId}:${entryId}`;
  };
  const ranges: string[] = [];
  for (let position = cursor.markDelete + 1; position <= cursor.furthestAcked; position++) {
    if (!cursor.isAcked(position)) continue;
    const end = cursor.nextUnacked(position);
    ranges.push(`(${idBefore(position)}..${idBefore(end)}]`);
    position = end;
  }
  return { markDeletePosition: idBefore(cursor.markDelete + 1), individuallyDeletedMessages: `[${ranges.join(',')}]` };
}
