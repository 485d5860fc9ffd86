// Tracks the topics of a namespace that match a pattern. Uses a broker-side watcher if available. Polling covers the
// gaps: before the watch starts, after a disconnect, and on brokers without watchers.
import { TransportError, toError } from '../../../core/base/errors.js';
import type { Timer } from '../../../ports/clock.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import { Attachment } from './attachment.js';
import type { Connection, WatcherListener } from '../network/connection.js';
import { withJitter } from '../network/retry-transient.js';
import type { CommandBody } from '../protocol/commands.js';
import { alreadyClosed, connectionLost } from '../network/server-errors.js';
import type { PatternDomain, TopicPattern } from '../../../core/message/topic-pattern.js';
import type { WireContext } from './wire-context.js';

const MODE_NUMBERS: Readonly<Record<PatternDomain, number>> = { persistent: 0, 'non-persistent': 1, all: 2 };

export class TopicList implements WatcherListener {
  readonly #context: WireContext;
  readonly #pattern: TopicPattern;
  readonly #intervalMs: number;
  readonly #onTopicsChanged: (topics: ReadonlySet<string>) => void;
  readonly #watcherId: number;
  readonly #attachment: Attachment;
  #topics: ReadonlySet<string> = new Set();
  /** Index into the pattern's `brokerPatterns` forms. The broker may reject a long form. */
  #patternVariantIndex = 0;
  /** The broker's hash of the current list. */
  #topicsHash: string | undefined;
  /** Updates received since the oldest pending list request, whose response may predate them. */
  #recentUpdates: CommandBody<'WATCH_TOPIC_UPDATE'>[] = [];
  #pendingRequests = 0;
  /** The connection that carries the watch. */
  #connection: Connection | undefined;
  #isOpen = false;
  #timer: Timer | undefined;
  #closed = false;

