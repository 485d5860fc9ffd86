// Collects the messages that match a key or an id, with their copies on retry and dead letter topics.
import { Semaphore } from '../../../core/base/async/semaphore.js';
import { MESSAGE_ID_PROPERTY } from '../../../core/message/id-properties.js';
import { formatMessageId, type MessageId } from '../../../core/message/message-id.js';
import { keyAsString } from '../../../core/message/message-key.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { originOf, readSourceRedrive, type MessageOrigin } from '../../../core/message/origin.js';
import { fullTopicName, withoutPartition } from '../../../core/message/topic-name.js';
import { readRetryLetter } from '../../../core/outcome/retry-letter.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { findQueues, type DeadLetterQueue } from '../dead-letters/queues.js';
import { StoredLetter } from '../dead-letters/stored-letter.js';
import { loggedIdsOf } from '../trace-id.js';
import type { Inspection } from './inspection.js';
import { readRange, type TimeRange } from './topic-range.js';
import type { FindOptions, HandlerFate } from './types.js';
import { isMessageOf, type StartMessage } from '../workflows/start-message.js';
import { rangeOfNewest } from './newest-messages.js';

const MESSAGES_PER_PROGRESS_REPORT = 1_000;
const DEFAULT_LIMIT = 20;
const MAX_CONCURRENT_READERS = 8;

export interface FoundCopy {
  readonly id: MessageId;
  readonly subscription: string;
  /** Applies until the copy is acknowledged. */
  readonly fate: HandlerFate;
  /** Set for a retry, which no worker receives before this time. */
  readonly dueMs?: number | undefined;
}

export interface FoundMessage extends MessageOrigin {
  readonly originTopic: string;
  /** The original, or else its first copy. */
  readonly message: ReceivedMessage;
  /** The latest position on the source topic, if the scan found one. */
  sourceId: MessageId | undefined;
  /** The latest retry letter and dead letter of each handler. */
  readonly copies: Map<string, FoundCopy>;
}

export class MessageSearch {
  /** Newest first. */
  readonly found: FoundMessage[] = [];
  scanned = 0;
  /** Set if the term is the id of a copy. */
  originIdOfTerm: string | undefined;
  readonly #inspection: Inspection;
  readonly #term: string | undefined;
  readonly #options: FindOptions;
  readonly #topic: string | undefined;
  readonly #starts: readonly StartMessage[];
  #hasMoreMatches = false;

  /** @param starts the messages that started the workflows whose id is `term` */
  constructor(
    inspection: Inspection,
    term: string | undefined,
    options: FindOptions,
    starts: readonly StartMessage[] = [],
  ) {
    this.#starts = starts;
    this.#inspection = inspection;
    this.#term = term;
    this.#options = options;
    this.#topic = options.topic && fullTopicName(options.topic, inspection.start.options.namespace);
  }

