// Lets a repeated query skip the replay of a long history, while the stored run stays the same.
//
// A handler may change the state that it reads, as `items.reverse()` does, or read the time. So a replay serves only the
// query and input for which it was made, and only while its handler repeats the first answer.
import type { LRUCache } from 'lru-cache';
import { sizedCache } from '../../core/base/bounded.js';
import { minutes } from '../../core/base/options.js';
import type { QueryCall } from '../client/query-call.js';
import { toStoredValue } from '../define/plain-value.js';
import type { SelectedSnapshot } from '../records/snapshot-cache.js';
import type { Execution } from '../replay/execution.js';
import { isCheapToReplay } from './running/execution-cache.js';

/** Bounds the age of an outside value that a handler has saved in the workflow's state. */
const MAX_AGE_MS = minutes(1);

export interface QueryAnswer {
  readonly execution: Execution;
  /** In its stored form. */
  readonly value: unknown;
}

export interface CachedQuery {
  readonly execution: Execution;
  readonly runFingerprint: string;
  readonly answerJson: string;
  readonly expiresMs: number;
}

export class QueryCache {
  readonly #entries: LRUCache<string, CachedQuery>;
  readonly #minJournalEntries: number | undefined;

  constructor(minJournalEntries: number | undefined, maxBytes: number) {
    this.#entries = sizedCache(maxBytes);
    this.#minJournalEntries = minJournalEntries;
  }

  /** The entry applies only if the stored run still has its `runFingerprint`. */
  get(call: QueryCall, nowMs: number): CachedQuery | undefined {
    const cached = this.#entries.get(cacheKeyOf(call));
    return cached !== undefined && nowMs < cached.expiresMs ? cached : undefined;
  }

  /** @param times the replay would be the same until `stableUntilMs` */
  put(
    call: QueryCall,
    snapshot: SelectedSnapshot,
    { execution, value }: QueryAnswer,
    times: { readonly nowMs: number; readonly stableUntilMs: number },
  ): void {
    const expiresMs = Math.min(times.stableUntilMs, times.nowMs + MAX_AGE_MS);
    if (expiresMs <= times.nowMs || isCheapToReplay(execution, this.#minJournalEntries)) return;
    const key = cacheKeyOf(call);
    const cached = {
      execution,
      runFingerprint: fingerprintOfRun(snapshot),
      answerJson: JSON.stringify({ value }),
      expiresMs,
    };
    const size = execution.bytes + key.length + cached.runFingerprint.length + cached.answerJson.length;
    this.#entries.set(key, cached, { size });
  }

  delete(call: QueryCall): void {
    this.#entries.delete(cacheKeyOf(call));
  }
}

/** A journal only grows, so its length and its last entry stand for it. */
export function fingerprintOfRun({ record, journal, inbox, omittedEntryCount = 0 }: SelectedSnapshot): string {
  return JSON.stringify([record, omittedEntryCount + journal.length, journal.at(-1), inbox]);
}

/** @returns undefined unless the handler gives its first answer again */
export function repeatAnswer(
  { execution, answerJson }: CachedQuery,
  name: string,
  input: unknown,
): QueryAnswer | undefined {
  const handler: ((input: unknown) => unknown) | undefined = execution.queryHandlers.get(name);
  try {
    const answer = handler?.(input);
    if (answer instanceof Promise) return void answer.catch(() => undefined);
    const value = toStoredValue(answer, 'it');
    return JSON.stringify({ value }) === answerJson ? { execution, value } : undefined;
  } catch {
    // A new replay shows whether the error comes from a change of the state.
    return undefined;
  }
}

function cacheKeyOf({ key, name, input }: QueryCall): string {
  return JSON.stringify([key.name, key.id, name, { input }]);
}
