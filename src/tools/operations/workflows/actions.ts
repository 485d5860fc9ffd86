// The actions that an operator takes on a workflow. The CLI and the dashboard both offer all of them.
import { formatCommand } from '../../../core/base/command-line.js';
import { toDate } from '../../../core/base/temporal.js';
import { hasEnded, type WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { selectStuckSteps } from '../../../workflow/client/repair/mark-steps.js';
import { hasShownStatus } from '../../../workflow/client/run-state.js';
import { runChangedError, stateChangedError } from '../../../workflow/client/repair/stuck-lease.js';
import type { ForkOptions, RetryWorkflowOptions } from '../../../workflow/client/repair/rerun.js';
import type { StartOptions } from '../../../workflow/client/start-call.js';
import type { WakeOptions } from '../../../workflow/client/wake/wake.js';
import type { WakeRequest } from '../../../workflow/client/wake/wake-plan.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import type { CancelOptions, ExtendedHandle, TerminateOptions } from '../../../workflow/client/workflow-handle.js';
import { fromStoredValue } from '../../../workflow/define/plain-value.js';
import { runReplacedError, workflowNotFoundError, wrongStateError } from '../../../workflow/define/workflow-errors.js';
import { describeIdLimitViolation } from '../../../workflow/events/event-limits.js';
import { isBlockedForCrashes } from '../../../workflow/storage/runs/crash-counts.js';
import type { Mark } from '../../../workflow/storage/runs/stuck-commands.js';
import { parseExactJson } from './exact-json.js';
import type { MarkRequest } from './marks.js';

export interface MarkAction extends Pick<MarkRequest, 'step'> {
  readonly kind: `mark-${Mark}`;
}

export type WorkflowAction =
  | ({ readonly kind: 'start' } & Omit<StartOptions, 'id' | 'eventId'>)
  | {
      readonly kind: 'signal';
      readonly signal: string;
      readonly payload: unknown;
      readonly eventId?: string | undefined;
    }
  | ({ readonly kind: 'retry' } & Omit<RetryWorkflowOptions, 'version'>)
  | ({ readonly kind: 'fork' } & Omit<ForkOptions, 'version'>)
  | MarkAction
  | ({ readonly kind: 'wake' } & Pick<WakeRequest, 'sleep' | 'shownDueMs'> & WakeOptions)
  | ({ readonly kind: 'terminate' } & TerminateOptions)
  | ({ readonly kind: 'cancel' } & Pick<CancelOptions, 'force'>)
  | { readonly kind: 'delete' | 'pause' | 'unpause' | 'resume' | 'retry-now' };

/** A workflow as the operator saw it. The action is rejected if one of the optional fields has changed since. */
export interface WorkflowTarget extends WorkflowKey {
  /** From `stateOf`. The other fields serve a caller that has read only the record. */
  readonly state?: string | undefined;
  readonly status?: string | undefined;
  readonly createdMs?: number | undefined;
  /** After a retry, the same step stands for another payment. */
  readonly run?: number | undefined;
}

export interface ActionResult {
  /** After a fork, the new workflow. */
  readonly handle: ExtendedHandle;
  /** Such as `retried` or `cancellation requested`. */
  readonly outcome: string;
  /** Set if a blocked workflow keeps a stored cancellation from taking effect. The text says what to do. */
  readonly obstacle?: string | undefined;
}

/** Like `requestAction`, but also throws ILLEGAL_STATE for an `obstacle`, because the workflow has not stopped. */
export async function performAction(...request: Parameters<typeof requestAction>): Promise<ActionResult> {
  const result = await requestAction(...request);
  const { name, id } = result.handle;
  if (result.obstacle !== undefined) throw wrongStateError({ name, id }, result.obstacle);
  return result;
}

/**
 * @param confirm runs once the action is known to apply, and may throw to prevent it.
 * @throws WorkflowError WORKFLOW_NOT_FOUND, WORKFLOW_VALUE_INVALID or ILLEGAL_STATE
 */
export async function requestAction(
  client: WorkflowClient,
  target: WorkflowTarget,
  action: WorkflowAction,
  confirm?: (record: WorkflowRecord) => Promise<void>,
): Promise<ActionResult> {
  if (action.kind === 'start') return start(client, target, action);
  const record = await (action.kind === 'delete'
    ? requireRecordOrOutline(client, target)
    : requireWorkflowRecord(client.handle(target.name, target.id)));
  checkActionApplies(record, target, action);
  await confirm?.(record);
  if (isMark(action)) return markSteps(client, record, target, action);
  await requireState(client, record, target);
  return actOnRun(client, record, action);
}

function isMark(action: WorkflowAction): action is MarkAction {
  return action.kind === 'mark-done' || action.kind === 'mark-failed';
}

/** @throws WorkflowError ILLEGAL_STATE */
async function requireState(client: WorkflowClient, record: WorkflowRecord, target: WorkflowTarget): Promise<void> {
  if (target.state === undefined || target.state === (await client.stateOf(record))) return;
  throw stateChangedError({ name: record.name, id: record.id });
}

function describeBlockedCancellation(record: WorkflowRecord): string | undefined {
  if (record.status !== 'blocked') return undefined;
  return isBlockedForCrashes(record)
    ? 'is blocked because it crashes its workers; one worker tries the cancellation now, and may crash too; if the workflow stays blocked, deploy corrected code, or terminate it without compensations'
    : 'is blocked, so its cancellation takes effect only when you deploy corrected code; terminate it to end it now, without compensations';
}

async function actOnRun(
  client: WorkflowClient,
  record: WorkflowRecord,
  action: Exclude<WorkflowAction, { kind: 'start' } | MarkAction>,
): Promise<ActionResult> {
  // Another run may have taken the id while the operator confirmed.
  const handle = client.handleOfRecord(record);
  const done = (outcome: string) => (): ActionResult => ({ handle, outcome });
  switch (action.kind) {
    case 'signal':
      return handle.signal(action.signal, action.payload, { eventId: action.eventId }).then(done('signalled'));
    case 'retry': {
      const { from, keepFinished, force } = action;
      return handle.retry({ from, keepFinished, force }).then(done('retried'));
    }
    case 'fork':
      return fork(client, record, action);
    case 'cancel':
      await handle.cancel({ force: action.force });
      return { handle, outcome: 'cancellation requested', obstacle: describeBlockedCancellation(record) };
    case 'pause':
      return client.pause(record.name, record.id).then(done('pause requested'));
    case 'unpause':
      return client.unpause(record.name, record.id).then(done('unpaused'));
    case 'resume':
      return handle.resume().then(done('resumed'));
    case 'retry-now':
      return client.retryNow(record.name, record.id).then(done('waiting steps are due now'));
    case 'wake':
      return { handle, outcome: await wake(client, record, action) };
    case 'terminate':
      if (action.children !== true) return handle.terminate().then(done('termination requested'));
      await handle.terminate({ children: true });
      return { handle, outcome: 'ended, with its attached children' };
    case 'delete':
      if (await handle.delete()) return { handle, outcome: 'deleted' };
      throw runReplacedError({ name: record.name, id: record.id });
  }
}

async function wake(
  client: WorkflowClient,
  { name, id }: WorkflowKey,
  { sleep, until, eventId, shownDueMs }: Extract<WorkflowAction, { kind: 'wake' }>,
): Promise<string> {
  const hasChanged = await client.wakeAsShown(name, id, sleep, { until, eventId }, shownDueMs);
  if (!hasChanged) return 'unchanged, because it already has this wake';
  return until === undefined ? 'woken' : `sleeps until ${toDate(until).toISOString()}`;
}

async function markSteps(
  client: WorkflowClient,
  record: WorkflowRecord,
  target: WorkflowTarget,
  { kind, step }: MarkAction,
): Promise<ActionResult> {
  const mark = kind === 'mark-done' ? 'done' : 'failed';
  // The mark compares this history with the run under its lease, which covers the time after the check of the state.
  const history = await client.history(record.name, record.id);
  if (history.record.seed !== record.seed) throw runChangedError({ name: record.name, id: record.id });
  // If nothing is left to mark, that reason says more than a changed state.
  selectStuckSteps(history, mark, step);
  await requireState(client, history.record, target);
  const marked = await client.markInHistory(history, mark, step);
  const noun = marked[0]?.kind === 'failed-compensation' ? 'compensation' : 'step';
  const subject = marked.length > 1 ? `${marked.length} steps` : noun;
  return { handle: client.handleOfRecord(record), outcome: `${subject} marked as ${mark}` };
}

async function fork(
  client: WorkflowClient,
  original: WorkflowRecord,
  { kind: _kind, ...options }: Extract<WorkflowAction, { kind: 'fork' }>,
): Promise<ActionResult> {
  const key = { name: original.name, id: options.id };
  await requireUnusedForkId(client, key);
  if (await client.forkRecord(original, options)) return { handle: client.handle(key.name, key.id), outcome: 'forked' };
  // A simultaneous request was faster.
  throw alreadyExistsError(await requireRecordOrOutline(client, key));
}

/**
 * The client ignores a second fork under one id, even from another step.
 * @throws WorkflowError ILLEGAL_STATE
 */
export async function requireUnusedForkId(client: WorkflowClient, { name, id }: WorkflowKey): Promise<void> {
  // The client explains an invalid id.
  if (id === '' || describeIdLimitViolation(id) !== undefined) return;
  const record = await client.describeOrOutline(name, id);
  if (record !== undefined) throw alreadyExistsError(record);
}

/** The client ignores a second start, which would hide a reused id. */
async function start(
  client: WorkflowClient,
  { name, id }: WorkflowKey,
  { kind: _kind, ...options }: Extract<WorkflowAction, { kind: 'start' }>,
): Promise<ActionResult> {
  const record = await client.describe(name, id);
  const replaces = options.ifRunning === 'replace' && record !== undefined && !hasEnded(record.status);
  if (record === undefined || replaces || client.allowsIdReuse(record)) {
    const handle = await client.start(name, { ...options, id });
    const time = options.startAt && `starts at ${toDate(options.startAt).toISOString()}`;
    return { handle, outcome: replaces ? 'replacement requested' : (time ?? 'started') };
  }
  throw alreadyExistsError(record);
}

/** The request may be a repeat, so the error does not advise another id, which would do the work twice. */
function alreadyExistsError({ name, id, status }: WorkflowRecord): Error {
  const show = formatCommand('workflows show', [name, id]);
  return wrongStateError(
    { name, id },
    `already exists and is ${status}, so nothing was started; read it with "${show}"`,
  );
}

/** @throws WorkflowError ILLEGAL_STATE */
export function checkActionApplies(record: WorkflowRecord, target: WorkflowTarget, action: WorkflowAction): void {
  const { name, id, status } = record;
  const key = { name, id };
  const { kind } = action;
  const endsChildren = kind === 'terminate' && action.children === true;
  const endsLeftChildren = endsChildren && status === 'terminated';
  // The client buffers or ignores an event for an ended workflow.
  if (
    hasEnded(status) &&
    !endsLeftChildren &&
    ['signal', 'cancel', 'terminate', 'pause', 'unpause', 'resume', 'retry-now'].includes(kind)
  ) {
    throw wrongStateError(
      key,
      `has already ended (${status})${endsChildren ? '; terminate each child that still runs' : ''}`,
    );
  }
  requireUnchanged(record, target);
}

function requireUnchanged(record: WorkflowRecord, target: WorkflowTarget): void {
  const { name, id, status, createdMs, run } = record;
  const key = { name, id };
  if (!hasShownStatus(record, target.status ?? status)) {
    throw wrongStateError(key, `is now ${status}; review it and try again`);
  }
  if (createdMs !== (target.createdMs ?? createdMs)) {
    throw wrongStateError(key, 'was replaced by a new workflow with the same id; review it and try again');
  }
  if (run !== (target.run ?? run)) throw runChangedError(key);
}

/** @throws WorkflowError WORKFLOW_NOT_FOUND */
export async function requireWorkflowRecord(handle: ExtendedHandle): Promise<WorkflowRecord> {
  const record = await handle.describe();
  if (record === undefined) throw workflowNotFoundError({ name: handle.name, id: handle.id });
  return record;
}

/** Also finds a workflow that cannot be decoded, so that it can be deleted. @throws WorkflowError WORKFLOW_NOT_FOUND */
export async function requireRecordOrOutline(
  client: WorkflowClient,
  { name, id }: WorkflowKey,
): Promise<WorkflowRecord> {
  const record = await client.describeOrOutline(name, id);
  if (record === undefined) throw workflowNotFoundError({ name, id });
  return record;
}

/** Whether a retry may accept the status. It refuses some stuck runs, such as one that waits at a child. */
export function canRetry(status: WorkflowStatus): boolean {
  return status === 'stuck' || (hasEnded(status) && status !== 'completed');
}

/** Accepts the stored form, so that a Date can be given too. @throws an error that says where the problem is. */
export function parseWorkflowValue(json: string): unknown {
  return fromStoredValue(parseExactJson(json));
}
