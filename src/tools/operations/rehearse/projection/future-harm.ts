// Decides whether the harm that the new code does to a completed run awaits the runs that wait. The completed run may be
// older than an earlier deploy, or the cause may be a step that the waiting runs will run with the new code.
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import type { CompletedReplay, ReplayContext } from './completed-replay.js';
import { isInevitable, isUnexpected } from './harm-evidence.js';
import { MissingPartSearch, describeMissingPart, sourcesOf } from './missing-parts.js';
import { findHarm, type HarmSearch } from './run-outputs.js';
import { keysOfCommands, project, recordedKeysOf } from './run-projection.js';
import type { Replayer } from '../base/replayer.js';

export interface FutureHarm {
  readonly id: string;
  /** Such as `produce NaN as the result`, with its cause if that is known. */
  readonly text: string;
  /** False if the harm may be intended, or depend on something that a rehearsal cannot know. */
  readonly isCertain: boolean;
}

/** Continues each waiting run with the events of the completed one. */
export async function findFutureHarm(
  completed: CompletedReplay,
  waiting: readonly WorkflowSnapshot[],
  context: ReplayContext,
): Promise<FutureHarm[]> {
  const { replayer } = context;
  const isSame = (harm: string | undefined): boolean =>
    harm !== undefined && normalizeReason(harm) === normalizeReason(completed.harm ?? '');
  // A failure is followed by compensations, which a run that is fixed does not need.
  const path = keysOfCommands(completed.projection.execution.commands.filter(({ kind }) => kind !== 'compensate'));
  const recorded = recordedKeysOf(completed.run);
  const causes = new MissingPartSearch(replayer, completed.run, async (trial) => {
    const issued = keysOfCommands(trial.execution.commands);
    const followsPath = [path, recorded].some((keys) => keys.every((key) => issued.includes(key)));
    return followsPath && !isSame(await findHarm(trial, completed.search));
  });
  const found: FutureHarm[] = [];
  for (const run of waiting) {
    const projection = await project(replayer, run, { donor: completed.run.journal, parsesAgain: true });
    const harm = await findHarm(projection, { ...completed.search, from: commandCountOf(run) });
    if (harm === undefined || !isSame(harm)) continue;
    const cause = await causes.findCause(sourcesOf(run));
    if (cause === 'future') continue;
    const text = cause === undefined ? harm : `${harm}, because ${describeMissingPart(cause)}`;
    const isCertain =
      (cause !== undefined && (await isUnexpected(cause, run, projection.execution))) ||
      (await isInevitable(harm, run, completed, context));
    found.push({ id: run.record.id, text, isCertain });
  }
  return found;
}

/** Continues a run as far as its code needs no value that is still to come. */
export async function findHarmWithoutDonor(
  run: WorkflowSnapshot,
  replayer: Replayer,
  versions: HarmSearch['versions'],
): Promise<string | undefined> {
  const projection = await project(replayer, run, { donor: [], parsesAgain: false });
  // Without a completed run, a failure may be what the code intends.
  return findHarm({ ...projection, hasGuessed: true }, { earlier: new Map(), from: commandCountOf(run), versions });
}

function commandCountOf({ journal }: WorkflowSnapshot): number {
  return journal.filter(isCommandEntry).length;
}
