// Puts the preview of a retry or fork into words, for the CLI and the dashboard.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { ignoreOutOfReach, isDamagedData, isDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { describeFork, type RerunPreview } from '../../../workflow/client/repair/rerun-preview.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { hasReceivedCancellation } from '../../../workflow/storage/events/received-cancellation.js';
import { canTryAgain, stuckStepsOf, type StuckStep } from '../../../workflow/storage/runs/stuck-commands.js';
import {
  findHandledFailures,
  findRerunRisks,
  type KeptUndoneStep,
  type RerunRisks,
} from '../../../workflow/rerun/repeated-work.js';
import type { RerunRequest } from '../../../workflow/rerun/rerun-request.js';
import { FINISHED, IN_DOUBT, listStandingWork } from '../../../workflow/rerun/standing-work.js';
import { retriesInPlace } from '../../../workflow/rerun/stuck-retry.js';

const MAX_NAMED = 5;

type Previewer = Pick<WorkflowClient, 'checkRerun' | 'history'>;
type Original = Pick<WorkflowRecord, 'name' | 'id' | 'status'>;

interface FamilyRisks {
  readonly compensated: readonly string[];
  /** The descendants' steps that a scope has compensated, each with the `from` that repeats it. */
  readonly keptUndone: readonly string[];
  readonly unreadable: readonly string[];
  readonly hasDamage: boolean;
}

export interface RerunWarning {
  /** Undefined if all failed and undone work runs again, and nothing else. */
  readonly text: string | undefined;
  /** Whether the new run may do harm that the operator has not asked for with `from`. */
  readonly isSurprising: boolean;
  /** The compensated steps and children that the new run repeats, also in its children. */
  readonly compensated?: readonly string[] | undefined;
  /** Names the steps without a result that may have had their effect, and that `from` gives new keys. */
  readonly newKeys?: string | undefined;
  /** Set on a retry if the workflow has a fork, or its forks cannot be read. */
  readonly repeatsFork?: true | undefined;
  /** Whether a damaged row has left the preview incomplete. A child that only another service can decode does not count. */
  readonly hasDamage?: boolean | undefined;
}

/** @throws WorkflowError ILLEGAL_STATE if the request is refused */
export async function describeRerun(
  client: Previewer,
  { name, id, status }: Original,
  request: RerunRequest,
  memo: ReadMemo = new ReadMemo(),
): Promise<RerunWarning> {
  const preview = await client.checkRerun(name, id, request, memo);
  const stuck = status === 'stuck' ? await client.history(name, id) : undefined;
  if (stuck !== undefined && retriesInPlace(stuck, request.force)) {
    return { text: describeRetryInPlace(stuck), isSurprising: false };
  }
  const goesForward = stuck !== undefined;
  const { compensated, keptUndone, unreadable, hasDamage } = await findFamilyRisks(client, preview, memo);
  const sentences = [
    goesForward && describeForwardRetry(stuck),
    describeUnreadable(unreadable, preview),
    describeForks(preview, request),
    // A retry that goes forward takes no `from`.
    !goesForward && describeKeptUndone(preview.keptUndone),
    !goesForward && describeKeptUndoneInChildren(keptUndone, request),
    ...describeWork(preview),
    ...describeInputs(preview, request),
  ];
  return {
    text: sentences.filter(Boolean).join(' ') || undefined,
    isSurprising: request.kind === 'retry' && (goesForward || preview.forks.length > 0 || compensated.length > 0),
    compensated: compensated.length > 0 ? compensated : undefined,
    newKeys: describeNewKeys(preview),
    ...(mayRepeatFork(preview, request) && { repeatsFork: true }),
    hasDamage: hasDamage || preview.hasUnreadableForks,
  };
}

function mayRepeatFork({ forks, hasUnreadableForks }: RerunPreview, { kind }: RerunRequest): boolean {
  return kind === 'retry' && (forks.length > 0 || hasUnreadableForks === true);
}

function describeRetryInPlace(stuck: WorkflowHistory): string {
  const subjects = stuckStepsOf(stuck)
    .filter(canTryAgain)
    .map(
      ({ kind, stepName }) => `${kind === 'held-step' ? 'step' : 'the compensation of'} ${JSON.stringify(stepName)}`,
    );
  return `The retry repeats ${listSome([...new Set(subjects)])} with the same idempotency key. The provider may have forgotten that key.`;
}

function describeForwardRetry(stuck: WorkflowHistory): string {
  const unknown = stuckStepsOf(stuck).filter(({ kind, effect }) => kind === 'unknown-effect' && !effect?.hasFinished);
  const handledNumbers = findHandledFailures(stuck);
  const handled = unknown.filter(({ stepNumber }) => handledNumbers.has(stepNumber));
  const repeated = unknown.filter((step) => !handled.includes(step));
  const sentences = [
    repeated.length === 0
      ? 'The retry undoes nothing.'
      : `The retry undoes nothing, and repeats ${listStuckSteps(repeated)} with the same idempotency key. The provider may have forgotten that key.`,
    hasReceivedCancellation(stuck.journal) && 'It drops the cancellation.',
    handled.length > 0 &&
      `It keeps the failure of ${listStuckSteps(handled)} if the code has caught that failure and continued. If the code then throws another error, deploy code that passes the original as "cause", and retry twice.`,
  ];
  return sentences.filter(Boolean).join(' ');
}

function listStuckSteps(steps: readonly StuckStep[]): string {
  return listSome([...new Set(steps.map(({ effect, stepName }) => JSON.stringify(effect?.step ?? stepName)))]);
}

