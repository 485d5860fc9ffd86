// Implements `WorkflowStore.changes` for a database. One query covers all watched workflows and needs no session
// state, so it works behind a connection pooler and sees the writes of older releases.
import type { Clock, Timer } from './clock.js';
import type { WorkflowChanges, WorkflowKey, WorkflowNews } from './workflow-store.js';

const POLL_MS = 40;
/** After a slow query, the pause is this many times as long as the query. This bounds the load on the database. */
const PAUSE_FACTOR = 3;
const MAX_PAUSE_MS = 1_000;
/** An unanswered query is replaced after this time. */
const QUERY_TIMEOUT_MS = 30_000;

/** Returns one element per key: undefined if the workflow does not exist. */
type ReadWorkflowUpdates = (keys: readonly WorkflowKey[]) => Promise<readonly (WorkflowNews | undefined)[]>;

interface Watcher {
  readonly key: WorkflowKey;
  readonly intervalMs: number;
  readonly listener: (news: WorkflowNews) => void;
  dueMs: number;
}

export class PolledWorkflowChanges implements WorkflowChanges {
  readonly #clock: Clock;
  readonly #read: ReadWorkflowUpdates;
  readonly #watchers: Set<Watcher> = new Set();
  #timer: Timer | undefined;

  constructor(clock: Clock, read: ReadWorkflowUpdates) {
    this.#clock = clock;
    this.#read = read;
  }

  watch(key: WorkflowKey, intervalMs: number, listener: Watcher['listener']): () => void {
    const watcher: Watcher = { key, intervalMs, listener, dueMs: this.#clock.elapsedMs() + intervalMs };
    this.#watchers.add(watcher);
    if (this.#watchers.size === 1) this.#schedule(POLL_MS);
    return () => {
      this.#watchers.delete(watcher);
      if (this.#watchers.size === 0) this.#timer?.cancel();
    };
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#watchers.size > 0) this.#timer = this.#clock.setTimer(delayMs, () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const startedMs = this.#clock.elapsedMs();
    const due = [...this.#watchers].filter(({ dueMs }) => dueMs <= startedMs);
    this.#schedule(QUERY_TIMEOUT_MS);
    // The worker's other store calls report an outage.
    const found = due.length === 0 ? [] : await this.#read(due.map(({ key }) => key)).catch(() => undefined);
    const pauseMs = found === undefined ? MAX_PAUSE_MS : PAUSE_FACTOR * (this.#clock.elapsedMs() - startedMs);
    this.#schedule(Math.min(MAX_PAUSE_MS, Math.max(POLL_MS, pauseMs)));
    for (const [index, watcher] of due.entries()) {
      watcher.dueMs = startedMs + watcher.intervalMs;
      const news = found?.[index];
      if (news !== undefined && this.#watchers.has(watcher)) watcher.listener(news);
    }
  }
}
