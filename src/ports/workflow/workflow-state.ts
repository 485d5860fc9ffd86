// Pure state transitions of a workflow record, shared by all stores.
import { ENGINE_SIGNAL_NAMES } from '../../core/formats/engine-signals.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type {
  KnownWorkflow,
  NewWorkflow,
  WorkflowChange,
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
  WorkflowVersion,
  WorkflowWrite,
} from './workflow-store.js';

/** A record without its wake time, which stores index separately. */
export type WorkflowState = Omit<WorkflowRecord, 'wakeMs'>;

/** Consumed event ids kept across a `continued` write. Bounds the storage of a workflow that never ends. */
export const MAX_CONSUMED_EVENT_IDS = 1_000;

/** A worker may send such an event for each timer, and a repeat is harmless. These ids are forgotten first. */
export const BARRIER_EVENT_ID_PREFIX = '/marker/';

/** The ids that no later run needs: markers, and the results of children and remote steps. `*` matches any text. */
export const SINGLE_RUN_EVENT_ID_PATTERNS: readonly string[] = [
  `${BARRIER_EVENT_ID_PREFIX}*`,
  '/reply/*',
  '/step-done/*',
  'workflow/*/done',
  'workflow/*/ended@*',
];

/** A fork receives the signals that were buffered for its id, but a buffered cancellation applies only to a start. */
export function appliesToFork(buffered: WorkflowEvent): boolean {
  return buffered.name !== ENGINE_SIGNAL_NAMES.earlyCancel;
}

export function createInitialState({ name, id }: WorkflowKey, workflow: NewWorkflow, nowMs: number): WorkflowState {
  return { name, id, ...workflow, status: 'running', run: 1, createdMs: nowMs, runStartedMs: nowMs, waits: [] };
}

export function applyStateChange(state: WorkflowState, change: WorkflowChange, nowMs: number): WorkflowState {
  if (change.status === 'continued') {
    const { input, seed, version } = change;
    const next = { run: state.run + 1, runStartedMs: nowMs, status: 'running', waits: [] } as const;
    return { ...state, input, seed, version, ...next };
  }
  if ('waits' in change) return { ...state, status: change.status, waits: change.waits, error: change.error };
  const { status, result, error } = change;
  return { ...state, status, result, error, waits: [], endedMs: nowMs };
}

/** A write ends the lease if the workflow has ended, or if it asks for release and no new event has arrived. */
export function writeEndsLease(
  { status }: WorkflowState,
  release: { readonly seen: number } | undefined,
  hasEventBehind: (seq: number) => boolean,
): boolean {
  return hasEnded(status) || (release !== undefined && !hasEventBehind(release.seen));
}

/** The condition of `WorkflowWrite.unlessNewEvent`. @param newestSeq reads the `seq` of the newest unconsumed event */
export function isRejectedByNewEvent({ unlessNewEvent, release }: WorkflowWrite, newestSeq: () => number): boolean {
  return unlessNewEvent === true && newestSeq() > (release?.seen ?? 0);
}

/** The condition of `WorkflowStore.restore`. */
export function mayRestore(existing: WorkflowState | undefined, replacesSeed: string | undefined): boolean {
  return existing?.seed === replacesSeed && (existing === undefined || hasEnded(existing.status));
}

/** A retry goes on with the streams of the run that it replaces. A new start under a reused id does not. */
export function keepsStreamBatches(restored: WorkflowState): boolean {
  return restored.retries !== undefined;
}

/** Applies the `versions` filter of a request. */
export function matchesVersionFilter(
  { name, version }: WorkflowVersion,
  versions: readonly WorkflowVersion[] | undefined,
): boolean {
  return versions?.some((each) => each.name === name && each.version === version) ?? true;
}

/** Whether a cached workflow is current. The seed detects a reused id. */
export function isCacheCurrent(known: KnownWorkflow | undefined, { seed, writeVersion }: KnownWorkflow): boolean {
  return known?.seed === seed && known.writeVersion === writeVersion;
}
