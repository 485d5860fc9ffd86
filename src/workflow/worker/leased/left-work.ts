// Tells a parent what its child leaves behind that the parent's rollback cannot undo.
import { createNoteEntry, type JournalEntry, type LeftWork } from '../../../core/records/workflow-journal.js';
import type { Execution } from '../../replay/execution.js';

/** Set on a child that had compensations when it continued as new. Attributes outlive a run, and need no extra write. */
const COMPENSATIONS_SEARCH_ATTRIBUTE = 'pulsework.compensations';

/** Returns undefined unless the run has a parent, and something to tell it. */
export function findLeftWork({ record, settler, ending }: Execution): LeftWork | undefined {
  if (record.parent === undefined) return undefined;
  const { hasWorkLeft, unknownEffects } = settler.compensations;
  const hasCompensations = hasWorkLeft || COMPENSATIONS_SEARCH_ATTRIBUTE in record.attributes;
  // The code of a run that completes has dealt with its failures.
  const unknownEffect = ending?.kind === 'completed' ? undefined : unknownEffects.describeFor(record);
  if (!hasCompensations && unknownEffect === undefined) return undefined;
  return { ...(hasCompensations && { hasCompensations }), ...(unknownEffect && { unknownEffect }) };
}

/** Returns the entry that makes the next run remember the compensations of this one, if it needs any. */
export function carriedCompensationsEntry(
  { record, settler, attributes }: Execution,
  atMs: number,
): JournalEntry | undefined {
  const isKnown = COMPENSATIONS_SEARCH_ATTRIBUTE in record.attributes;
  if (record.parent === undefined || isKnown || !settler.compensations.hasWorkLeft) return undefined;
  const marked = { ...attributes.current, [COMPENSATIONS_SEARCH_ATTRIBUTE]: 'true' };
  return createNoteEntry({ kind: 'attributes', attributes: marked }, atMs);
}
