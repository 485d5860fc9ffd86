// Decides whether the harm that the new code does to a completed run awaits the runs that wait. The completed run may be
// older than an earlier deploy, or the cause may be a step that the waiting runs will run with the new code.
import { isCommandEntry } from '../../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../ports/workflow-store.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import type { CompletedReplay } from './completed-replay.js';
import { MissingPartSearch, describeMissingPart, sourcesOf } from './missing-parts.js';
import { findHarm, type HarmSearch } from './run-outputs.js';
import { INPUT, keysOfCommands, project, recordedKeysOf } from './run-projection.js';
import type { Replayer } from '../base/replayer.js';
import { isPlainData, watchValue } from '../base/stand-ins.js';

export interface FutureHarm {
  readonly id: string;
  /** Such as `produce NaN as the result`, with its cause if that is known. */
  readonly text: string;
  /** False if the harm may depend on a result that the new code has yet to produce. */
  readonly isCertain: boolean;
}

/** Continues each waiting run with the events of the completed one. */
export async function findFutureHarm(
  completed: CompletedReplay,
  waiting: readonly WorkflowSnapshot[],
  replayer: Replayer,
): Promise<FutureHarm[]> {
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
    const { harm, usesStepResult } = await continueWith(completed, run, replayer);
    if (harm === undefined || !isSame(harm)) continue;
    const cause = await causes.findCause(sourcesOf(run));
    if (cause === 'future') continue;
    const text = cause === undefined ? harm : `${harm}, because ${describeMissingPart(cause)}`;
    found.push({ id: run.record.id, text, isCertain: cause !== undefined || !usesStepResult });
  }
  return found;
}

async function continueWith(
  completed: CompletedReplay,
  run: WorkflowSnapshot,
  replayer: Replayer,
): Promise<{ readonly harm: string | undefined; readonly usesStepResult: boolean }> {
  let reads = 0;
  const onRead = (): void => void (reads += 1);
  const projection = await project(replayer, run, {
    donor: completed.run.journal,
    parsesAgain: true,
    intercept(value, source, command) {
      if (source === INPUT || command?.kind === 'signal' || command?.resultSchema !== undefined) return value;
      // Only the use of plain data can be seen.
      if (value !== undefined && !isPlainData(value)) onRead();
      return watchValue(value, { boxes: false, onRead, onMissing: () => false });
    },
  });
  const harm = await findHarm(projection, { ...completed.search, from: commandCountOf(run) });
  return { harm, usesStepResult: reads > 0 || projection.hasGuessed };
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
