// Reads the letters of one dead letter topic, oldest first, from its partitions and retaining subscriptions.
//
// Each partition has its own cursor, because one consumer would interleave them differently on every scan. Each
// subscription of a shared topic holds a copy of every letter, so the copies are read together and removed together.
import { comparePositions } from '../../../core/client/entry-order.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { formatMessageId, type MessageId } from '../../../core/message/message-id.js';
import { BacklogCursor, type CursorDependencies, type EntryMessages } from './backlog-cursor.js';
import type { DeadLetterQueue } from './queues.js';
import { StoredLetter, isListed } from './stored-letter.js';
import type { DeadLetterSnapshot } from './types.js';

/** A letter with the cursor of the subscription that accounts for it. */
export interface HeldLetter {
  readonly letter: StoredLetter;
  readonly cursor: BacklogCursor;
}

/** A single message or a producer batch. */
export interface BacklogEntry {
  readonly letters: readonly HeldLetter[];
  /**
   * Copies of letters that their own subscription no longer holds. They were probably removed, so they are not listed. The
   * config may have changed instead, so they are not acknowledged either.
   */
  readonly leftovers: readonly HeldLetter[];
  /** The subscriptions that hold the entry. */
  readonly copies: readonly EntryCopy[];
}

export interface EntryCopy {
  readonly cursor: BacklogCursor;
  readonly messages: EntryMessages;
}

export class TopicBacklog {
  readonly cursors: BacklogCursor[] = [];
  /** An estimate, in which the copies of an entry count once. */
  totalEntries = 0;
  /** The next entry of each cursor, for each partition. */
  readonly #heads: Map<BacklogCursor, EntryMessages | undefined>[] = [];
  readonly #signal: AbortSignal;

  private constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** @param queues the subscriptions of one topic, in the order in which every operation locks them. */
  static async open(
    queues: readonly [DeadLetterQueue, ...DeadLetterQueue[]],
    partitions: readonly string[],
    deps: CursorDependencies,
    snapshot?: DeadLetterSnapshot,
  ): Promise<TopicBacklog> {
    const backlog = new TopicBacklog(deps.signal);
    try {
      for (const partition of partitions) await backlog.#openPartition(partition, queues, deps, snapshot);
      return backlog;
    } catch (error) {
      await backlog.close();
      throw error;
    }
  }

  /** Returns undefined at the end, or within a second of an abort. */
  async next(): Promise<BacklogEntry | undefined> {
    let oldest: EntryCopy[] | undefined;
    for (const heads of this.#heads) {
      for (const [cursor, known] of heads) {
        const head = known ?? (await cursor.next());
        if (head === undefined) heads.delete(cursor);
        else heads.set(cursor, head);
      }
      const first = copiesOfFirstEntry(heads);
      if (publishTimeOf(first) < publishTimeOf(oldest)) oldest = first;
    }
    // An aborted cursor ends early, so the entry could lack a copy.
    if (oldest === undefined || this.#signal.aborted) return undefined;
    for (const heads of this.#heads) {
      for (const { cursor } of oldest) if (heads.has(cursor)) heads.set(cursor, undefined);
    }
    return toBacklogEntry(oldest);
  }

  async close(): Promise<void> {
    await Promise.all(this.cursors.map((cursor) => cursor.close()));
  }

  async #openPartition(
    partition: string,
    queues: readonly DeadLetterQueue[],
    deps: CursorDependencies,
    snapshot: DeadLetterSnapshot | undefined,
  ): Promise<void> {
    const heads = new Map<BacklogCursor, EntryMessages | undefined>();
    let end = snapshot;
    for (const queue of queues) {
      const cursor = await BacklogCursor.open(queue, deps, end, partition);
      this.cursors.push(cursor);
      heads.set(cursor, undefined);
      // All cursors end at the same entry, so that a new letter is seen with all its copies or not at all.
      end ??= lastIdByPartition(cursor);
    }
    this.#heads.push(heads);
    this.totalEntries += Math.max(...[...heads.keys()].map(({ totalEntries }) => totalEntries));
  }
}

export function messageIdsOf({ messages }: EntryCopy): MessageId[] {
  return messages.map(({ id }) => id);
}

function lastIdByPartition({ initialBacklogByPartition }: BacklogCursor): DeadLetterSnapshot {
  return Object.fromEntries(
    [...initialBacklogByPartition].flatMap(([name, { last }]) => (last ? [[name, formatMessageId(last)]] : [])),
  );
}

function publishTimeOf(copies: readonly EntryCopy[] | undefined): number {
  return copies?.[0]?.messages[0].publishTimeMs ?? Infinity;
}

function copiesOfFirstEntry(heads: ReadonlyMap<BacklogCursor, EntryMessages | undefined>): EntryCopy[] {
  let copies: EntryCopy[] = [];
  for (const [cursor, messages] of heads) {
    if (messages === undefined) continue;
    const order = copies[0] === undefined ? -1 : comparePositions(messages[0].id, copies[0].messages[0].id);
    if (order < 0) copies = [{ cursor, messages }];
    else if (order === 0) copies.push({ cursor, messages });
  }
  return copies;
}

function toBacklogEntry(copies: readonly EntryCopy[]): BacklogEntry {
  // A broker with batch index acknowledgement may deliver different parts of a batch to each subscription.
  const byBatchIndex = new Map<number, HeldLetter>();
  const hold = (message: ReceivedMessage, cursor: BacklogCursor): void => {
    if (byBatchIndex.get(message.id.batchIndex)?.letter.standing === 'own') return;
    byBatchIndex.set(message.id.batchIndex, { letter: new StoredLetter(message, cursor.queue), cursor });
  };
  for (const { cursor, messages } of copies) for (const message of messages) hold(message, cursor);
  const held = [...byBatchIndex.values()];
  return {
    letters: held.filter(({ letter }) => isListed(letter)),
    leftovers: held.filter(({ letter }) => letter.standing === 'leftover'),
    copies,
  };
}
