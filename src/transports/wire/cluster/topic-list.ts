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
  readonly #changed: (topics: ReadonlySet<string>) => void;
  readonly #id: number;
  readonly #attachment: Attachment;
  #topics: ReadonlySet<string> = new Set();
  /** Index into the pattern's `forBroker` forms. The broker may reject a long form. */
  #form = 0;
  /** The broker's hash of the current list. */
  #hash: string | undefined;
  /** Updates received since the oldest pending list request, whose response may predate them. */
  #recent: CommandBody<'WATCH_TOPIC_UPDATE'>[] = [];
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
    this.#changed = changed;
    this.#id = context.nextId();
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
    this.#schedule();
    return this.#topics;
  }

  topicsChanged(update: CommandBody<'WATCH_TOPIC_UPDATE'>): void {
    if (this.#pendingRequests > 0) this.#recent.push(update);
    this.#hash = update.topicsHash;
    this.#applyTopics(updated([...this.#topics], update));
  }

  detached(reason: Error): void {
    this.#connection = undefined;
    this.#attachment.lost(reason);
  }

  close(): void {
    this.#closed = true;
    this.#attachment.close();
    this.#timer?.cancel();
    if (this.#connection !== undefined) this.#unwatch(this.#connection);
  }

  async #attach(connection: Connection): Promise<void> {
    if (this.#connection !== undefined) this.#unwatch(this.#connection);
    this.#checkOpen();
    const { domain } = this.#pattern;
    // Brokers only watch persistent topics.
    if (domain === 'persistent' && connection.features.supportsTopicWatchers === true) await this.#watch(connection);
    // List again: a topic created between the watcher's snapshot and its start produces no update.
    await this.#fetchTopics(connection);
    if (this.#isClosed()) this.#unwatch(connection);
  }

  #isClosed(): boolean {
    return this.#closed;
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosed(`pattern ${this.#pattern.text}`);
  }

  async #watch(connection: Connection): Promise<void> {
    const { namespace, forBroker, text } = this.#pattern;
    const isRejected = this.#form < forBroker.length;
    connection.watchers.set(this.#id, this);
    for (; this.#form < forBroker.length; this.#form++) {
      const body = { watcherId: this.#id, namespace, topicsPattern: forBroker[this.#form] ?? '' };
      try {
        const answer = await connection.request('WATCH_TOPIC_LIST', body, text);
        if (answer.name !== 'WATCH_TOPIC_LIST_SUCCESS')
          throw connectionLost(`pattern ${text}: unexpected response ${answer.name}`);
        this.#connection = connection;
        this.#hash = answer.body.topicsHash;
        this.#applyTopics(answer.body.topics ?? []);
        return;
      } catch (error) {
        if (error instanceof TransportError && error.code === 'NOT_ALLOWED') continue;
        connection.watchers.delete(this.#id);
        throw error;
      }
    }
    connection.watchers.delete(this.#id);
    if (!isRejected) return;
    this.#context.options.logger?.info(
      `topics for pattern ${text} will be polled, because the broker rejected the topic watcher`,
    );
  }

  /** Fetches the topic list, unless its hash is unchanged. @throws TransportError */
  async #fetchTopics(connection: Connection): Promise<void> {
    const { namespace, domain, forBroker, text } = this.#pattern;
    const form = forBroker[Math.min(this.#form, forBroker.length - 1)];
    const topicsPattern = domain === 'persistent' ? form : undefined;
    const body = { namespace, mode: MODE_NUMBERS[domain], topicsPattern, topicsHash: this.#hash };
    const before = this.#recent.length;
    this.#pendingRequests += 1;
    try {
      const answer = await connection.request('GET_TOPICS_OF_NAMESPACE', body, text);
      if (answer.name !== 'GET_TOPICS_OF_NAMESPACE_RESPONSE') {
        throw connectionLost(`topics for pattern ${text}: unexpected response ${answer.name}`);
      }
      const { topics = [], changed, topicsHash } = answer.body;
      if (changed === false) return;
      const since = this.#recent.slice(before);
      // The response's hash is stale if updates arrived meanwhile.
      this.#hash = since.length === 0 ? topicsHash : undefined;
      this.#applyTopics(since.reduce(updated, topics));
    } finally {
      this.#pendingRequests -= 1;
      if (this.#pendingRequests === 0) this.#recent = [];
    }
  }

  /** Always filters locally, because the broker ignores a pattern that is too long. */
  #applyTopics(listed: readonly string[]): void {
    const topics = new Set(listed.filter((topic) => this.#pattern.matches(topic)));
    const same = topics.size === this.#topics.size && [...topics].every((topic) => this.#topics.has(topic));
    this.#topics = topics;
    if (!same && this.#isOpen && !this.#closed) this.#changed(topics);
  }

  #schedule(): void {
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
    this.#schedule();
  }

  #unwatch(connection: Connection): void {
    if (connection.watchers.get(this.#id) !== this) return;
    connection.watchers.delete(this.#id);
    connection.request('WATCH_TOPIC_LIST_CLOSE', { watcherId: this.#id }, this.#pattern.text).catch(() => undefined);
  }
}

function updated(
  topics: readonly string[],
  { newTopics = [], deletedTopics = [] }: CommandBody<'WATCH_TOPIC_UPDATE'>,
): readonly string[] {
  if (deletedTopics.length === 0) return [...topics, ...newTopics];
  const deleted = new Set(deletedTopics);
  return [...topics.filter((topic) => !deleted.has(topic)), ...newTopics];
}
