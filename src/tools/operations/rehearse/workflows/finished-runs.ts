// A retired patch has no condition, so only the history of a run that took it shows where it was. If no unfinished run
// did, the latest completed runs are read.
import type { JournalEntry } from '../../../../core/formats/workflow-journal.js';
import { recordedPatches } from '../../../../workflow/execution/flow/patches.js';
import { addPatchUse, turnOfPatch } from './patch-usage.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import type { VersionUsage } from './workflow-scan.js';

const MAX_RUNS_READ = 100;
const MAX_JOURNAL_BYTES = 1_024 * 1_024;

/** @throws store errors */
export async function locateRetiredPatches(usage: VersionUsage, stored: StoredWorkflows): Promise<void> {
  const unlocated = usage.patches.filter(
    ({ recordedTurn, unrecordedByTurn }) => recordedTurn === undefined && Object.keys(unrecordedByTurn).length > 0,
  );
  if (unlocated.length === 0) return;
  for await (const journal of readCompleted(usage, stored)) {
    for (const patch of unlocated) {
      const { name } = patch;
      const turn = turnOfPatch(journal, name);
      if (turn !== undefined) addPatchUse(usage.patches, { name, use: 'recorded', turn }, () => '');
      else if (recordedPatches(journal).some((each) => each.name === name)) patch.wasRetired = true;
      else if (patch.recordedTurn !== undefined) patch.isInBranch = true;
    }
  }
}

/** Yields the oldest first. */
async function* readCompleted(
  { name, version }: VersionUsage,
  stored: StoredWorkflows,
): AsyncGenerator<readonly JournalEntry[]> {
  const filter = { name, status: 'completed', order: 'newest', limit: MAX_RUNS_READ } as const;
  const records = await stored.records.runs.listOutlines(filter);
  for (const record of records.filter((each) => each.version === version).sort((a, b) => a.createdMs - b.createdMs)) {
    // The names and turns of patches are not encoded.
    const snapshot = await stored.records.runs.readOutline(record, { maxJournalBytes: MAX_JOURNAL_BYTES });
    if (snapshot !== undefined && snapshot.journal.length > 0) yield snapshot.journal;
  }
}
