// The stored list of what the live workers of a workflow type have in their code. A worker that lacks an entry questions
// it, and a worker that has it answers in its next scan. Unanswered questions are counted instead of time, so an outage
// of the store removes nothing, and a fleet that agrees writes nothing.
import type { WorkflowLimit } from '../define/limit-options.js';
import type { FieldTree } from '../values/schema-shape.js';

const MAX_UNANSWERED_QUESTIONS = 4;

/** Something that a release can change without a new workflow version. */
export type ReleaseTrait = { readonly version: number } & (
  | { readonly kind: 'limits'; readonly type: WorkflowLimit; readonly perKey: WorkflowLimit }
  | { readonly kind: 'input-fields'; readonly fields: FieldTree }
  | { readonly kind: 'trigger-schema'; readonly handler: string; readonly hash: string }
);

/** Entries stay in the order in which they were added. */
export interface PresenceEntry {
  /** The JSON of a `ReleaseTrait`. It is compared as text, and a store may reorder the fields of an object. */
  readonly trait: string;
  /** How long the worker that answered last may need for an answer. */
  readonly answersWithinMs: number;
  /** The time of the latest question or answer. */
  readonly changedMs: number;
  readonly unanswered: number;
}

export interface PresenceReader {
  readonly ownTraits: ReadonlySet<string>;
  readonly answersWithinMs: number;
  readonly nowMs: number;
  /** A worker that starts may replace the one that answered last, so it asks at once. */
  readonly isStarting: boolean;
}

/** Adds and answers the reader's own entries, and questions or removes the others. Returns `entries` if none changes. */
export function reviseEntries(entries: readonly PresenceEntry[], reader: PresenceReader): readonly PresenceEntry[] {
  const { ownTraits, answersWithinMs, nowMs, isStarting } = reader;
  const answer = (trait: string): PresenceEntry => ({ trait, answersWithinMs, changedMs: nowMs, unanswered: 0 });
  const revise = (entry: PresenceEntry): PresenceEntry => {
    const { trait, unanswered } = entry;
    if (ownTraits.has(trait)) return unanswered === 0 ? entry : answer(trait);
    const isDue = nowMs >= nextQuestionMs(entry) || (isStarting && unanswered === 0);
    return isDue ? { ...entry, changedMs: nowMs, unanswered: unanswered + 1 } : entry;
  };
  const stored = new Set(entries.map(({ trait }) => trait));
  const revised = [...entries.map(revise), ...[...ownTraits.difference(stored)].map(answer)];
  if (revised.every((entry, index) => entry === entries[index])) return entries;
  return revised.filter(({ unanswered }) => unanswered <= MAX_UNANSWERED_QUESTIONS);
}

export function nextQuestionMs({ changedMs, answersWithinMs, unanswered }: PresenceEntry): number {
  return changedMs + (unanswered === 0 ? 2 : 1) * answersWithinMs;
}
