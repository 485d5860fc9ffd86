// Reads a topic without a durable cursor. After a reconnect it resumes from the last message it returned.
import { ConfigurationError, catchIfPromise } from '../../../core/base/errors.js';
import { toDate, type PointInTime } from '../../../core/base/temporal.js';
import { Alarm } from '../../../core/base/async/timers.js';
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { hasSegmentSuffix, isNonPersistentTopic, partitionOf } from '../../../core/message/topic-name.js';
import type { SubscriptionState } from '../../../ports/transport.js';
import type { LastMessageIdResponse } from '../consumer/dispatch/last-message.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import { LATEST_MESSAGE_ID } from '../consumer/dispatch/seek-position.js';
import type { ConsumerSpec } from '../consumer/subscribe-command.js';
import { NamedTopicSource } from '../cluster/topic-source.js';
import type { WireContext } from '../cluster/wire-context.js';
import { peekEntryMetadata } from '../cluster/peek-entry.js';
import { DeletedLedgers } from './deleted-ledgers.js';
import { findFirstChunk } from './first-chunk.js';
import { InterruptedChunks } from './interrupted-chunks.js';
import { FROM_EARLIEST, entryAt, isUnread, startEntryOf, type ReadPosition } from './read-position.js';
import type { ResolvedReaderOptions } from './wire-reader-options.js';
import { WireSubscription } from '../consumer/wire-subscription.js';

/** As in the Java client. */
const ACK_GROUP_MS = 100;
const GAP_WARNING = 'reader fell behind and may have missed deleted messages; set a retention policy on the topic';

export class WireReader {
  readonly #subscription: WireSubscription;
  /** By full topic name; a topic that is not in it is read from its first message. */
  readonly #positionByTopic: Map<string, ReadPosition>;
  readonly #interruptedChunks: InterruptedChunks;
  /** By topic, the last connection generation before a seek. Messages up to that generation are stale. */
  readonly #staleConnectionGenerationByTopic = new Map<string, number>();
  /** Seeks run one at a time. Resolves once the last one has succeeded or restored the positions. */
  #lastSeek = Promise.resolve();
  #pendingSeekCount = 0;
  /** A non-persistent topic has only the messages that arrive from now on, and gives them all the same id. */
  readonly #hasPositions: boolean;
  readonly #onClosed: (closed: WireReader) => void;
  readonly #isCompacted: boolean;
  /** By topic, the last message taken since the previous acknowledgement. */
  readonly #unacknowledgedByTopic = new Map<string, ReceivedMessage>();
  readonly #ackAlarm: Alarm;
  /** By topic, the connection of the last entry that arrived, or the one at the start. */
  readonly #connectionByTopic = new Map<string, number>();
  /** By topic, the ledger in which a reader of new messages began. It matters while the topic has been empty. */
  readonly #startLedgerByTopic = new Map<string, number>();
  /** Undefined for a non-persistent topic, and for the compacted view, which outlives the ledgers. */
  readonly #deletedLedgers: DeletedLedgers | undefined;
  #onResumed: ((topic: string, mayHaveGap: boolean) => void) | undefined;

