// Resumes a stuck or blocked run, and refuses a resume that would have no effect. A stuck run is leased meanwhile, as for
// any other answer, so that only one of two operators succeeds.
import { seconds } from '../../../core/base/options.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { hasOpenPause, isParkedByPause } from '../../pauses/pauses.js';
import { decodeEvent } from '../../storage/events/inbox-item.js';
import { canTryAgain, hasStuckCommand, stuckStepsOf, type StuckStep } from '../../storage/runs/stuck-commands.js';
import type { ClientHost } from '../client-host.js';
import { writeAndRelease } from '../client-lease.js';
import { alreadyResumedError, hasUnreadResume, leaseStuckRun } from './stuck-lease.js';
import { pollWorkflow } from '../update.js';

/** How long a resume waits for a worker to try the deployed code on a rollback's question. */
const VERDICT_TIMEOUT_MS = seconds(10);

/** Stores the event, which workers of every release apply. */
export type SendResume = () => Promise<void>;

/** The questions that a resume has put to the deployed code again. */
export interface ReopenedQuestions {
  readonly record: WorkflowRecord;
  readonly questions: readonly StuckStep[];
}

/**
 * @returns the questions for `awaitVerdict`, if only a worker can tell whether the resume has an effect
 * @throws WorkflowError ILLEGAL_STATE
 */
export async function resumeWorkflow(
  host: ClientHost,
  record: WorkflowRecord,
  send: SendResume,
): Promise<ReopenedQuestions | undefined> {
  if (record.status === 'stuck') {
    const stuck = await resumeStuckRun(host, record, send);
    return stuck.length === 0 || stuck.some(canTryAgain) ? undefined : { record, questions: stuck };
  }
  await checkResume(host, record);
  await send();
  return undefined;
}

/** The dry run of a resume. @throws WorkflowError ILLEGAL_STATE */
export async function checkResume(host: ClientHost, { name, id, status }: WorkflowRecord): Promise<void> {
  const key = { name, id };
  if (hasEnded(status)) {
    const remedy = status === 'completed' ? '' : '; only a retry restarts it';
    throw wrongStateError(key, `has already ended (${status})${remedy}`);
  }
  const { inboxes, runs } = host.records.quiet;
  if (hasOpenPause(await inboxes.items(key))) throw resumeOfPausedError(key);
  // The history of a blocked run may be too large to load.
  if (status !== 'running') return;
  const run = await runs.readOutline(key);
  if (run !== undefined && hasUnreadResume(run)) throw alreadyResumedError(key);
  if (run === undefined || !hasStuckCommand(run)) throw wrongStateError(key, 'is running, and needs no resume');
}

/** Gives the held steps and the failed compensations of the run new attempts. @throws WorkflowError ILLEGAL_STATE */
export async function retryInPlace(host: ClientHost, seen: WorkflowSnapshot, send: SendResume): Promise<void> {
  await resumeStuckRun(host, seen.record, send, seen.journal.length);
}

/**
 * @param entryCount the length of the journal that the caller has checked
 * @returns what the run has waited at
 */
async function resumeStuckRun(
  host: ClientHost,
  record: WorkflowRecord,
  send: SendResume,
  entryCount?: number,
): Promise<readonly StuckStep[]> {
  const key = { name: record.name, id: record.id };
  const { leased } = await leaseStuckRun(host, { record }, (run) => {
    if (hasOpenPause(run.inbox.map(decodeEvent))) throw resumeOfPausedError(key);
    const hasChanged = run.record.status !== 'stuck' || run.journal.length !== (entryCount ?? run.journal.length);
    if (hasChanged) throw wrongStateError(key, 'has had another answer since; review it and try again');
  });
  const { status, waits, error } = leased.record;
  try {
    await send();
  } catch (failure) {
    await writeAndRelease(host, leased, [], { status, waits, error }).catch(() => undefined);
    throw failure;
  }
  // The error of a paused run says when the pause began.
  const change = { status: 'running', waits, error: isParkedByPause(leased.record) ? error : undefined } as const;
  await writeAndRelease(host, leased, [], change);
  return stuckStepsOf(leased);
}

/**
 * Only a deploy can have answered a rollback's question, and the caller may not have that code.
 * @throws WorkflowError ILLEGAL_STATE if the rollback asks the same questions again; CALL_TIMED_OUT
 */
export async function awaitVerdict(host: ClientHost, { record, questions }: ReopenedQuestions): Promise<void> {
  const key = { name: record.name, id: record.id };
  const options = { timeoutMs: VERDICT_TIMEOUT_MS };
  const call = { key, what: 'resume()', options, startedMs: host.clock.elapsedMs() };
  const remedy = 'the resume is stored, and a worker will try the deployed code on the question';
  const verdict = pollWorkflow(host, call, remedy, (run) => hasAnswer(run, record, questions)).then((isAnswered) => {
    if (isAnswered) return;
    throw wrongStateError(
      key,
      'is still stuck, because the deployed code does not answer the question of its saga; read the question with "workflows show", and answer it',
    );
  });
  // A test that awaits the call cannot advance its clock, so no worker would run.
  await (host.clock.waitUnlessStopped?.(verdict) ?? verdict);
}

/** @returns undefined until a worker has tried the code */
function hasAnswer(
  run: WorkflowSnapshot,
  before: WorkflowRecord,
  questions: readonly StuckStep[],
): boolean | undefined {
  const numbers = new Set(questions.map(({ at }) => at));
  const isAnswered = run.journal.some((entry) => entry.kind === 'completed' && numbers.has(entry.at));
  if (isAnswered || run.record.seed !== before.seed || hasEnded(run.record.status)) return true;
  return run.record.status === 'running' ? undefined : false;
}

function resumeOfPausedError(key: WorkflowKey): Error {
  return wrongStateError(key, 'is paused, and a resume does not end a pause; use "unpause"');
}
