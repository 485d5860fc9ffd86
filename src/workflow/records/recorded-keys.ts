// Reads the idempotency key of a step from its journal.
import { MIN_INITIAL_FORMAT_BY_RULE } from '../../core/records/journal-features.js';
import { formatOfEntry, type CommandEntry } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import { idempotencyKeyOf } from '../events/workflow-ids.js';

/** The idempotency key that a recorded step received. */
export function recordedKeyOf(
  { record, journal: [first] }: Pick<WorkflowSnapshot, 'record' | 'journal'>,
  { at, keptKey }: CommandEntry,
): string {
  const isSeeded = first === undefined || formatOfEntry(first) >= MIN_INITIAL_FORMAT_BY_RULE.seededIds;
  return keptKey?.key ?? idempotencyKeyOf({ record, idSeed: isSeeded ? record.seed : undefined }, at);
}
