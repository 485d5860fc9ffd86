// Starts a new run under the id of an ended workflow, if the `idReuse` option of its definition allows that.
import {
  hasEnded,
  type SignalWithStartRequest,
  type UnreadSignal,
  type WorkflowStatus,
} from '../../core/records/workflow-journal.js';
import type { NewWorkflow, WorkflowEvent, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { IdReusePolicy } from '../define/definition.js';
import { unsupportedByStoreError } from '../define/workflow-errors.js';
import { createSignalWithStartEvent } from '../events/start-requests.js';
import { unreadSignals } from '../replay/run-origin.js';
import type { ActivationDependencies } from './activation-dependencies.js';

type Dependencies = Pick<ActivationDependencies, 'store' | 'clock' | 'newSeed' | 'feed'> & {
  readonly storeName: string;
};
type UnreadSignalWithStart = UnreadSignal & { readonly start: SignalWithStartRequest };

export function allowsReuse(policy: IdReusePolicy | undefined, status: WorkflowStatus): boolean {
  return hasEnded(status) && (policy === 'after-end' || (policy === 'after-failure' && status !== 'completed'));
}

/** Whether unread signals go to a new run. Someone who cancels or terminates a workflow does not want it to start again. */
export function carriesSignalsToNextRun(policy: IdReusePolicy | undefined, status: WorkflowStatus): boolean {
  return allowsReuse(policy, status) && (status === 'completed' || status === 'failed');
}

/** The signal that began a run cannot begin another one, so code that never reads it does not restart for ever. */
export function startsNextRun(signal: UnreadSignal, { startId }: WorkflowRecord): signal is UnreadSignalWithStart {
  return signal.start !== undefined && signal.eventId !== startId;
}

/**
 * Replaces the ended workflow. The new run first receives the signals that `previous` passes on, and then `request`.
 * @returns false if another start was faster
 */
export async function startNextRun(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
  workflow: NewWorkflow,
  request: WorkflowEvent | undefined,
  deps: Dependencies,
): Promise<boolean> {
  const { name, id, run, seed } = previous.record;
  const nowMs = deps.clock.now();
  const numbers = { run: run + 1, runOffset: run, createdMs: nowMs, runStartedMs: nowMs };
  const record = { name, id, ...workflow, ...numbers, status: 'running', waits: [] } as const;
  const inbox = [
    ...signalsForNextRun(previous, policy).map(createSignalWithStartEvent),
    ...(request === undefined ? [] : [request]),
  ];
  const next = { record, journal: [], inbox, replacesSeed: seed, keepsEventIds: true };
  const isStored = await deps.store('starting a workflow', async (store) => store.restore?.(next));
  if (isStored === undefined) throw unsupportedByStoreError(deps.storeName, 'id reuse', 'restore');
  if (isStored)
    deps.feed.emit({ workflow: name, id, run: record.run, atMs: nowMs, kind: 'started', version: record.version });
  return isStored;
}

/** Begins the next run if the ended workflow has signals to pass on. */
export async function restartIfSignalsUnread(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
  context: NewWorkflow['context'],
  deps: Dependencies,
): Promise<void> {
  const [first] = signalsForNextRun(previous, policy);
  if (first === undefined) return;
  const workflow = { ...first.start, seed: deps.newSeed(), startId: first.eventId, ...(context && { context }) };
  await startNextRun(previous, policy, workflow, undefined, deps);
}

function signalsForNextRun(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): readonly UnreadSignalWithStart[] {
  if (!carriesSignalsToNextRun(policy, previous.record.status)) return [];
  return unreadSignals(previous).filter((signal) => startsNextRun(signal, previous.record));
}
