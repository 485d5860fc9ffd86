// Finds the `idReuse` option that applies to a run, and what it means for the run's unread signals.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import type { IdReusePolicy } from '../../define/definition.js';
import { permitsIdReuse, allowsReuse } from '../../define/id-reuse-policy.js';
import { findVersion, isRunnable, type DeclaredWorkflow } from '../../define/runnable-workflow.js';

/** The policy of the run's version. If that version sets none, the newest version may allow reuse. */
export function idReuseOf(
  { record, journal = [] }: Pick<WorkflowSnapshot, 'record'> & Partial<WorkflowSnapshot>,
  versions: readonly DeclaredWorkflow[],
): IdReusePolicy | undefined {
  const own = findVersion(versions, record.version);
  const recorded = own && isRunnable(own) ? undefined : journal.findLast((entry) => entry.kind === 'ended')?.idReuse;
  return own?.options.idReuse ?? recorded ?? versions[0]?.options.idReuse;
}

/** Whether a start may meet a run whose id can be reused. */
export function anyVersionPermitsIdReuse(versions: readonly DeclaredWorkflow[]): boolean {
  return versions.some(({ options }) => permitsIdReuse(options.idReuse));
}

/** Whether a new run receives all unread signals that came with a start, whenever they arrived. */
export function passesOnAllSignals(
  policy: IdReusePolicy | undefined,
  { status, error }: Pick<WorkflowRecord, 'status' | 'error'>,
): boolean {
  const wasStopped = status === 'terminated' || (status === 'cancelled' && error?.code !== 'WORKFLOW_TIMED_OUT');
  return allowsReuse(policy, status) && !wasStopped;
}

/** Like `passesOnAllSignals`, but also true while the run compensates after a failure or its timeout. */
export function willPassOnAllSignals(
  { record, journal }: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): boolean {
  if (hasEnded(record.status)) return passesOnAllSignals(policy, record);
  const beginningOfEnd = journal.find(
    (entry) =>
      entry.kind === 'cancelled' ||
      (entry.kind === 'command' && entry.command === 'compensate' && entry.isScoped !== true),
  );
  if (beginningOfEnd === undefined || !permitsIdReuse(policy)) return false;
  return beginningOfEnd.kind !== 'cancelled' || beginningOfEnd.timeoutMs !== undefined;
}
