// Lists the chunks that a retry must reset, and that a retry or fork writes again for the steps that it keeps.
import { entriesOfKind } from '../../core/formats/decoded-entry.js';
import { isCommandEntry, readRunOrigin, type EarlierChunks } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import { sourceOf } from '../events/stream-items.js';
import { readRunTurns } from './run-turns.js';

export function findEarlierChunks(source: Pick<WorkflowSnapshot, 'record' | 'journal'>): readonly EarlierChunks[] {
  const { record, journal } = source;
  const writers = entriesOfKind(journal, 'streamed');
  const inherited = readRunOrigin(journal)?.chunks ?? [];
  if (writers.length + inherited.length === 0) return [];
  const places = journal.filter(isCommandEntry).map(readRunTurns(source).placeOf);
  const run = { id: record.id, start: startIdOf(record), run: record.run };
  const checkpoints = new Map(entriesOfKind(journal, 'failed').map(({ at, checkpoint }) => [at, checkpoint]));
  const own = new Map(
    writers.map(({ stream, step }) => [
      `${sourceOf(record.run, step)}/${stream}`,
      { stream, ...run, ...(step !== undefined && { step, place: places[step], checkpoint: checkpoints.get(step) }) },
    ]),
  );
  // A step that this run has not reached still has the chunks of the run before.
  const reached = new Set(
    journal.flatMap((entry) => (entry.kind === 'attempt' || 'keptMs' in entry ? (places[entry.at] ?? []) : [])),
  );
  return [...inherited.filter(({ place }) => place === undefined || !reached.has(place)), ...own.values()];
}
