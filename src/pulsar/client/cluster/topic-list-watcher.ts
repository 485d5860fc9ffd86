// Tracks the topics of a namespace that match a pattern. Uses a broker-side watcher if available. Polling covers the
// gaps: before the watch starts, after a disconnect, and on brokers without watchers.
import { TransportError } from '../../../core/base/errors.js';
import { CheckScheduler, type ScheduledCheck } from '../../../core/client/check-scheduler.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { Reconnector, type ReconnectorDependencies } from './reconnector.js';
import type { Connection, TopicListListener } from '../network/connection.js';
import { withJitter } from '../network/retry-transient.js';
import type { CommandBody } from '../protocol/commands.js';
import { alreadyClosedError, connectionLostError } from '../network/server-errors.js';
import type { PatternDomain, TopicPattern } from '../../../core/message/topic-pattern.js';
import type { WireContext } from './wire-context.js';

const GET_TOPICS_MODE_BY_DOMAIN: Readonly<Record<PatternDomain, number>> = {
  persistent: 0,
  'non-persistent': 1,
  all: 2,
};

export class TopicListWatcher implements TopicListListener {
  readonly #context: WireContext;
  readonly #pattern: TopicPattern;
  readonly #polling: ScheduledCheck;
  readonly #onTopicsChanged: (topics: ReadonlySet<string>) => void;
  readonly #watcherId: number;
  readonly #reconnector: Reconnector;
  #topics: ReadonlySet<string> = new Set();
  /** Index into the pattern's `brokerPatterns` forms. The broker may reject a long form. */
  #brokerPatternFallbackIndex = 0;
  /** The broker's hash of the current list. */
  #topicsHash: string | undefined;
  /** Updates received since the oldest pending list request, whose response may predate them. */
  #updatesDuringListRequests: CommandBody<'WATCH_TOPIC_UPDATE'>[] = [];
  #pendingListRequestCount = 0;
  /** The connection that carries the watch. */
  #connection: Connection | undefined;
  #isOpen = false;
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
    this.#polling = CheckScheduler.of(context.options.clock).add({
      minPauseMs: everyMs === 0 ? Infinity : everyMs,
      jitter: (pauseMs) => withJitter(pauseMs, context.options.random),
      run: () => this.#poll().then(() => 'unchanged'),
    });
    this.#onTopicsChanged = changed;
    this.#watcherId = context.nextId();
    const parts: ReconnectorDependencies = {
      logLabel: `list of topics for pattern ${pattern.displayText}`,
      attemptConnect: () => context.pool.askService((host) => this.#startWatcherAndFetchTopics(host), { hedge: false }),
      stall: new OperationStallTracker(context.reports, { kind: 'connection' }),
      connection: () => this.#connection,
      isPermanentError: () => false,
      onPermanentFailure: () => undefined,
    };
    this.#reconnector = new Reconnector(parts, context.options);
  }

  /** The full names of matching topics, with each partition listed separately. */
  get topics(): ReadonlySet<string> {
    return this.#topics;
  }

  /** @throws TransportError */
  async open(): Promise<ReadonlySet<string>> {
    await this.#reconnector.open();
    this.#isOpen = true;
    this.#polling.wake();
    return this.#topics;
  }

  topicsChanged(update: CommandBody<'WATCH_TOPIC_UPDATE'>): void {
    if (this.#pendingListRequestCount > 0) this.#updatesDuringListRequests.push(update);
    this.#topicsHash = update.topicsHash;
    this.#setMatchingTopics(applyTopicUpdate([...this.#topics], update));
  }

  detached(reason: Error): void {
    this.#connection = undefined;
    this.#reconnector.onDisconnected(reason);
  }

  close(): void {
    this.#closed = true;
    this.#reconnector.close();
    this.#polling.close();
    if (this.#connection !== undefined) this.#closeWatcher(this.#connection);
  }

  async #startWatcherAndFetchTopics(connection: Connection): Promise<void> {
    if (this.#connection !== undefined) this.#closeWatcher(this.#connection);
    this.#checkOpen();
    const { domain } = this.#pattern;
    // Brokers only watch persistent topics.
    if (domain === 'persistent' && connection.features.supportsTopicWatchers === true) {
      await this.#startWatcher(connection);
    }
    // List again: a topic created between the watcher's snapshot and its start produces no update.
    await this.#fetchTopics(connection);
    if (this.#isClosed()) this.#closeWatcher(connection);
  }

  #isClosed(): boolean {
    return this.#closed;
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosedError(`pattern ${this.#pattern.displayText}`);
  }

  async #startWatcher(connection: Connection): Promise<void> {
    const { namespace, brokerPatterns, displayText } = this.#pattern;
    const isRejected = this.#brokerPatternFallbackIndex < brokerPatterns.length;
    connection.watchers.set(this.#watcherId, this);
    for (; this.#brokerPatternFallbackIndex < brokerPatterns.length; this.#brokerPatternFallbackIndex++) {
      const body = {
        watcherId: this.#watcherId,
        namespace,
        topicsPattern: brokerPatterns[this.#brokerPatternFallbackIndex] ?? '',
      };
      try {
        const answer = await connection.request('WATCH_TOPIC_LIST', body, displayText);
        if (answer.name !== 'WATCH_TOPIC_LIST_SUCCESS') {
          throw connectionLostError(`pattern ${displayText}: unexpected response ${answer.name}`);
        }
        this.#connection = connection;
        this.#topicsHash = answer.body.topicsHash;
        this.#setMatchingTopics(answer.body.topics ?? []);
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
      `topics for pattern ${displayText} will be polled, because the broker rejected the topic watcher`,
    );
  }

  /** Fetches the topic list, unless its hash is unchanged. @throws TransportError */
  async #fetchTopics(connection: Connection): Promise<void> {
    const { namespace, domain, brokerPatterns, displayText } = this.#pattern;
    const form = brokerPatterns[Math.min(this.#brokerPatternFallbackIndex, brokerPatterns.length - 1)];
    const topicsPattern = domain === 'persistent' ? form : undefined;
    const body = { namespace, mode: GET_TOPICS_MODE_BY_DOMAIN[domain], topicsPattern, topicsHash: this.#topicsHash };
    const before = this.#updatesDuringListRequests.length;
    this.#pendingListRequestCount += 1;
    try {
      const answer = await connection.request('GET_TOPICS_OF_NAMESPACE', body, displayText);
      if (answer.name !== 'GET_TOPICS_OF_NAMESPACE_RESPONSE') {
        throw connectionLostError(`topics for pattern ${displayText}: unexpected response ${answer.name}`);
      }
      const { topics = [], changed, topicsHash } = answer.body;
      if (changed === false) return;
      const since = this.#updatesDuringListRequests.slice(before);
      // The response's hash is stale if updates arrived meanwhile.
      this.#topicsHash = since.length === 0 ? topicsHash : undefined;
      this.#setMatchingTopics(since.reduce(applyTopicUpdate, topics));
    } finally {
      this.#pendingListRequestCount -= 1;
      if (this.#pendingListRequestCount === 0) this.#updatesDuringListRequests = [];
    }
  }

  /** Always filters locally, because the broker ignores a pattern that is too long. */
  #setMatchingTopics(listed: readonly string[]): void {
    const topics = new Set(listed.filter((topic) => this.#pattern.matches(topic)));
    const same = topics.size === this.#topics.size && topics.isSubsetOf(this.#topics);
    this.#topics = topics;
    if (!same && this.#isOpen && !this.#closed) this.#onTopicsChanged(topics);
  }

  async #poll(): Promise<void> {
    try {
      await this.#context.pool.askService((host) => this.#fetchTopics(host), { hedge: false });
    } catch (error) {
      const { options, reports } = this.#context;
      const text = `topics for pattern ${this.#pattern.displayText} could not be listed, will retry`;
      options.logger?.warn(`${text}: ${reports.messageOf(error)}`, { error });
    }
  }

  #closeWatcher(connection: Connection): void {
    if (connection.watchers.get(this.#watcherId) !== this) return;
    connection.watchers.delete(this.#watcherId);
    connection
      .request('WATCH_TOPIC_LIST_CLOSE', { watcherId: this.#watcherId }, this.#pattern.displayText)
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
