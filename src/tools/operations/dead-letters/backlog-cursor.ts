// Reads the backlog of a queue once, in order, up to a fixed end.
//
// A Pulsar reader cannot do this, because it also returns acknowledged messages. An Exclusive consumer sees only the
// backlog, is exempt from the limit on unacknowledged messages, and keeps two operations from taking the same letter.
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import { comparePositions } from '../../../core/client/entry-order.js';
import { formatMessageId, parseMessageId, sameEntry, type MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { CAUSE_PROPERTY } from '../../../core/outcome/failure-properties.js';
import type { BacklogExtent, BrowsingSubscription, BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { Clock } from '../../../ports/clock.js';
import type { DeadLetterQueue } from './queues.js';
import type { DeadLetterSnapshot } from './types.js';
import { retryOnTransientError } from './transient-retry.js';

/** Outlasts the scans of several dashboards. */
const CONSUMER_BUSY_TIMEOUT_MS = seconds(60);
const IDLE_CHECK_INTERVAL_MS = seconds(1);
/** The backlog count can include entries that never arrive, for example because they expire during the scan. */
const MAX_IDLE_CHECKS = 15;
/** The wire transport raises this as far as the size of the letters allows. */
const MIN_PREFETCH = 10;

export interface CursorDependencies {
  readonly transport: BrowsingTransport;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly consumerName: string;
  /** How long to wait for another operation to release the queue. @default 60 s */
  readonly consumerBusyTimeoutMs?: number;
}

/** The messages of one entry: a single message, or a producer batch. */
export type EntryMessages = [ReceivedMessage, ...ReceivedMessage[]];

export type BacklogExtentByPartition = ReadonlyMap<string, BacklogExtent>;

interface PartitionScanState {
  readonly lastMessageId: MessageId;
  remainingEntryCount: number;
  lastReadId?: MessageId;
}

export class BacklogCursor {
  readonly queue: DeadLetterQueue;
  readonly subscription: BrowsingSubscription;
  readonly endIdByPartition: Record<string, string> = {};
  /** The size of the backlog at the start, in entries. */
  totalEntries = 0;
  /** The state of each partition at the start. */
  initialBacklogByPartition: BacklogExtentByPartition = new Map();
  readonly #deps: CursorDependencies;
  /** The partitions that are not finished. */
  readonly #unfinishedPartitions: Map<string, PartitionScanState> = new Map();
  #idleCheckController: AbortController = new AbortController();
  readonly #idleCheck: Alarm;
  #idleCheckCount = 0;
  #lookahead: ReceivedMessage | undefined;

  private constructor(queue: DeadLetterQueue, subscription: BrowsingSubscription, deps: CursorDependencies) {
    this.queue = queue;
    this.subscription = subscription;
    this.#deps = deps;
    this.#idleCheck = new Alarm(deps.clock, () => {
      this.#idleCheckController.abort();
      this.#idleCheckController = new AbortController();
    });
    subscription.readAhead?.();
    subscription.onState(() => (this.#idleCheckCount = 0));
  }

  /** @param partition the part of the queue's topic to read. */
  static async open(
    queue: DeadLetterQueue,
    services: CursorDependencies,
    snapshot?: DeadLetterSnapshot,
    partition: string = queue.topic,
  ): Promise<BacklogCursor> {
    const cursor = new BacklogCursor(queue, await subscribe(queue, services, MIN_PREFETCH, partition), services);
    try {
      await cursor.#loadEndPositions(snapshot);
      return cursor;
    } catch (error) {
      await cursor.close();
      throw error;
    }
  }

  /** Returns undefined at the end, or within a second of an abort. */
  async next(): Promise<EntryMessages | undefined> {
    while (this.#unfinishedPartitions.size > 0 && !this.#deps.signal.aborted) {
      const message = this.#lookahead ?? (await this.#receive());
      this.#lookahead = undefined;
      if (message === undefined) await this.#checkIdle();
      else if (this.#tryAdvancePosition(message)) {
        return message.id.batchSize > 1 ? this.#readBatch(message) : [message];
      }
    }
    return undefined;
  }

  async close(): Promise<void> {
    this.#idleCheck.cancel();
    await this.subscription.close();
  }

  async #loadEndPositions(snapshot: DeadLetterSnapshot | undefined): Promise<void> {
    this.initialBacklogByPartition = await retryOnTransientError(() => this.subscription.backlogExtents(), this.#deps);
    for (const [topic, { last, entries }] of this.initialBacklogByPartition) {
      const end = snapshot === undefined ? last && formatMessageId(last) : snapshot[topic];
      if (end === undefined || entries === 0) continue;
      this.endIdByPartition[topic] = end;
      this.totalEntries += entries ?? 0;
      this.#unfinishedPartitions.set(topic, {
        lastMessageId: parseMessageId(end),
        remainingEntryCount: entries ?? Infinity,
      });
    }
  }

  /** Returns undefined at the next tick. A timer per message would slow the scan. */
  #receive(): Promise<ReceivedMessage | undefined> {
    this.#idleCheck.ensureSet(IDLE_CHECK_INTERVAL_MS);
    return this.subscription.receive(this.#idleCheckController.signal);
  }

  /** Returns false for an entry beyond the end, or one that a reconnect repeats. */
  #tryAdvancePosition(message: ReceivedMessage): boolean {
    const { id } = message;
    const remainder = this.#unfinishedPartitions.get(id.topic);
    if (remainder === undefined) return false;
    this.#idleCheckCount = 0;
    if (remainder.lastReadId !== undefined && comparePositions(id, remainder.lastReadId) <= 0) return false;
    remainder.lastReadId = id;
    const order = comparePositions(id, remainder.lastMessageId);
    remainder.remainingEntryCount -= minEntriesOccupiedBy(message, this.#deps.transport);
    if (remainder.remainingEntryCount === 0 || order >= 0) this.#unfinishedPartitions.delete(id.topic);
    return order <= 0;
  }

  /** A broker with batch index acknowledgement may omit the last messages of a batch. */
  async #readBatch(first: ReceivedMessage): Promise<EntryMessages> {
    const entry: EntryMessages = [first];
    for (let { id } = first; id.batchIndex + 1 < id.batchSize;) {
      const message = await this.#receive();
      if (message === undefined || !sameEntry(message.id, id) || message.id.batchIndex <= id.batchIndex) {
        this.#lookahead = message;
        break;
      }
      entry.push(message);
      id = message.id;
    }
    return entry;
  }

  /** Silence may mean that the broker is unreachable, which must fail the scan instead of ending it. */
  async #checkIdle(): Promise<void> {
    const extents = await retryOnTransientError(() => this.subscription.backlogExtents(), this.#deps);
    for (const [topic, { entries }] of extents) if (entries === 0) this.#unfinishedPartitions.delete(topic);
    if (this.#unfinishedPartitions.size === 0) return;
    this.#idleCheckCount += 1;
    if (this.#idleCheckCount < MAX_IDLE_CHECKS) return;
    const topics = [...this.#unfinishedPartitions.keys()].join(', ');
    const message = `the result is incomplete: the broker delivered fewer dead letters than it counts on ${topics}; run the operation again`;
    throw new TransportError('CALL_TIMED_OUT', message, { retriable: true });
  }
}

/** A lower bound, because counting too many would end a scan early. Only other clients compress dead letters. */
export function minEntriesOccupiedBy(
  { id, payload, properties }: ReceivedMessage,
  transport: BrowsingTransport,
): number {
  if (id.firstChunk === undefined || sameEntry(id.firstChunk, id)) return 1;
  const bytes = properties[CAUSE_PROPERTY] === undefined ? 0 : (payload?.length ?? 0);
  return Math.max(2, Math.ceil(bytes / transport.maxMessageBytes));
}

/** Holds the queue for a few round trips, and receives no letter. */
export async function measureBacklog(
  queue: DeadLetterQueue,
  services: CursorDependencies,
): Promise<BacklogExtentByPartition> {
  const subscription = await subscribe(queue, services, 0);
  try {
    return await subscription.backlogExtents();
  } finally {
    await subscription.close();
  }
}

async function subscribe(
  { topic, subscription }: DeadLetterQueue,
  services: CursorDependencies,
  prefetch: number,
  partition: string = topic,
): Promise<BrowsingSubscription> {
  const open = (): Promise<BrowsingSubscription> =>
    services.transport.subscribe({
      topics: [partition],
      subscription,
      type: 'exclusive',
      initialPosition: 'earliest',
      prefetch,
      adaptivePrefetch: prefetch > 0,
      deliverUnreadable: true,
      consumerName: services.consumerName,
    });
  try {
    return await retryOnTransientError(open, services, services.consumerBusyTimeoutMs ?? CONSUMER_BUSY_TIMEOUT_MS);
  } catch (cause) {
    if (!(cause instanceof PulseworkError && cause.code === 'CONSUMER_BUSY')) throw cause;
    const message = `subscription "${subscription}" on ${topic} is in use; wait for the other dead letter operation to finish, or stop the consumer that is connected`;
    throw new TransportError('CONSUMER_BUSY', message, { retriable: true, cause });
  }
}
