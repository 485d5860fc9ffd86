// Decides whether the harm that a waiting run met with the events of a completed run is certain. Only then is it an error.
import { PulseworkError } from '../../../../core/base/errors.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { isPlainData, watchValue } from '../base/stand-ins.js';
import type { CompletedReplay, ReplayContext } from './completed-replay.js';
import type { MissingPart } from './missing-parts.js';
import { findHarm, isUndefinedOutput } from './run-outputs.js';
import { INPUT, messageOf, project, recordedKeysOf } from './run-projection.js';
import { findSchemaProblem, storedValuesOf } from './stored-values.js';

/** The code must expect an empty result, and an input that its schema accepts. Another value may only avoid the fault. */
export async function isUnexpected(
  { source, path }: MissingPart,
  run: WorkflowSnapshot,
  execution: Execution,
): Promise<boolean> {
  if (source !== INPUT) return path !== '';
  const [input] = storedValuesOf(execution, run);
  return input !== undefined && (await findSchemaProblem(input)) !== undefined;
}

/** Whether the harm is new, unintended, and independent of the events that the run has yet to receive. */
export async function isInevitable(
  harm: string,
  run: WorkflowSnapshot,
  { run: donor, search }: CompletedReplay,
  { replayer, mayLackSetup }: ReplayContext,
): Promise<boolean> {
  // The use of a failure, or of a handler's message, cannot be seen.
  const hasUntrackedEvents = donor.journal.some((entry) => entry.kind === 'failed' || messageOf(entry) !== undefined);
  if (mayLackSetup || hasUntrackedEvents) return false;
  let reads = 0;
  const onRead = (): void => void (reads += 1);
  const projection = await project(replayer, run, {
    donor: donor.journal,
    parsesAgain: true,
    intercept(value, source, command) {
      // A step or a child that returned nothing may now return something.
      const staysEmpty = value === undefined && command?.kind !== 'step' && command?.kind !== 'child';
      if (source === INPUT || staysEmpty) return value;
      // Only the use of plain data can be seen.
      if (!isPlainData(value)) onRead();
      return watchValue(value, { boxes: false, onRead, onMissing: () => false });
    },
  });
  if (reads > 0 || projection.hasGuessed) return false;
  // An earlier output that is no longer known may have had the same flaw.
  const ignored = new Set(recordedKeysOf(donor).filter((key) => !search.earlier.has(key)));
  const newHarm = await findHarm(projection, { ...search, ignored, from: recordedKeysOf(run).length });
  return newHarm === harm && !mayBeIntended(harm, projection.execution);
}

/** Code may leave out a value on purpose, or reject a run with `flow.failure`. */
function mayBeIntended(harm: string, { ending }: Execution): boolean {
  const error = ending?.kind === 'failed' ? ending.error : undefined;
  return isUndefinedOutput(harm) || (error instanceof PulseworkError && error.code === 'WORKFLOW_FAILED');
}