/** Adds the risks of the descendants that run again to those of their ancestor. */
async function findFamilyRisks(client: Previewer, own: RerunRisks, memo: ReadMemo): Promise<FamilyRisks> {
  const compensated = new Set(own.compensated);
  const keptUndone: string[] = [];
  const unreadable: string[] = [];
  let hasDamage = false;
  const descendants = new Map(own.childrenInDoubt.map((key) => [workflowKeyString(key), key]));
  for (const key of descendants.values()) {
    const child = await memo
      .once('risks', key, async () => findRerunRisks(await client.history(key.name, key.id), { kind: 'retry' }))
      .catch((error: unknown) => {
        hasDamage ||= isDamagedData(error);
        if (isDamagedOrUnreadable(error)) unreadable.push(`child ${describeKey(key)}`);
        else ignoreOutOfReach(error);
      });
    for (const step of child?.compensated ?? []) compensated.add(`${step} of child ${JSON.stringify(key.name)}`);
    for (const { step, from } of child?.keptUndone ?? []) {
      keptUndone.push(`${step} of child ${describeKey(key)} (from ${JSON.stringify(from)})`);
    }
    for (const each of child?.childrenInDoubt ?? []) descendants.set(workflowKeyString(each), each);
  }
  return { compensated: [...compensated], keptUndone, unreadable, hasDamage };
}

function describeUnreadable(children: readonly string[], { hasUnreadableForks }: RerunPreview): string | false {
  const unreadable = hasUnreadableForks ? [...children, 'its forks'] : children;
  return unreadable.length > 0 && `This preview is incomplete, because ${listSome(unreadable)} cannot be read.`;
}

/** @param compensated from the warnings of the runs. @returns undefined if none has such work */
export function describeRestart(compensated: readonly (readonly string[] | undefined)[]): string | undefined {
  const restarted = compensated.filter((steps) => steps !== undefined);
  if (restarted.length === 0) return undefined;
  const subject =
    compensated.length === 1
      ? 'a workflow that has'
      : pluralizeCount(restarted.length, 'workflow that has', 'workflows that have');
  return `This restarts ${subject} ended. ${listCompensated(restarted.flat())}`;
}

/** Like `describeRestart`, for one retry or fork. */
export function describeCompensated({ kind }: RerunRequest, steps: readonly string[] | undefined): string | undefined {
  return kind === 'retry' ? describeRestart([steps]) : steps && listCompensated(steps);
}

function listCompensated(steps: readonly string[]): string {
  return `Compensated work runs again, with new idempotency keys: ${listSome([...new Set(steps)])}.`;
}

/** A history does not show whether a scope failed because of a bug, so only the operator can decide. */
function describeKeptUndone(steps: readonly KeptUndoneStep[]): string | false {
  if (steps.length === 0) return false;
  const starts = listSome(steps.map(({ from }) => JSON.stringify(from)));
  const choice = steps.length === 1 ? starts : `the first of these in that scope: ${starts}`;
  return `A scope has compensated ${listSome(steps.map(({ step }) => step))}, which the new run does not repeat. If a fix lets that scope succeed, set "from" to ${choice}.`;
}

/** A fork, and a `from` before a child, start that child over. */
function describeKeptUndoneInChildren(steps: readonly string[], { kind, from }: RerunRequest): string | false {
  if (steps.length === 0 || kind === 'fork' || from !== undefined) return false;
  return `A scope has compensated ${listSome(steps)}, which the retry does not repeat. If a fix lets that scope succeed, first retry the child with that "from".`;
}

function describeNewKeys({ repeats }: RerunPreview): string | undefined {
  const steps = [...new Set(repeats.filter(({ state }) => state === IN_DOUBT).map(({ subject }) => subject))];
  if (steps.length === 0) return undefined;
  return `Unfinished work may have had its effect, and runs again with a new idempotency key: ${listSome(steps)}. If it moves money, check with the provider first.`;
}

function describeForks({ forks }: RerunPreview, { kind }: RerunRequest): string | false {
  if (forks.length === 0) return false;
  const advice = kind === 'retry' ? ' If a fork replaces this workflow, delete this workflow instead.' : '';
  return `Its ${forks.slice(-MAX_NAMED).map(describeFork).join(' and its ')}, so the work may be done twice.${advice}`;
}

function describeWork({ hasCancelledScope, repeats, namedChildren }: RerunPreview): (string | false)[] {
  const finished = repeats.filter(({ state }) => state === FINISHED).map(({ subject }) => subject);
  const others = repeats.filter(({ state }) => state !== FINISHED && state !== IN_DOUBT);
  return [
    hasCancelledScope &&
      'The run failed because a scope was cancelled. If a signal cancelled the work on purpose, the new run revives it.',
    namedChildren.length > 0 &&
      `The code chooses the id of ${listSome(namedChildren)}. If the fork chooses the same id, it fails there, unless you delete that child first or it has "idReuse".`,
    finished.length > 0 &&
      `Finished work that may run again (${finished.length}): ${[...new Set(finished)].join(', ')}.`,
    others.length > 0 && `Other work that runs again: ${listStandingWork(others)}.`,
  ];
}

function describeInputs({ awaited, earlySignals }: RerunPreview, { kind }: RerunRequest): (string | false)[] {
  return [
    awaited.length > 0 && `The ${kind} would wait again for ${listSome(awaited)}.`,
    earlySignals.length > 0 &&
      `The fork has ${listSome(earlySignals)} from its start, so it may take another path than the original.`,
  ];
}

export function listSome(names: readonly string[]): string {
  const more = names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : '';
  return names.slice(0, MAX_NAMED).join(', ') + more;
}