  /**
   * @param everyMs the polling interval; 0 disables polling.
   * @param changed called on each change after `open`.
   */
  constructor(
    context: WireContext,
    pattern: TopicPattern,
    everyMs: number,
    changed: (topics: ReadonlySet<string>) => void,
  ) {
    this.#context = context;
    this.#pattern = pattern;
    this.#intervalMs = everyMs;
    this.#onTopicsChanged = changed;
    this.#watcherId = context.nextId();
    const parts = {
      subject: `list of topics for pattern ${pattern.text}`,
      attach: () => context.pool.askService((host) => this.#attach(host), { hedge: false }),
      stall: new StallSlot(context.reports, { kind: 'connection' }),
      connection: () => this.#connection,
      givesUp: () => false,
      failed: () => undefined,
    };
    this.#attachment = new Attachment(parts, context.options);
  }

  /** The full names of matching topics, with each partition listed separately. */
  get topics(): ReadonlySet<string> {
    return this.#topics;
  }

  /** @throws TransportError */
  async open(): Promise<ReadonlySet<string>> {
    await this.#attachment.open();
    this.#isOpen = true;
    this.#schedulePoll();
    return this.#topics;
  }

  topicsChanged(update: CommandBody<'WATCH_TOPIC_UPDATE'>): void {
    if (this.#pendingRequests > 0) this.#recentUpdates.push(update);
    this.#topicsHash = update.topicsHash;
    this.#applyTopics(applyTopicUpdate([...this.#topics], update));
  }

  detached(reason: Error): void {
    this.#connection = undefined;
    this.#attachment.onDisconnected(reason);
  }

  close(): void {
    this.#closed = true;
    this.#attachment.close();
    this.#timer?.cancel();
    if (this.#connection !== undefined) this.#closeWatcher(this.#connection);
  }

  async #attach(connection: Connection): Promise<void> {
    if (this.#connection !== undefined) this.#closeWatcher(this.#connection);
    this.#checkOpen();
    const { domain } = this.#pattern;
    // Brokers only watch persistent topics.
    if (domain === 'persistent' && connection.features.supportsTopicWatchers === true)
      await this.#startWatcher(connection);
    // List again: a topic created between the watcher's snapshot and its start produces no update.
    await this.#fetchTopics(connection);
    if (this.#isClosed()) this.#closeWatcher(connection);
  }

  #isClosed(): boolean {
    return this.#closed;
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosed(`pattern ${this.#pattern.text}`);
  }

  async #startWatcher(connection: Connection): Promise<void> {
    const { namespace, brokerPatterns, text } = this.#pattern;
    const isRejected = this.#patternVariantIndex < brokerPatterns.length;
    connection.watchers.set(this.#watcherId, this);
    for (; this.#patternVariantIndex < brokerPatterns.length; this.#patternVariantIndex++) {
      const body = {
        watcherId: this.#watcherId,
        namespace,
        topicsPattern: brokerPatterns[this.#patternVariantIndex] ?? '',
      };
      try {
        const answer = await connection.request('WATCH_TOPIC_LIST', body, text);
        if (answer.name !== 'WATCH_TOPIC_LIST_SUCCESS')
          throw connectionLost(`pattern ${text}: unexpected response ${answer.name}`);
        this.#connection = connection;
        this.#topicsHash = answer.body.topicsHash;
        this.#applyTopics(answer.body.topics ?? []);
        return;
      } catch (error) {
        if (error instanceof TransportError && error.code === 'NOT_ALLOWED') continue;
        connection.watchers.delete(this.#watcherId);
        throw error;
      }
    }
    connection.watchers.delete(this.#watcherId);
    if (!isRejected) return;
    this.#context.options.logger?.info(
      `topics for pattern ${text} will be polled, because the broker rejected the topic watcher`,
    );
  }

  /** Fetches the topic list, unless its hash is unchanged. @throws TransportError */
  async #fetchTopics(connection: Connection): Promise<void> {
    const { namespace, domain, brokerPatterns, text } = this.#pattern;
    const form = brokerPatterns[Math.min(this.#patternVariantIndex, brokerPatterns.length - 1)];
    const topicsPattern = domain === 'persistent' ? form : undefined;
    const body = { namespace, mode: MODE_NUMBERS[domain], topicsPattern, topicsHash: this.#topicsHash };
    const before = this.#recentUpdates.length;
    this.#pendingRequests += 1;
    try {
      const answer = await connection.request('GET_TOPICS_OF_NAMESPACE', body, text);
      if (answer.name !== 'GET_TOPICS_OF_NAMESPACE_RESPONSE') {
        throw connectionLost(`topics for pattern ${text}: unexpected response ${answer.name}`);
      }
      const { topics = [], changed, topicsHash } = answer.body;
      if (changed === false) return;
      const since = this.#recentUpdates.slice(before);
      // The response's hash is stale if updates arrived meanwhile.
      this.#topicsHash = since.length === 0 ? topicsHash : undefined;
      this.#applyTopics(since.reduce(applyTopicUpdate, topics));
    } finally {
      this.#pendingRequests -= 1;
      if (this.#pendingRequests === 0) this.#recentUpdates = [];
    }
  }

  /** Always filters locally, because the broker ignores a pattern that is too long. */
  #applyTopics(listed: readonly string[]): void {
    const topics = new Set(listed.filter((topic) => this.#pattern.matches(topic)));
    const same = topics.size === this.#topics.size && [...topics].every((topic) => this.#topics.has(topic));
    this.#topics = topics;
    if (!same && this.#isOpen && !this.#closed) this.#onTopicsChanged(topics);
  }

  #schedulePoll(): void {
    const { clock, random } = this.#context.options;
    if (this.#intervalMs === 0 || this.#closed) return;
    this.#timer = clock.setTimer(withJitter(this.#intervalMs, random), () => void this.#poll());
  }

  async #poll(): Promise<void> {
    try {
      await this.#context.pool.askService((host) => this.#fetchTopics(host), { hedge: false });
    } catch (error) {
      const { logger } = this.#context.options;
      logger?.warn(
        `topics for pattern ${this.#pattern.text} could not be listed, will retry: ${toError(error).message}`,
        { error },
      );
    }
    this.#schedulePoll();
  }

  #closeWatcher(connection: Connection): void {
    if (connection.watchers.get(this.#watcherId) !== this) return;
    connection.watchers.delete(this.#watcherId);
    connection
      .request('WATCH_TOPIC_LIST_CLOSE', { watcherId: this.#watcherId }, this.#pattern.text)
      .catch(() => undefined);
  }
}

function applyTopicUpdate(
  topics: readonly string[],
  { newTopics = [], deletedTopics = [] }: CommandBody<'WATCH_TOPIC_UPDATE'>,
): readonly string[] {
  if (deletedTopics.length === 0) return [...topics, ...newTopics];
  const deleted = new Set(deletedTopics);
  return [...topics.filter((topic) => !deleted.has(topic)), ...newTopics];
}