  private constructor(
    subscription: WireSubscription,
    { topic, spec, context }: ResolvedReaderOptions & { readonly context: WireContext },
    positions: Map<string, ReadPosition>,
    interruptedChunks: InterruptedChunks,
    forget: (closed: WireReader) => void,
  ) {
    this.#hasPositions = !isNonPersistentTopic(topic);
    this.#subscription = subscription;
    this.#positionByTopic = positions;
    this.#interruptedChunks = interruptedChunks;
    this.#onClosed = forget;
    this.#isCompacted = spec.readCompacted === true;
    this.#ackAlarm = new Alarm(context.options.clock, () => this.#acknowledge());
    if (this.#hasPositions && !this.#isCompacted) this.#deletedLedgers = this.#watchLedgers(context, spec.subscription);
    subscription.watchMessages({
      arrived: ([first]) => this.#onEntryArrived(first),
      dropped: (messages) => interruptedChunks.dropped(messages),
    });
  }

  /** @param forget is called once at close. @throws TransportError */
  static async open(
    context: WireContext,
    options: ResolvedReaderOptions,
    forget: (closed: WireReader) => void,
  ): Promise<WireReader> {
    const { topic, start, startInclusive: inclusive } = options;
    const positions = new Map<string, ReadPosition>();
    if (typeof start === 'object' && !(start instanceof Date)) {
      positions.set(topic, { id: { ...start, topic }, inclusive });
    }
    // Partitions and segments that appear later hold only new messages.
    let isPositioned = false;
    const interrupted = new InterruptedChunks();
    const spec: ConsumerSpec = {
      ...options.spec,
      startOf: (name) =>
        start === 'latest' && !isPositioned && !positions.has(name)
          ? LATEST_MESSAGE_ID
          : startEntryOf(positions.get(name) ?? FROM_EARLIEST, interrupted),
      onChunksLost: (name, connection, chunks) => interrupted.recordLost(name, connection, chunks),
    };
    const source = new NamedTopicSource(context, [topic], options);
    const subscription = await WireSubscription.open(context, spec, { source, forget: () => undefined, paused: true });
    const reader = new WireReader(subscription, { ...options, context }, positions, interrupted, forget);
    try {
      await reader.#pinStartPosition(options, (last) => withFirstChunk(context, options, last));
      isPositioned = true;
    } catch (error) {
      await reader.close();
      throw error;
    }
    return reader;
  }

  /** Full names of the topics that are read: the topic itself, or its partitions. */
  topics(): readonly string[] {
    return this.#subscription.topics();
  }

  /**
   * Waits for the next message. Returns undefined after `close()` or when `signal` aborts. Do not call concurrently.
   * Messages need no acknowledgement and are ordered only within a partition. A read may wait for a seek in progress.
   */
  async read(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    for (;;) {
      const message = await this.#subscription.receive(signal);
      if (message === undefined) return undefined;
      // If the seek fails, the broker will not send this message again.
      while (this.#pendingSeekCount > 0) await this.#lastSeek;
      if (this.#consume(message)) return message;
    }
  }

  /** See `TopicReader.takePrefetched`. @internal */
  takePrefetched(): ReceivedMessage | undefined {
    if (this.#pendingSeekCount > 0) return undefined;
    for (;;) {
      const message = this.#subscription.takePrefetched();
      if (message === undefined || this.#consume(message)) return message;
    }
  }

  /**
   * Whether there is a message that `read` has not returned yet. Asks the broker only if none is prefetched.
   * @throws TransportError CONNECTION_LOST (retriable), ALREADY_CLOSED.
   */
  async hasMessageAvailable(): Promise<boolean> {
    // The last message id is not cached, because compaction or retention may remove that message before it is read.
    const hasQueued = (): boolean => this.#subscription.hasQueued((message) => this.#isWanted(message));
    if (hasQueued()) return true;
    if (!this.#hasPositions) return false;
    const ends = [...(await this.#subscription.lastMessages())];
    return hasQueued() || this.#hasUnread(new Map(ends.filter(([, { last }]) => !this.#isUnfinishedChunk(last))));
  }

  /**
   * Notes where the topic ends now. The result tells whether a message is newer, and all up to that end have been read.
   * @internal
   */
  async markEnd(): Promise<(id: MessageId) => boolean> {
    if (!this.#hasPositions) return () => false;
    const ends = await this.#subscription.lastMessages();
    return (id) => {
      const end = ends.get(id.topic);
      const isNewer = end !== undefined && (end.last === undefined || comparePositions(id, end.last) > 0);
      return isNewer && !this.#hasUnread(ends);
    };
  }

  /** See `TopicReader.noteEnd`. @internal */
  async noteEnd(): Promise<() => boolean> {
    const ends = this.#hasPositions ? [...(await this.#subscription.lastMessageIds()).values()] : [];
    const unread = ends.filter((last) => last !== undefined);
    // This runs for every message, so each call looks only as far as the first partition that is behind.
    return () => {
      for (let last = unread.at(-1); last !== undefined; last = unread.at(-1)) {
        if (isUnread(last, this.#positionOf(last.topic))) return false;
        unread.pop();
      }
      return true;
    };
  }

  /** @internal */
  onState(report: (state: SubscriptionState) => void): void {
    this.#subscription.onState(report);
  }

  /** See `TopicReader.onResumed`. @internal */
  onResumed(report: (topic: string, mayHaveGap: boolean) => void): void {
    this.#onResumed = report;
  }

  /**
   * Moves to a message id (inclusive), the first message at or after a time, or either end of the topic.
   * @throws TransportError; PulseworkError MESSAGE_ID_INVALID for an invalid target.
   */
  seek(to: SeekTarget | PointInTime): Promise<void> {
    return this.#runAsSeek(() => this.#seek(toDate(to)));
  }

  /** Closes the reader. Idempotent. */
  close(): Promise<void> {
    this.#onClosed(this);
    this.#ackAlarm.cancel();
    return this.#subscription.close();
  }

  /** Reads wait until `move` has ended. */
  #runAsSeek(move: () => Promise<void>): Promise<void> {
    this.#pendingSeekCount += 1;
    const seeking = this.#lastSeek.then(move).finally(() => (this.#pendingSeekCount -= 1));
    this.#lastSeek = seeking.catch(() => undefined);
    return seeking;
  }

  #watchLedgers(context: WireContext, subscription: string): DeletedLedgers {
    return new DeletedLedgers({
      hasPermits: (topic) => (this.#subscription.consumerOf(topic)?.unusedPermits ?? 1) > 0,
      fetchLedgerAt: async ({ topic, ledgerId, entryId }) =>
        (await peekEntryMetadata(context, { topic, subscription }, { ledgerId, entryId }))?.ledgerId,
      fetchLastId: async (topic) => (await this.#subscription.consumerOf(topic)?.fetchLastMessage())?.last,
      onPossibleGap: (topic) =>
        this.#onResumed === undefined
          ? context.options.logger?.warn(GAP_WARNING, { topic })
          : this.#onResumed(topic, true),
    });
  }

  #onEntryArrived(first: ReceivedMessage | undefined): void {
    if (first === undefined) return;
    const { topic } = first.id;
    const isNewConnection = first.connection !== this.#connectionByTopic.get(topic);
    this.#deletedLedgers?.onArrived(first.id, isNewConnection);
    if (!isNewConnection) return;
    // A partition that was added later begins with its first connection.
    const isResumed = first.connection > (this.#connectionByTopic.get(topic) ?? 1);
    this.#connectionByTopic.set(topic, first.connection);
    const { id } = this.#positionOf(topic);
    if (!this.#hasPositions) return;
    if (id === undefined) {
      // The broker deletes whole ledgers, so only the ledger of the start proves that no message is gone.
      if (isResumed) this.#onResumed?.(topic, first.id.ledgerId !== this.#startLedgerByTopic.get(topic));
      return;
    }
    const order = comparePositions(first.id, id);
    // Compaction can move the end of a topic back.
    if (order >= 0 || this.#isCompacted || this.#pendingSeekCount > 0) return this.#onResumed?.(topic, order > 0);
    // After a failure, the next entry repeats the check.
    this.#runAsSeek(() => this.#followRestartedIds(first.id, id)).catch(() => this.#connectionByTopic.delete(topic));
  }

  /** On another cluster, the topic can end before the position. Its new messages would then all count as read. */
  async #followRestartedIds(arrived: MessageId, position: MessageId): Promise<void> {
    const { topic } = arrived;
    const last = (await this.#subscription.consumerOf(topic)?.fetchLastMessage())?.last;
    const hasRestarted = last !== undefined && comparePositions(last, position) < 0;
    if (hasRestarted) this.#positionByTopic.set(topic, { id: arrived, inclusive: true });
    this.#onResumed?.(topic, hasRestarted);
  }

  #hasUnread(ends: ReadonlyMap<string, LastMessageIdResponse>): boolean {
    return [...ends].some(([topic, { last }]) => last !== undefined && isUnread(last, this.#positionOf(topic)));
  }

  /** A producer that crashed can leave a topic ending in chunks that never become a message. */
  #isUnfinishedChunk(id: MessageId | undefined): boolean {
    if (id === undefined) return false;
    const chunks = this.#subscription.consumerOf(id.topic)?.unfinishedChunks.unfinishedEntries() ?? [];
    return chunks.some((chunk) => samePosition(chunk, id));
  }

  #positionOf(topic: string): ReadPosition {
    return this.#positionByTopic.get(topic) ?? FROM_EARLIEST;
  }

  async #seek(to: SeekTarget): Promise<void> {
    const positions = await this.#resolveSeekPositions(to);
    const before = [...positions.keys()].map((topic) => [topic, this.#positionOf(topic)] as const);
    const generations = new Map(this.#subscription.states().map(({ topic, connection }) => [topic, connection]));
    // Update first, so that a reconnect during the seek starts at the new position.
    for (const [topic, position] of positions) {
      this.#positionByTopic.set(topic, position);
      this.#staleConnectionGenerationByTopic.set(topic, generations.get(topic) ?? 0);
    }
    try {
      if (to === 'latest') await Promise.all([...positions].map(([topic, { id }]) => this.#moveCursorAfter(topic, id)));
      // The broker's search by time misses the messages that only the compacted view still has.
      else await this.#subscription.seek(this.#isCompacted && isValidDate(to) ? 'earliest' : to);
    } catch (error) {
      for (const [topic, position] of before) {
        this.#positionByTopic.set(topic, position);
        this.#staleConnectionGenerationByTopic.delete(topic);
      }
      throw error;
    }
    // If this fails, the reader still skips by time.
    if (to instanceof Date && !this.#isCompacted) await this.#pinTimeToCursor().catch(() => undefined);
  }

  async #moveCursorAfter(topic: string, id: MessageId | undefined): Promise<void> {
    await this.#subscription.consumerOf(topic)?.seek(id === undefined ? 'earliest' : entryAt(id, 1));
  }

  /** Records where the broker's search by time ended, so that a reconnect does not start at the oldest message. */
  async #pinTimeToCursor(): Promise<void> {
    for (const [topic, { markDeletePosition: cursor }] of await this.#subscription.lastMessages()) {
      if (cursor === undefined || cursor.ledgerId < 0) continue;
      const id = entryAt({ ...cursor, topic, partition: partitionOf(topic), batchIndex: -1, batchSize: 0 }, 1);
      this.#positionByTopic.set(topic, { ...this.#positionOf(topic), id, inclusive: true });
    }
  }

  /** Fixes the start position before requesting messages, so that it survives a reconnect. */
  async #pinStartPosition(
    { topic, start, startInclusive: inclusive }: ResolvedReaderOptions,
    wholeMessageAt: (last: MessageId) => Promise<MessageId>,
  ): Promise<void> {
    const isMessage = typeof start === 'object' && !(start instanceof Date);
    if (isMessage && !this.topics().includes(topic)) {
      const rule = `"start" is a message id, but ${topic} is partitioned; set "topic" to the message's partition`;
      throw new ConfigurationError([`reader: ${rule}`]);
    }
    if (start instanceof Date) await this.seek(start);
    if (start === 'latest' && this.#hasPositions) await this.#pinStartToLatest(inclusive, wholeMessageAt);
    for (const state of this.#subscription.states()) this.#connectionByTopic.set(state.topic, state.connection);
    this.#subscription.resume();
  }

  async #pinStartToLatest(inclusive: boolean, wholeMessageAt: (last: MessageId) => Promise<MessageId>): Promise<void> {
    const ends = await this.#subscription.lastMessages();
    for (const [topic, { last, markDeletePosition: cursor }] of ends) {
      this.#positionByTopic.set(topic, { id: last });
      if (cursor !== undefined) this.#startLedgerByTopic.set(topic, cursor.ledgerId);
    }
    const moves = [...ends].map(async ([topic, { last, markDeletePosition: cursor }]) => {
      if (inclusive && last !== undefined) return this.seek(await wholeMessageAt(last));
      // The cursor starts after the messages that an open transaction holds back, although they are still to come.
      const isCursorAhead =
        cursor !== undefined && cursor.entryId >= 0 && (last === undefined || comparePositions(last, cursor) < 0);
      if (isCursorAhead) await this.#moveCursorAfter(topic, last);
    });
    await Promise.all(moves);
  }

  async #resolveSeekPositions(to: SeekTarget): Promise<ReadonlyMap<string, ReadPosition>> {
    const topics = this.topics();
    if (to === 'latest') {
      return new Map([...(await this.#subscription.lastMessageIds())].map(([topic, id]) => [topic, { id }]));
    }
    if (to === 'earliest') return new Map(topics.map((topic) => [topic, FROM_EARLIEST]));
    if (to instanceof Date) return new Map(topics.map((topic) => [topic, { minPublishTimeMs: to.getTime() }]));
    // The subscription rejects an invalid target.
    if (typeof to !== 'object' || (to as unknown) === null) return new Map();
    const topic = to.topic === '' ? (topics[0] ?? '') : to.topic;
    return new Map([[topic, { id: { ...to, topic }, inclusive: true }]]);
  }

  #predatesSeek({ id, connection }: ReceivedMessage): boolean {
    return connection <= (this.#staleConnectionGenerationByTopic.get(id.topic) ?? 0);
  }

  /** The broker resumes with the whole entry that was last read, so some messages arrive twice. */
  #isWanted(message: ReceivedMessage): boolean {
    const position = this.#positionOf(message.id.topic);
    if (this.#predatesSeek(message) || message.publishTimeMs < (position.minPublishTimeMs ?? -Infinity)) return false;
    return !this.#hasPositions || isUnread(message.id, position);
  }

  /** Moves the position past a message that has left the queue. @returns whether to return it to the caller. */
  #consume(message: ReceivedMessage): boolean {
    const isWanted = this.#isWanted(message);
    if (!this.#predatesSeek(message)) this.#advance(message, isWanted);
    return isWanted;
  }

  #advance(message: ReceivedMessage, isReturned: boolean): void {
    const { id } = message;
    const position = this.#positionOf(id.topic);
    if (isReturned) {
      this.#positionByTopic.set(id.topic, { id });
      this.#interruptedChunks.recordRead(message);
    } else if (isUnread(id, position)) {
      this.#positionByTopic.set(id.topic, { id, minPublishTimeMs: position.minPublishTimeMs });
    }
    if (!this.#hasPositions) return;
    this.#unacknowledgedByTopic.set(id.topic, message);
    if (!this.#ackAlarm.isSet) this.#ackAlarm.set(ACK_GROUP_MS);
  }

  /** The broker's statistics and backlog quotas count the messages that a reader has not acknowledged. */
  #acknowledge(): void {
    for (const [topic, { id, connection }] of this.#unacknowledgedByTopic) {
      const consumer = this.#subscription.consumerOf(topic);
      const entry = entryAt(id, id.batchIndex < id.batchSize - 1 ? -1 : 0);
      // A later registration may start further back, and would skip everything up to this entry.
      if (consumer?.state.connection === connection && entry.entryId >= 0) {
        catchIfPromise(consumer.acknowledgeCumulative(entry));
      }
      this.#deletedLedgers?.onRead(id);
    }
    this.#unacknowledgedByTopic.clear();
  }
}

/** Adds the start of the message if the last entry of a topic is a chunk. */
async function withFirstChunk(
  context: WireContext,
  { spec }: ResolvedReaderOptions,
  last: MessageId,
): Promise<MessageId> {
  // The last message of a compacted view may no longer be stored in the topic, so a look at it would time out.
  if (last.batchIndex >= 0 || spec.readCompacted === true || hasSegmentSuffix(last.topic)) return last;
  const source = { topic: last.topic, subscription: spec.subscription };
  const firstChunk = await findFirstChunk(last, ({ ledgerId, entryId }) =>
    peekEntryMetadata(context, source, { ledgerId, entryId }),
  );
  return firstChunk === undefined ? last : { ...last, firstChunk };
}

function isValidDate(to: SeekTarget): boolean {
  return to instanceof Date && !Number.isNaN(to.getTime());
}