  async run(range: TimeRange): Promise<this> {
    const partitions = await this.#sourcePartitions();
    await this.#scanSources(partitions, range);
    if (this.found.length === 0) {
      for (const partition of partitions) await this.#inspection.checkRetention(partition, range.sinceMs);
    }
    await this.#scanCopies(range.sinceMs);
    if (this.#hasMoreMatches) this.#inspection.note(`Only the newest ${this.#limit} matches are shown.`);
    return this;
  }

  /** For a search without a term. It reads only the end of each partition. */
  async runFromEnd(range: TimeRange): Promise<this> {
    const readers = new Semaphore(MAX_CONCURRENT_READERS);
    const scanEnd = async (partition: string): Promise<void> =>
      this.#scanSources(
        [partition],
        await rangeOfNewest(partition, { ...range, isSample: true }, this.#limit, this.#inspection),
      );
    await Promise.all([...(await this.#sourcePartitions())].map((each) => readers.run(() => scanEnd(each))));
    const oldestMs = this.found.at(-1)?.publishTimeMs;
    if (oldestMs !== undefined) await this.#scanCopies(oldestMs);
    return this;
  }

  get #limit(): number {
    return this.#options.limit ?? DEFAULT_LIMIT;
  }

  async #sourcePartitions(): Promise<ReadonlySet<string>> {
    const inspection = this.#inspection;
    const sources = this.#topic === undefined ? inspection.start.plans.map(({ spec }) => spec) : [this.#topic];
    const partitions = new Set((await Promise.all(sources.map((source) => inspection.partitionsOf(source)))).flat());
    if (partitions.size === 0) inspection.noteShortfall('Found no topic to read. Check its name and the namespace.');
    return partitions;
  }

  #scanSources(partitions: Iterable<string>, range: TimeRange): Promise<void> {
    return this.#scan(partitions, range, (message) => {
      const found = this.#match(message, originOf(readSourceRedrive(message)), true);
      if (found !== undefined) found.sourceId = message.id;
    });
  }

  async #scanCopies(sinceMs: number): Promise<void> {
    const inspection = this.#inspection;
    const { start, directory } = inspection;
    const later = { sinceMs, untilMs: Infinity };
    for (const plan of start.plans) {
      await this.#scan(await inspection.retryPartitionsOf(plan), later, (copy) => this.#addRetry(copy, plan));
    }
    for (const queue of start.plans.length === 0 ? [] : await findQueues(start, {}, directory)) {
      await this.#scan(await inspection.partitionsOf(queue.topic), later, (copy) => this.#addDeadLetter(copy, queue));
    }
  }

  async #scan(
    partitions: Iterable<string>,
    range: TimeRange,
    visit: (message: ReceivedMessage) => void,
  ): Promise<void> {
    for (const partition of partitions) {
      for await (const message of readRange(partition, range, this.#inspection)) {
        visit(message);
        this.scanned += 1;
        if (this.scanned % MESSAGES_PER_PROGRESS_REPORT === 0) this.#options.onProgress?.(this.scanned);
      }
    }
  }

  #addRetry(message: ReceivedMessage, { name: handler, spec: { subscription } }: HandlerPlan): void {
    const { letter } = readRetryLetter(message);
    if ((letter.subscription ?? subscription) !== subscription) return;
    const detail = `attempt ${letter.attempts + 1} is due at ${new Date(letter.dueMs || message.publishTimeMs).toISOString()}`;
    const fate = { handler, state: 'retrying', detail } as const;
    const copy = { id: message.id, subscription, fate, dueMs: letter.dueMs };
    this.#match(message, letter, false)?.copies.set(`retry ${handler}`, copy);
  }

  #addDeadLetter(message: ReceivedMessage, queue: DeadLetterQueue): void {
    const letter = new StoredLetter(message, queue);
    const handler = letter.ownerPlan?.name;
    if (letter.standing !== 'own' || handler === undefined) return;
    this.#match(message, letter.origin, false)?.copies.set(`dead ${handler}`, {
      id: message.id,
      subscription: queue.subscription,
      fate: {
        handler,
        state: 'dead-lettered',
        detail: letter.redactAndTruncate(letter.reason ?? letter.cause),
        deadLetterId: letter.id,
      },
    });
  }

  #match(message: ReceivedMessage, origin: MessageOrigin, isOriginal: boolean): FoundMessage | undefined {
    const { originId, originTopic = message.id.topic } = origin;
    const known = this.found.find((each) => each.originId === originId && each.originTopic === originTopic);
    if (known !== undefined) return known;
    if (!isOriginal && withoutPartition(this.#topic ?? originTopic) !== originTopic) return undefined;
    if (this.#term === undefined ? !isOriginal : !this.#hasTerm(message, originId, this.#term)) return undefined;
    const publishTimeMs = isOriginal ? message.publishTimeMs : undefined;
    return this.#keepIfRecent({
      originId,
      originTopic,
      publishTimeMs,
      message,
      sourceId: undefined,
      copies: new Map(),
    });
  }

  #hasTerm({ id, key, properties }: ReceivedMessage, originId: string, term: string): boolean {
    if (term === originId || term === keyAsString(key) || loggedIdsOf(properties).includes(term)) return true;
    const ownId = properties[MESSAGE_ID_PROPERTY] ?? originId;
    if (isMessageOf(term, ownId) || this.#starts.some((start) => isMessageOf(start.id, ownId))) return true;
    if (term === formatMessageId(id)) this.originIdOfTerm = originId;
    return false;
  }

  #keepIfRecent(added: FoundMessage): FoundMessage {
    const at = this.found.findIndex(({ publishTimeMs = 0 }) => publishTimeMs <= (added.publishTimeMs ?? -1));
    this.found.splice(at < 0 ? this.found.length : at, 0, added);
    const dropped = this.found.splice(this.#limit);
    if (dropped.length > 0) this.#hasMoreMatches = true;
    return added;
  }
}
