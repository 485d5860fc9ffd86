// Decides whether a retry or fork is accepted. A call and its dry run make the same checks.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { hasOpenPause } from '../../pauses/pauses.js';
import { decodeEvent, decodeEventFor } from '../../storage/events/inbox-item.js';
import { hasReceivedCancellation } from '../../storage/events/received-cancellation.js';
import { stuckStepsOf } from '../../storage/runs/stuck-commands.js';
import { COMPLETED_CHILD_REMEDY } from '../../storage/runs/stuck-questions.js';
import { describeRefusal } from '../../rerun/refusal.js';
import type { RerunRequest } from '../../rerun/rerun-request.js';
import type { StandingWork } from '../../rerun/standing-work.js';
import { canGoForward, retriesInPlace } from '../../rerun/stuck-retry.js';
import { findForbiddenOverlap } from '../../schedules/unfinished-runs.js';
import type { ClientHost } from '../client-host.js';
import { ReadMemo } from './read-memo.js';
import { NOTHING_REPEATED, createFamilyReader, previewRerun, type RerunPreview } from './rerun-preview.js';
import { requireNoAwaitingParent, requireNoWaitingAncestor } from './waiting-ancestor.js';
import { isEndedForRetry } from '../../storage/runs/forward-retries.js';

const ALTERNATIVE_TO_RETRY = {
  completed: 'fork it instead',
  stuck: 'answer its question instead',
  blocked: 'deploy corrected code, or terminate it first',
  running: 'use retryNow() or "pulsework workflows run-retries" for a step that waits for its next attempt',
} as const;

export const OPTION_IN_PLACE_PROBLEM: string =
  'is stuck at a step or compensation that a retry continues in the same run; retry it without options';

type RetryOptions = Omit<RerunRequest, 'kind'>;

interface CheckOptions {
  readonly memo?: ReadMemo | undefined;
  readonly isDryRun?: boolean | undefined;
}

/** @throws WorkflowError ILLEGAL_STATE, or WORKFLOW_NOT_FOUND if the journal does not have `from` */
export async function checkRerun(
  host: ClientHost,
  source: WorkflowSnapshot,
  request: RerunRequest,
  { memo = new ReadMemo(), isDryRun = false }: CheckOptions = {},
): Promise<RerunPreview> {
  const { name, id, status } = source.record;
  const reject = (problem: string): Error => wrongStateError({ name, id }, problem);
  if (request.kind === 'retry') {
    requireRetryable(source, request);
    if (retriesInPlace(source, request.force)) return NOTHING_REPEATED;
    if (status === 'stuck' && wasCancelled(source)) await requireNoAwaitingParent(host, source.record);
    if (request.from === undefined) await requireNoWaitingAncestor(host, source.record, memo);
  } else if (!hasEnded(status)) {
    throw reject(`is ${status}, so it and its fork would both run the remaining steps; cancel or terminate it first`);
  }
  const reader = createFamilyReader(host, memo);
  const preview = await previewRerun(host, source, request, { ...reader, readsRepeats: isDryRun });
  const { standing } = preview;
  const forks = findStandingForks(preview, request);
  if (standing.length > 0 || forks.length > 0) {
    throw reject(await describeRefusal(reader, source, request, { standing, forks }));
  }
  const isRestarted = request.kind === 'retry' && hasEnded(status);
  const overlap = isRestarted ? await findForbiddenOverlap(host.records.quiet, source.record) : undefined;
  if (overlap !== undefined) {
    throw reject(
      `cannot be retried while ${JSON.stringify(overlap.id)} is ${overlap.status}, because the "overlap" of their schedule allows one run at a time; wait for that run to end`,
    );
  }
  return preview;
}

/** @throws WorkflowError ILLEGAL_STATE, which names the alternative */
export function requireRetryable(run: WorkflowSnapshot, options: RetryOptions): void {
  const { name, id, status } = run.record;
  const problem = status === 'stuck' ? findProblemOfStuckRun(run, options) : findProblemOfOtherRun(run, options);
  if (problem !== undefined) throw wrongStateError({ name, id }, problem);
}

function findProblemOfOtherRun({ record }: WorkflowSnapshot, { from, force }: RetryOptions): string | undefined {
  const { status } = record;
  if (!hasEnded(status) || status === 'completed') return describeWrongStatus(status);
  if (force !== true || from !== undefined || isEndedForRetry(record)) return undefined;
  return `has ended (${status}), so "force" has no order to keep; somebody may have answered its question, and a retry without "force" repeats what its compensations have undone`;
}

function findProblemOfStuckRun(run: WorkflowSnapshot, options: RetryOptions): string | undefined {
  const { from, keepFinished = false, force = false } = options;
  if (hasOpenPause(run.inbox.map(decodeEvent))) return 'is paused, and a retry does not end a pause; use "unpause"';
  if (retriesInPlace(run, force)) {
    return from === undefined && !keepFinished && !force ? undefined : OPTION_IN_PLACE_PROBLEM;
  }
  if (canGoForward(run, true)) return findProblemOfForwardRetry(run, options);
  const kinds = new Set(stuckStepsOf(run).map(({ kind }) => kind));
  if (kinds.has('unknown-effect')) {
    return 'is stuck, and cannot go forward because it has begun to undo its steps; mark its step as failed or done';
  }
  return kinds.has('completed-child')
    ? `is stuck in its compensation at a child; ${COMPLETED_CHILD_REMEDY}`
    : describeWrongStatus('stuck');
}

function findProblemOfForwardRetry(run: WorkflowSnapshot, { from, force = false }: RetryOptions): string | undefined {
  if (wasCancelled(run) && !force) {
    return 'was cancelled, and a retry would revive it; mark its step as failed or done, or keep the order with "force" (--force)';
  }
  if (force && run.inbox.some((event) => decodeEvent(event).kind === 'start')) {
    return 'has a start that waits for its end, which a retry would drop; mark its step as failed or done, or terminate it, retry it and send that start again';
  }
  if (from === undefined) return undefined;
  return 'is stuck at a step that may have had its effect, and "from" would give that step a new idempotency key; retry it without "from"';
}

function describeWrongStatus(status: keyof typeof ALTERNATIVE_TO_RETRY): string {
  return `is ${status}; only a failed, cancelled or terminated workflow can be retried, so ${ALTERNATIVE_TO_RETRY[status]}`;
}

/** A cancellation that arrives during the rollback stays unread. */
function wasCancelled({ record, journal, inbox }: WorkflowSnapshot): boolean {
  return hasReceivedCancellation(journal) || inbox.some((event) => decodeEventFor(record, event).kind === 'cancel');
}

/** Even a fork that has failed or was deleted may have left work. Any `from` accepts that. */
function findStandingForks({ forks, hasUnreadableForks }: RerunPreview, request: RerunRequest): StandingWork[] {
  if (request.from !== undefined) return [];
  if (hasUnreadableForks) return [{ subject: 'its forks', state: 'cannot be read', at: Infinity }];
  // An earlier call for the same fork may have stored only its link.
  const others = forks.filter(({ id }) => id !== request.id);
  return others.map(({ id, status }) => ({
    subject: `fork ${JSON.stringify(id)}`,
    state: `is ${status}`,
    at: Infinity,
  }));
}
