// Implements `WorkflowStore.changes` for a database. One query covers all watched workflows and needs no session
// state, so it works behind a connection pooler and sees the writes of older releases. A store that also
// has notifications passes them to `report`.
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock } from '../clock.js';
import type { WorkflowChanges, WorkflowKey, WorkflowNews } from './workflow-store.js';

const POLL_INTERVAL_MS = 40;
/** Without notifications, the interval for a waiting caller starts here, and grows with the time that it has waited. */
const MIN_POLL_INTERVAL_MS = 5;
const INTERVAL_TO_WAIT_RATIO = 0.25;
/** After a slow query, the pause is this many times as long as the query. This bounds the load on the database. */
const PAUSE_TO_QUERY_TIME_RATIO = 3;
const MAX_POLL_INTERVAL_MS = 1_000;
/** An unanswered query is replaced after this time. */
const QUERY_TIMEOUT_MS = 30_000;

/** Returns one element per key: undefined if the workflow does not exist. */
type ReadWorkflowUpdates = (keys: readonly WorkflowKey[]) => Promise<readonly (WorkflowNews | undefined)[]>;

interface Watcher {
  readonly key: WorkflowKey;
  readonly intervalMs: number;
  readonly listener: (news: WorkflowNews) => void;
  nextPollAtMs: number;
}

/** Carries reports between processes. */
export interface ChangeChannel {
  readonly isListening: boolean;
  /** Called repeatedly while a caller waits. */
  keepListening(): void;
  send(key: WorkflowKey, ended: boolean): void;
}

export class PolledWorkflowChanges implements WorkflowChanges {
  readonly #clock: Clock;
  readonly #read: ReadWorkflowUpdates;
  readonly #channel: ChangeChannel | undefined;
  readonly #watchersById: Map<string, Set<Watcher>> = new Map();
  readonly #nextPoll: Alarm;
  #nextPollAtMs = Infinity;
  /** No query may start before this time. */
  #pausedUntilMs = -Infinity;
  #latestCallerMs = -Infinity;

  constructor(clock: Clock, read: ReadWorkflowUpdates, channel?: ChangeChannel) {
    this.#clock = clock;
    this.#read = read;
    this.#channel = channel;
    this.#nextPoll = new Alarm(clock, () => void this.#poll());
  }

  watch(key: WorkflowKey, intervalMs: number, listener: Watcher['listener']): () => void {
    const nowMs = this.#clock.elapsedMs();
    const watcher: Watcher = { key, intervalMs, listener, nextPollAtMs: nowMs + intervalMs };
    const watchers = this.#watchersById.get(key.id) ?? new Set();
    this.#watchersById.set(key.id, watchers.add(watcher));
    if (intervalMs === 0) this.#latestCallerMs = nowMs;
    this.#schedulePoll();
    return () => {
      const wasWatching = watchers.delete(watcher);
      if (wasWatching && watchers.size === 0) this.#watchersById.delete(key.id);
      if (this.#watchersById.size > 0) return;
      this.#nextPoll.cancel();
      this.#pausedUntilMs = -Infinity;
    };
  }

  announce(key: WorkflowKey): void {
    this.report(key, false);
    this.#channel?.send(key, false);
  }

  /** Reports an end or an announcement in this process. @returns whether the workflow has a watcher */
  report({ name, id }: WorkflowKey, ended: boolean): boolean {
    const watchers = [...(this.#watchersById.get(id) ?? [])].filter(({ key }) => key.name === name);
    for (const { listener } of watchers) listener({ ended, inboxSeq: 0, isAnnounced: !ended });
    return watchers.length > 0;
  }

  /** Keeps a pending poll that is earlier. */
  #schedulePoll(): void {
    const nowMs = this.#clock.elapsedMs();
    const waitedMs = this.#channel?.isListening === true ? Infinity : nowMs - this.#latestCallerMs;
    const intervalMs = Math.min(
      POLL_INTERVAL_MS,
      Math.max(MIN_POLL_INTERVAL_MS, Math.ceil(waitedMs * INTERVAL_TO_WAIT_RATIO)),
    );
    const atMs = Math.max(this.#pausedUntilMs, nowMs + intervalMs);
    if (this.#watchersById.size === 0 || (this.#nextPoll.isSet && this.#nextPollAtMs <= atMs)) return;
    this.#nextPollAtMs = atMs;
    this.#nextPoll.set(atMs - nowMs);
  }

  #pause(durationMs: number): void {
    this.#pausedUntilMs = this.#clock.elapsedMs() + durationMs;
    this.#nextPoll.cancel();
    this.#schedulePoll();
  }

  async #poll(): Promise<void> {
    const startedMs = this.#clock.elapsedMs();
    const due = [...this.#watchersById.values()]
      .flatMap((watchers) => [...watchers])
      .filter(({ nextPollAtMs }) => nextPollAtMs <= startedMs);
    if (due.some(({ intervalMs }) => intervalMs === 0)) this.#channel?.keepListening();
    this.#pause(QUERY_TIMEOUT_MS);
    // The worker's other store calls report an outage.
    const found = due.length === 0 ? [] : await this.#read(due.map(({ key }) => key)).catch(() => undefined);
    const pauseMs =
      found === undefined ? MAX_POLL_INTERVAL_MS : PAUSE_TO_QUERY_TIME_RATIO * (this.#clock.elapsedMs() - startedMs);
    this.#pause(Math.min(MAX_POLL_INTERVAL_MS, pauseMs));
    for (const [index, watcher] of due.entries()) {
      watcher.nextPollAtMs = startedMs + watcher.intervalMs;
      const news = found?.[index];
      if (news !== undefined && this.#watchersById.get(watcher.key.id)?.has(watcher) === true) watcher.listener(news);
    }
  }
}
