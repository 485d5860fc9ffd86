// Reads the idempotency key of a step from its journal.
import { MIN_INITIAL_FORMAT_BY_RULE } from '../../../core/formats/journal-features.js';
import {
  formatOfEntry,
  isCommandEntry,
  type JournalEntry,
  type CommandEntry,
} from '../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { idempotencyKeyOf } from '../../events/workflow-ids.js';

/** The marker precedes the first command; see `replay/sendable-keys.ts`. */
export function recordsSendableKeys(journal: readonly JournalEntry[]): boolean {
  const first = journal.find((entry) => isCommandEntry(entry) || 'hasSendableKeys' in entry);
  return first !== undefined && 'hasSendableKeys' in first;
}

/** The idempotency key that a recorded step received. */
export function recordedKeyOf(
  { record, journal }: Pick<WorkflowSnapshot, 'record' | 'journal'>,
  { at, keptKey }: CommandEntry,
): string {
  const [first] = journal;
  const isSeeded = first === undefined || formatOfEntry(first) >= MIN_INITIAL_FORMAT_BY_RULE.seededIds;
  const idSeed = isSeeded ? record.seed : undefined;
  return keptKey?.key ?? idempotencyKeyOf({ record, idSeed, hasSendableKeys: recordsSendableKeys(journal) }, at);
}
