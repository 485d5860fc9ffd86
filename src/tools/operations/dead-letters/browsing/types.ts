// The results of browsing dead letters. Every string from a letter is redacted.
import type { DeadLetter, DeadLetterProgress, DeadLetterResult } from '../types.js';

export interface LetterGroup extends Pick<DeadLetter, 'topic' | 'handler' | 'cause' | 'fingerprint' | 'reason'> {
  /** The same in every process. */
  readonly id: string;
  readonly count: number;
  readonly firstFailedAtMs: number;
  readonly lastFailedAtMs: number;
}

export interface LetterRow extends Pick<DeadLetter, 'id' | 'handler' | 'key' | 'reason' | 'failedAtMs'> {
  readonly group: string | undefined;
}

export interface LetterFilter {
  readonly id?: string | undefined;
  readonly ids?: readonly string[] | undefined;
  readonly group?: string | undefined;
  readonly handler?: string | undefined;
  /** Part of the id, key or reason, in any letter case. */
  readonly search?: string | undefined;
}

export interface IndexStatus {
  /** False until every queue has been read once. */
  readonly isComplete: boolean;
  /** Whether letters were removed since the last scan. */
  readonly isStale: boolean;
  /** The progress of a running scan, in entries. */
  readonly scan: { readonly scanned: number; readonly total: number } | undefined;
  readonly problems: readonly string[];
}

export interface Page<Item> {
  readonly items: readonly Item[];
  /** The number of items on all pages. */
  readonly total: number;
  readonly status: IndexStatus;
}

export interface GroupPage extends Page<LetterGroup> {
  /** The number of letters in the groups of all pages. */
  readonly letters: number;
  readonly handlers: readonly string[];
}

export interface QueueBacklog {
  readonly topic: string;
  readonly subscription: string;
  /** In entries. Undefined if the broker has not reported it yet. */
  readonly count: number | undefined;
}

type HiddenLetterField = 'payload' | 'bytes' | 'schema' | 'orderingKey' | 'properties';

export interface LetterDetail extends Omit<DeadLetter, HiddenLetterField> {
  readonly causeChain: string | undefined;
  readonly schemaType: string | undefined;
  /** The properties of the original message. */
  readonly properties: readonly (readonly [string, string])[];
  readonly payloadBytes: number;
  readonly isJson: boolean;
  readonly isRedacted: boolean;
  /** The complete payload for an editor, or the reason why it cannot be edited. */
  readonly editing: { readonly text: string } | { readonly lockedBecause: string };
}

/** Selects one letter by `id`, or the letters that match all other filters. */
export interface RedriveOrPurgeRequest extends LetterFilter {
  readonly action: 'redrive' | 'purge';
  /** The letter's `editing.text`, with changes. */
  readonly payload?: string | undefined;
}

export interface RedriveSettings {
  readonly ratePerSecond?: number | undefined;
  readonly maxDeliveries?: number | undefined;
  /** Required if the count has found `reordered` letters. */
  readonly allowReordering?: boolean | undefined;
}

/** A redrive or purge. It counts its letters, waits for confirmation, and then runs. */
export interface RedriveOrPurgeJob {
  readonly id: string;
  readonly action: RedriveOrPurgeRequest['action'];
  /** The first of `topics`. */
  readonly topic: string;
  readonly topics: readonly string[];
  readonly group: string | undefined;
  readonly letter: string | undefined;
  readonly ids: readonly string[] | undefined;
  readonly search: string | undefined;
  readonly cause: string | undefined;
  readonly fingerprint: string | undefined;
  readonly handler: string | undefined;
  readonly reason: string | undefined;
  readonly isEdited: boolean;
  readonly state: 'counting' | 'counted' | 'running' | 'cancelling' | 'done' | 'cancelled' | 'failed';
  readonly counted?:
    | Pick<DeadLetterResult, 'selected' | 'skipped' | 'routes' | 'problems' | 'reasons' | 'reordered'>
    | undefined;
  readonly progress?: DeadLetterProgress | undefined;
  readonly confirmedAtMs?: number | undefined;
  readonly error?: string | undefined;
}
