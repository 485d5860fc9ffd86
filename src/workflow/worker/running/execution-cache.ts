// Caches waiting executions that have long journals, because a replay for every event would take quadratic time. An
// entry is used only if the stored workflow is unchanged. A cache miss causes a replay.
import type { LRUCache } from 'lru-cache';
import { sizedCache } from '../../../core/base/bounded.js';
import type { KnownWorkflow, WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../events/workflow-ids.js';
import type { Execution } from '../../execution/execution.js';

/** Shorter journals are cheap to replay. */
const MIN_JOURNAL_ENTRIES_TO_CACHE = 100;
/** A short journal with large values is costly to read. */
const MIN_BYTES_TO_CACHE = 64 * 1024;
const DEFAULT_MAX_BYTES = 32 * 2 ** 20;

export interface CachedExecution {
  readonly execution: Execution;
  readonly known: KnownWorkflow;
}

export class ExecutionCache {
  readonly #entries: LRUCache<string, CachedExecution>;
  readonly #minJournalEntries: number;

  constructor(minJournalEntries = MIN_JOURNAL_ENTRIES_TO_CACHE, maxBytes = DEFAULT_MAX_BYTES) {
    this.#entries = sizedCache(maxBytes);
    this.#minJournalEntries = minJournalEntries;
  }

  /** @param writeVersion the version of the write that released the lease */
  put(key: WorkflowKey, execution: Execution, writeVersion: number): void {
    const isCheap = execution.entries < this.#minJournalEntries && execution.bytes < MIN_BYTES_TO_CACHE;
    if (isCheap) return;
    const known = { seed: execution.record.seed, writeVersion };
    this.#entries.set(workflowKeyString(key), { execution, known }, { size: Math.max(1, execution.bytes) });
  }

  knownVersionOf(key: WorkflowKey): KnownWorkflow | undefined {
    return this.#entries.peek(workflowKeyString(key))?.known;
  }

  /** Removes the entry for exclusive use. It is current only if the store reports the same version. */
  take(key: WorkflowKey): CachedExecution | undefined {
    const text = workflowKeyString(key);
    const cached = this.#entries.get(text);
    this.#entries.delete(text);
    return cached;
  }
}
